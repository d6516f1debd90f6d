"""Report the exceptions of asyncio's tasks and callbacks, and of executor jobs, which do not end a real process.

An exception that reaches a loop's exception handler is a crash, unless the scenario tolerates its type.

A task reaches the handler only when it is freed, and an executor's future never does.  So the end of a run also looks for exceptions that
no code has retrieved.  The program might still have retrieved such an exception later.  It is therefore a crash only if it is a failed
assertion, or if a live host has dropped its job's future, or has ignored its task or job for the whole recovery phase.  The others are
counted.
"""

import asyncio
import concurrent.futures
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol
from weakref import WeakSet, ref

from ...base.frames import defined_at
from ...engines.error_log import describe_crash
from ...engines.host_errors import Crash, find_assertion, is_among, locate
from ...engines.patches import Patch
from ...engines.watchdog import watchdog
from ...recording.outcomes import Handling
from ...threaded.context import here
from .. import current as running
from ..process.lifetimes import note_task_end
from ..process.logged_errors import mark_seen
from .asyncio_sets import OrderedWeakSet

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "Unretrieved"]

_init_loop = asyncio.BaseEventLoop.__init__
_call_handler = asyncio.BaseEventLoop.call_exception_handler
_set_exception = concurrent.futures.Future.set_exception
_cancel = concurrent.futures.Future.cancel
_get_exception = concurrent.futures.Future.exception
_get_snapshot = vars(concurrent.futures.Future)["_get_snapshot"]
_get_result = vars(concurrent.futures.Future)["_Future__get_result"]


class _Owner(NamedTuple):
    """One incarnation of a host.  `run` distinguishes it from its namesakes in earlier runs, whose garbage may still exist."""

    run: object
    host: str
    incarnation: int

    def is_running(self, machine: Machine) -> bool:
        return machine.alive and machine.incarnation == self.incarnation


@dataclass
class _FailedJob:
    """The exception of a `concurrent.futures.Future`.

    Attributes:
        crash: Its report, or None if it is tolerated.
        is_owed: Whether the program has to retrieve it.  That is false for a future that only signals, or that the program has cancelled.
        is_old: Whether it has existed since before the recovery phase.
        is_dropped: Whether a running host has freed the future.
        watch: The reference whose callback notices that.
    """

    owner: _Owner
    error: str
    where: str
    crash: Crash | None
    is_assertion: bool
    is_owed: bool
    is_old: bool = False
    is_dropped: bool = False
    watch: object = None

    def is_abandoned(self, machine: Machine) -> bool:
        return self.is_owed and (self.is_dropped or (self.is_old and self.owner.is_running(machine)))


class _RemoteErrors(Protocol):
    """The exceptions of a process host."""

    def begin_recovery(self) -> None: ...

    def check(self) -> None: ...


class Unretrieved:
    """The tasks and executor jobs of one run whose exceptions the program may never look at."""

    def __init__(self) -> None:
        self.run = object()
        self.tasks: dict[_Owner, Mapping[int, asyncio.Task[Any]]] = {}
        self.jobs: dict[object, _FailedJob] = {}
        self._are_jobs_excused = False
        self._old: set[tuple[_Owner, int]] = set()
        self._remote: dict[_RemoteErrors, None] = {}
        self.loops: WeakSet[Any] = WeakSet()

    def silence_loops(self) -> None:
        """Keep the futures and tasks that outlive the run from logging to the terminal, or into a later run."""
        for loop in self.loops:
            loop.call_exception_handler = _handle_late_error

    def include(self, errors: _RemoteErrors) -> None:
        """Pass the calls of `begin_recovery` and `check` on to a process host."""
        self._remote[errors] = None

    def _list_failed_tasks(self) -> Iterator[tuple[_Owner, int, Any]]:
        for owner, tasks in self.tasks.items():
            for number, task in list(tasks.items()):
                if getattr(task, "_log_traceback", False):
                    yield owner, number, task

    def begin_recovery(self) -> None:
        """Remember the tasks and jobs that have failed so far."""
        self._old = {(owner, number) for owner, number, _task in self._list_failed_tasks()}
        for job in self.jobs.values():
            job.is_old = True
        for errors in self._remote:
            errors.begin_recovery()

    def excuse_jobs(self) -> None:
        """Accept that the program retrieves no further result, because Killpoint has ended it with a timeout."""
        self._are_jobs_excused = True

    def check(self, machines: Mapping[str, Machine]) -> None:
        """Report or count every exception that is still not retrieved.  Call this at the end of the run."""
        for owner, number, task in self._list_failed_tasks():
            machine = machines[owner.host]
            abandoned = (owner, number) in self._old and owner.is_running(machine)
            _handle(machine, task.exception(), "in a task whose exception was never retrieved", abandoned=abandoned)
        for job in self.jobs.values():
            machine = machines[job.owner.host]
            is_abandoned = job.is_abandoned(machine) and not self._are_jobs_excused
            if job.crash is None or not (job.is_assertion or is_abandoned):
                machine.world.errors.counts[Handling.UNRETRIEVED, job.error, job.where] += 1
            elif not machine.world.stopped:
                machine.world.crash(machine, *job.crash)
        self.jobs.clear()
        for errors in self._remote:
            errors.check()
        self._remote.clear()


def _handle(machine: Machine, error: BaseException, remark: str, *, abandoned: bool) -> None:
    """Report or count an exception.  `abandoned` is true if the program can no longer be expected to handle it."""
    errors = machine.world.errors
    if machine.world.stopped or watchdog.has_interrupted(machine.world):
        return
    mark_seen(error)  # the default handler logs it next
    if is_among(error, errors.tolerated):
        errors.count(Handling.TOLERATED, error)
    elif abandoned or find_assertion(error) is not None:
        errors.report(machine, error, remark)
    else:
        errors.count(Handling.UNRETRIEVED, error)


def _create_loop(loop: Any) -> None:
    _init_loop(loop)
    if here.thread is not None:
        engine = here.thread.engine
        unretrieved = running.machine_of(engine).world.unretrieved
        owner = loop._killpoint_owner = _Owner(unretrieved.run, engine.machine.name, engine.machine.incarnation)
        unretrieved.tasks[owner] = engine.asyncio_tasks
        unretrieved.loops.add(loop)
        loop._asyncgens = OrderedWeakSet()


def _handle_late_error(context: dict[str, Any]) -> None:
    """Drop an error of a loop whose run has ended, unless a module has kept that loop and runs it again."""
    loop = asyncio._get_running_loop()
    if loop is not None and vars(loop).get("call_exception_handler") is _handle_late_error:
        type(loop).call_exception_handler(loop, context)


def _handle_loop_error(loop: asyncio.BaseEventLoop, context: dict[str, Any]) -> None:
    # The garbage collector can call this for a task, outside the slices of its host.
    owner: _Owner | None = getattr(loop, "_killpoint_owner", None)
    found = running.current()
    if owner is not None and found is not None and owner in found[0].unretrieved.tasks:
        _handle_context(found[0].machines[owner.host], owner, context)
    _call_handler(loop, context)


def _handle_context(machine: Machine, owner: _Owner, context: dict[str, Any]) -> None:
    error, task = context.get("exception"), context.get("task")
    if not isinstance(error, BaseException):
        if task is not None and owner.is_running(machine):  # such as a task that was destroyed while it was pending
            machine.world.errors.counts[Handling.LOGGED, str(context.get("message")), defined_at(task.get_coro())] += 1
    elif owner.is_running(machine):
        note_task_end(context.get("future"))
        _handle(machine, error, "passed to asyncio's exception handler", abandoned=True)
    elif here.thread is None:  # otherwise the cleanup code of a killed host has raised it
        _handle(machine, error, "in a task whose exception was never retrieved", abandoned=False)


def _fail_job(future: Any, exception: BaseException | None) -> None:
    machine = running.machine()
    if machine is not None and machine.alive and exception is not None:
        key = future._killpoint_job = object()
        machine.world.unretrieved.jobs[key] = _watch_job(machine, future, exception)
    _set_exception(future, exception)


def _watch_job(machine: Machine, future: Any, exception: BaseException) -> _FailedJob:
    """Describe a failed future without keeping it alive."""
    world, traceback = machine.world, exception.__traceback__
    is_job = traceback is not None and traceback.tb_frame.f_globals.get("__name__") == "concurrent.futures.thread"
    is_owed = is_job and not hasattr(future, "_killpoint_cancelled")
    is_assertion = find_assertion(exception) is not None
    crash = None
    if (is_owed or is_assertion) and not is_among(exception, world.errors.tolerated):
        crash = describe_crash(exception, "in an executor job whose result was never retrieved")
    owner = _Owner(world.unretrieved.run, machine.name, machine.incarnation)
    job = _FailedJob(owner, type(exception).__name__, locate(exception), crash, is_assertion, is_owed)

    def note_drop(_reference: object) -> None:
        job.is_dropped = owner.is_running(machine)

    job.watch = ref(future, note_drop)
    return job


def _cancel_job(future: Any) -> bool:
    """Cancel a future.  As for a task, that gives up its result even if it comes too late.  `Executor.map` does so after its first error."""
    future._killpoint_cancelled = True
    machine = running.machine()
    if machine is not None and (job := machine.world.unretrieved.jobs.get(getattr(future, "_killpoint_job", None))):
        job.is_owed = False
    return _cancel(future)


def _mark_retrieved(future: Any) -> None:
    key = getattr(future, "_killpoint_job", None)
    if key is not None and (machine := running.machine()) is not None:
        machine.world.unretrieved.jobs.pop(key, None)


def _retrieve_exception(future: Any, timeout: float | None = None) -> BaseException | None:
    error = _get_exception(future, timeout)
    _mark_retrieved(future)
    return error


def _pass_to_asyncio(future: Any) -> Any:
    """Return the state of a job that has ended.  The asyncio future that copies it reports an exception that nothing retrieves."""
    _mark_retrieved(future)
    return _get_snapshot(future)


def _retrieve_result(future: Any) -> Any:
    _mark_retrieved(future)
    try:
        return _get_result(future)
    finally:
        future = None  # the exception's traceback must not refer to its future


PATCHES = (
    Patch(asyncio.BaseEventLoop, "__init__", _create_loop),
    Patch(asyncio.BaseEventLoop, "call_exception_handler", _handle_loop_error),
    Patch(concurrent.futures.Future, "set_exception", _fail_job),
    Patch(concurrent.futures.Future, "cancel", _cancel_job),
    Patch(concurrent.futures.Future, "exception", _retrieve_exception),
    Patch(concurrent.futures.Future, "_get_snapshot", _pass_to_asyncio),
    Patch(concurrent.futures.Future, "_Future__get_result", _retrieve_result),
)
