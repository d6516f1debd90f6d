"""Deliver `Cancellation` faults: count the awaits of operations, and cancel one with its event loop's own mechanism.

Only operations that start while a fault is waiting are wrapped, so other runs pay nothing.  The engines of the system hosts deliver the
faults that cancel handlers (see `engines/cancellations.py`).
"""

import asyncio
import inspect
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from functools import partial
from typing import Any

import msgspec
import trio

from ..base.frames import is_program, list_frames
from ..engines.cancellations import Countdown, Countdowns, HandlerCancellations
from ..fault import FaultOutcome
from ..faults.cancellation import Cancellation
from ..machine import Delivery
from ..recording.outcomes import CancelledAwait
from ..recording.payload import REQUEST
from ..scenario import OperationSpec, Unknown
from ..world import World

__all__ = ["Canceller", "watch_suspensions"]

_REASON = "cancelled"


class Canceller:
    """The cancellations of one run.  `waiting` holds those for operations that have not reached their await."""

    def __init__(self) -> None:
        self._operations = Countdowns()
        self._handlers: HandlerCancellations | None = None
        self._broken: list[int] = []
        """The number of events in the run at each time that a handler's connection was broken."""
        self.waiting = self._operations.waiting

    def arm(self, fault: Cancellation, world: World, record: Callable[[FaultOutcome], None]) -> None:
        """Start counting awaits for a fault.  `record` is called with the outcome when the fault is injected."""
        countdown = Countdown(fault.awaits, fault.after, partial(_record_outcome, record))
        if not fault.handler:
            self.waiting.append(countdown)
            return
        if self._handlers is None:
            broken = self._broken
            self._handlers = HandlerCancellations(partial(_is_request, world.clients), lambda: broken.append(world.event_log.index))
        self._handlers.waiting.append(countdown)
        for machine in world.machines.values():
            if machine.role not in ("client", "outsider"):
                machine.cancellations = self._handlers

    def disarm(self) -> None:
        """Drop the faults that still wait."""
        self.waiting.clear()
        if self._handlers is not None:
            self._handlers.waiting.clear()

    def has_abandoned(self, invoked: int) -> bool:
        """Return True if a fault has broken a handler's connection since the event with the index `invoked`.

        The fault stands for a caller that has gone, so whatever an operation made of the broken connection is not its outcome.
        """
        return bool(self._broken) and self._broken[-1] >= invoked

    def wrap(self, spec: OperationSpec, loop: str) -> OperationSpec:
        """Return a copy of an operation that can be cancelled.  A plain `def` operation is returned as it is."""
        if not inspect.iscoroutinefunction(spec.function):
            return spec
        return msgspec.structs.replace(spec, function=partial(self._on_asyncio if loop == "asyncio" else self._on_trio, spec.function))

    async def _on_trio(self, function: Callable[..., Any], scenario: object, client: Any, /, **arguments: object) -> object:
        def cancel(after: float) -> None:
            scope.deadline = trio.current_time() + after

        with trio.CancelScope() as scope:
            return await self._count_awaits(function(scenario, client, **arguments), client.name, cancel)
        raise Unknown(_REASON)

    async def _on_asyncio(self, function: Callable[..., Any], scenario: object, client: Any, /, **arguments: object) -> object:
        def cancel(after: float) -> None:
            limit.reschedule(asyncio.get_running_loop().time() + after)

        limit = asyncio.timeout(None)
        try:
            async with limit:
                return await self._count_awaits(function(scenario, client, **arguments), client.name, cancel)
        except TimeoutError:
            if limit.expired():
                raise Unknown(_REASON) from None
            raise

    def _count_awaits(self, coroutine: Coroutine[Any, Any, Any], client: str, cancel: Callable[[float], None]) -> Awaitable[Any]:
        """Await `coroutine`, and call `cancel` once if a fault becomes due where it suspends."""
        cancelled = False

        def count() -> None:
            nonlocal cancelled
            if not cancelled and (due := self._operations.count_await()) is not None:
                cancelled = True
                self._operations.inject(due, client, _locate(coroutine))
                cancel(due.after)

        return watch_suspensions(coroutine, count)


@types.coroutine
def watch_suspensions(coroutine: Coroutine[Any, Any, Any], on_suspension: Callable[[], None]) -> Generator[Any, Any, Any]:
    """Await `coroutine`, and call a function each time that it has suspended."""
    __tracebackhide__ = True
    resume: Callable[[Any], Any] = coroutine.send
    value: Any = None
    while True:
        try:
            request = resume(value)
        except StopIteration as stop:
            return stop.value
        on_suspension()
        try:
            resume, value = coroutine.send, (yield request)
        except GeneratorExit:
            coroutine.close()
            raise
        except BaseException as error:  # noqa: BLE001  # forwarded to the coroutine
            resume, value = coroutine.throw, error


def _is_request(clients: tuple[str, ...], value: object) -> bool:
    """Return True for a message from `host.request`, or from a client.  Nobody waits for the handler of another message."""
    return type(value) is Delivery and (value.form == REQUEST or value.sender in clients)


def _record_outcome(record: Callable[[FaultOutcome], None], host: str, place: CancelledAwait) -> None:
    record(FaultOutcome("struck", (host,), place.note if place.file else "at nowhere", cancelled=place))


def _locate(coroutine: Coroutine[Any, Any, Any]) -> CancelledAwait:
    """Return the innermost await of an operation outside Python and trio.  Its file is empty if there is none."""
    name: str = getattr(coroutine, "__name__", "")
    for frame in reversed(list_frames(coroutine)):
        if is_program(frame.f_code.co_filename):
            return CancelledAwait(name, frame.f_code.co_filename, frame.f_lineno, frame.f_code.co_name)
    return CancelledAwait(name, "", 0, "")
