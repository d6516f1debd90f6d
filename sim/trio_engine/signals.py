"""Signals in a trio host, which act as they do in `trio.run`.

A handler runs in the event loop.  trio knows only SIGINT with its default handler: in protected code, which includes the loop itself, the
`KeyboardInterrupt` waits for the main task's next checkpoint.  An exception from any other handler **abandons** the run.  It leaves
`trio.run` at once, and no task is resumed.  Python then closes their coroutines, so a `finally` block runs up to its first await.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import NoReturn

import trio
from trio._core._run import GLOBAL_RUN_CONTEXT, Task

from ..engines.host_errors import HostInterrupt
from ..engines.patches import Patch, for_hosts
from .runner import HostRunner

__all__ = [
    "PATCHES",
    "call_in_loop",
    "defer_interrupt",
]


def call_in_loop(runner: HostRunner, handler: Callable[[], None], abandon: Callable[[BaseException], None]) -> None:
    """Call `handler` in the host's next slice, and `abandon` with the exception that it raises."""

    def call_handler() -> None:
        try:
            handler()
        except BaseException as error:  # noqa: BLE001  # it belongs to the program
            abandon(error)

    with suppress(trio.RunFinishedError):
        runner.entry_queue.run_sync_soon(call_handler)


def defer_interrupt() -> bool:
    """Hold a SIGINT back for the main task, if trio would do so at the caller's place.  Return False if the caller must raise it."""
    runner = getattr(GLOBAL_RUN_CONTEXT, "runner", None)
    if not isinstance(runner, HostRunner):
        return False
    if not runner.run_call.interrupts_at_checkpoints and not trio.lowlevel.currently_ki_protected():
        return False
    runner.deliver_ki()
    return True


def _deliver_interrupt(_machine: object, task: Task) -> None:
    """Abort the main task's wait like trio, with an exception that cannot pass for the user's Ctrl-C."""

    def interrupt() -> NoReturn:
        task._runner.ki_pending = False
        raise HostInterrupt

    if task._abort_func is not None:
        task._attempt_abort(interrupt)


PATCHES = (Patch(Task, "_attempt_delivery_of_pending_ki", _deliver_interrupt, for_hosts),)
