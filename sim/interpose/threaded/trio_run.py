"""`trio.run` in the main thread of a host.

Only the world can drive a trio loop, so the thread stops and the machine switches to the trio engine.  When the main task has ended, the
machine switches back, and `trio.run` returns.  No other thread could run meanwhile, so there must be none.
"""

import contextvars
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NoReturn

import trio

from ...engines.refused_calls import note_refusal
from ...threaded.thread import SimThread
from ...trio_engine.runner import RunCall
from ..process.unsupported import describe_caller

__all__ = ["run_trio"]


def _refuse(circumstance: str, advice: str) -> NoReturn:
    raise note_refusal(RuntimeError(f"a simulated host cannot call trio.run {circumstance}{describe_caller()}; {advice}"), "trio.run")


def run_trio(
    thread: SimThread,
    async_fn: Callable[..., Awaitable[Any]],
    *args: object,
    clock: trio.abc.Clock | None = None,
    instruments: Sequence[trio.abc.Instrument] = (),
    restrict_keyboard_interrupt_to_checkpoints: bool = False,
    strict_exception_groups: bool = True,
) -> Any:
    """Simulate `trio.run`.

    Raises:
        RuntimeError: The caller is not the only thread of a host, or an option cannot be simulated.
    """
    engine = thread.engine
    if thread.unwinds:
        thread.leave()  # raises, because only teardown runs a dead host
    if engine.machine.role == "client":
        _refuse("in an operation", "make the operation an `async def`")
    if thread is not engine.main:
        _refuse("outside its main thread", "call it in the main thread, and use trio.to_thread.run_sync for blocking work")
    if others := [other.name for other in engine.threads if other is not thread]:
        _refuse(f"while it has other threads, such as {others[0]}", "join them first, or use trio.to_thread.run_sync")
    if clock is not None or not strict_exception_groups:
        _refuse("with `clock` or `strict_exception_groups=False`", "leave out that argument")
    context = contextvars.copy_context()
    call = RunCall(async_fn, args, context, instruments, restrict_keyboard_interrupt_to_checkpoints, has_caller=True)
    engine.trio_main, engine.in_trio_run = call, True
    engine.finished = engine.halted = True
    engine.may_be_trio = False
    thread.yield_to_others()
    assert call.result is not None
    return call.result.unwrap()
