"""Deliver `Cancellation` faults: count the awaits of operations, and cancel one with its event loop's own mechanism.

Only operations that start while a fault is waiting are wrapped, so other runs pay nothing.
"""

from __future__ import annotations

import asyncio
import inspect
import types
from collections.abc import Callable, Coroutine, Generator
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec
import trio

from ..base.frames import innermost_location
from ..fault import FaultOutcome
from ..faults.cancellation import Cancellation
from ..scenario import OperationSpec, Unknown

__all__ = ["Canceller"]

_REASON = "cancelled"


@dataclass(eq=False)
class _Waiting:
    remaining: int
    after: float
    record: Callable[[FaultOutcome], None]


class Canceller:
    """The cancellations of one run.  `waiting` holds those that have not reached their await."""

    def __init__(self) -> None:
        self.waiting: list[_Waiting] = []

    def arm(self, fault: Cancellation, record: Callable[[FaultOutcome], None]) -> None:
        """Start counting awaits for a fault.  `record` is called with the outcome when the fault is injected."""
        self.waiting.append(_Waiting(fault.awaits, fault.after, record))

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

    @types.coroutine
    def _count_awaits(self, coroutine: Coroutine[Any, Any, Any], client: str, cancel: Callable[[float], None]) -> Generator[Any, Any, Any]:
        """Await `coroutine`, and call `cancel` once if a fault becomes due where it suspends."""
        resume: Callable[[Any], Any] = coroutine.send
        value: Any = None
        cancelled = False
        while True:
            try:
                request = resume(value)
            except StopIteration as stop:
                return stop.value
            if not cancelled and (due := self._next_due()) is not None:
                cancelled = True
                due.record(FaultOutcome("struck", (client,), f"at {innermost_location(coroutine).rpartition('/')[2]}"))
                cancel(due.after)
            try:
                resume, value = coroutine.send, (yield request)
            except GeneratorExit:
                coroutine.close()
                raise
            except BaseException as error:  # noqa: BLE001  # forwarded to the operation
                resume, value = coroutine.throw, error

    def _next_due(self) -> _Waiting | None:
        """Count one await.  Remove and return the oldest fault that is due, if any."""
        for each in self.waiting:
            each.remaining -= 1
        due = next((each for each in self.waiting if each.remaining <= 0), None)
        if due is not None:
            self.waiting.remove(due)
        return due
