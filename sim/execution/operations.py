"""Run a client operation and classify its outcome as `ok`, `fail` or `info` (see `scenario.py`)."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Any

import trio

from ...properties.history import FAIL, INFO, OK, Outcome, Value
from ..scenario import Failed, OperationSpec, Scenario, Unknown
from ..threaded.waiter import Waiter, calling_thread

__all__ = ["execute_operation", "execute_without_trio"]

_EXPECTED = (Failed, Unknown, TimeoutError)


async def execute_operation(
    scenario: Scenario,
    spec: OperationSpec,
    client: Any,
    arguments: Mapping[str, Value],
    within: Callable[[float], AbstractContextManager[object]] = trio.fail_after,
) -> tuple[Outcome, Value, str | None]:
    """Run an operation on a client.  Return its outcome, its result, and the reason if it is not `ok`.

    `within` creates the context manager that enforces the timeout.

    Raises:
        Exception: Any unexpected exception of the operation, which is a bug in the operation.
    """
    try:
        with within(spec.timeout):
            return OK, await spec.function(scenario, client, **arguments), None
    except (Failed, Unknown, trio.TooSlowError) as error:
        return _classify(error)


async def execute_without_trio(
    scenario: Scenario, spec: OperationSpec, client: Any, arguments: Mapping[str, Value]
) -> tuple[Outcome, Value, str | None]:
    """Run an operation on a threaded client, like `execute_operation`.

    An `async def` operation runs in the client's asyncio loop, and is cancelled at its timeout.  A plain one gets a thread.  A thread
    cannot be cancelled, so after the timeout it runs on and its result is dropped.
    """
    if inspect.iscoroutinefunction(spec.function):
        try:
            async with asyncio.timeout(spec.timeout):
                return OK, await spec.function(scenario, client, **arguments), None
        except _EXPECTED as error:
            return _classify(error)
    waiter = Waiter()

    def call() -> None:
        try:
            waiter.give((OK, spec.function(scenario, client, **arguments), None))
        except _EXPECTED as error:
            waiter.give(_classify(error))

    calling_thread().engine.spawn(call)
    return waiter.value if await waiter.wait(spec.timeout) else (INFO, None, "timed out")


def _classify(error: Exception) -> tuple[Outcome, Value, str | None]:
    if isinstance(error, Failed):
        return FAIL, None, str(error) or "failed"
    return INFO, None, (str(error) or "unknown") if isinstance(error, Unknown) else "timed out"
