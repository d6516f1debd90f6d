"""Enter and close trio's cancel scopes at a fraction of the cost.

Most protocols put a timeout around each wait, and trio's general code for it costs more than the message that ends the wait.  These
methods replace those of `trio.CancelScope` while a world is driven.  They handle a host's scope that is correctly nested in one that is
not cancelled, and leave the same state as trio does.  Every other case goes to trio's own method.
"""

from math import inf

from trio import Cancelled, CancelScope
from trio._core._run import GLOBAL_RUN_CONTEXT, CancelStatus, Task
from trio.lowlevel import enable_ki_protection

from ..engines.patches import Patch
from .runner import HostRunner

__all__ = ["PATCHES"]

_trio_enter, _trio_close = CancelScope.__enter__, CancelScope._close


@enable_ki_protection
def _enter(scope: CancelScope) -> CancelScope:
    """Make `scope` the innermost scope of the running task, and register its deadline."""
    task: Task | None = getattr(GLOBAL_RUN_CONTEXT, "task", None)
    if task is None or type(task._runner) is not HostRunner:
        return _trio_enter(scope)
    if scope._has_been_entered or scope._cancel_called:
        return _trio_enter(scope)
    runner = task._runner
    parent: CancelStatus | None = task._cancel_status
    now = runner.clock.current_time()
    deadline = scope._deadline if scope._relative_deadline == inf else now + scope._relative_deadline
    if deadline <= now or parent is None or parent.effectively_cancelled:
        return _trio_enter(scope)

    status = CancelStatus.__new__(CancelStatus)  # `__init__` would work out that nothing is cancelled
    status._scope, status._parent = scope, parent
    status._children, status._tasks = set(), {task}
    status.effectively_cancelled = status.abandoned_by_misnesting = False
    parent._children.add(status)
    parent._tasks.remove(task)
    task._cancel_status = scope._cancel_status = status
    scope._has_been_entered = True
    scope._deadline, scope._relative_deadline = deadline, inf
    if deadline != inf:
        scope._registered_deadline = deadline
        runner.deadlines.add(deadline, scope)
    return scope


def _close(scope: CancelScope, exc: BaseException | None) -> BaseException | None:
    """Leave `scope`, whose block has raised `exc`.  Return the exception that remains, or None."""
    task: Task | None = getattr(GLOBAL_RUN_CONTEXT, "task", None)
    if task is None or type(task._runner) is not HostRunner:
        return _trio_close(scope, exc)
    status = scope._cancel_status
    if status is None or status is not task._cancel_status:
        return _trio_close(scope, exc)
    if status._children or len(status._tasks) != 1 or status.abandoned_by_misnesting:
        return _trio_close(scope, exc)
    parent = status._parent
    if parent is None or parent.effectively_cancelled:
        return _trio_close(scope, exc)
    if exc is not None and status.effectively_cancelled:
        if type(exc) is not Cancelled:
            return _trio_close(scope, exc)
        scope.cancelled_caught, exc = True, None

    status._tasks.remove(task)
    parent._tasks.add(task)
    parent._children.remove(status)
    task._cancel_status = parent
    status._parent = scope._cancel_status = None
    deadline = scope._registered_deadline
    if deadline != inf:
        scope._registered_deadline = inf
        task._runner.deadlines.remove(deadline, scope)
    return exc


PATCHES = (Patch(CancelScope, "__enter__", _enter), Patch(CancelScope, "_close", _close))
