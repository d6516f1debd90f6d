"""Run a client operation and classify its outcome as `ok`, `fail` or `info` (see `scenario.py`)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from typing import Any

import trio

from ..properties.history import FAIL, INFO, OK, Outcome, Value
from .scenario import Failed, OperationSpec, Scenario, Unknown

__all__ = ["execute_operation"]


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
    except Failed as failed:
        return FAIL, None, str(failed) or "failed"
    except Unknown as unknown:
        return INFO, None, str(unknown) or "unknown"
    except trio.TooSlowError:
        return INFO, None, "timed out"
