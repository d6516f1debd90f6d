"""Run a client operation and classify its outcome as `ok`, `fail` or `info` (see `scenario.py`)."""

import sys
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any

import trio

from ...properties.history import FAIL, INFO, OK, Outcome, Value
from ..base.frames import ADVICE
from ..engines.engine import TIMED_OUT, TimeLimiter
from ..engines.host_errors import NETWORK_ERRORS, is_among, unwrap_group
from ..http.client import HttpCalls, NotSent
from ..interpose import current as running
from ..scenario import Failed, OperationSpec, Scenario, Unknown
from ..threaded.kept_thread import KeptThread
from ..threaded.waiter import calling_thread

__all__ = ["TIMEOUT", "Ended", "call_operation", "execute_in_thread", "execute_operation", "revise_outcome"]

Ended = tuple[Outcome, Value, str | None]
"""The outcome of an operation, its result, and the reason if it is not `ok`.  The result of a rejection is its exception's name."""

OnRejection = Callable[[Exception], None] | None
"""A function that gets the exception of a rejection."""

TIMEOUT = "timed out"
"""The error of a call that a timeout has ended, as histories store it."""

_ABANDONED: Ended = (INFO, None, "a handler was cancelled")

_UNCERTAIN = (Unknown, TimeoutError, trio.TooSlowError)

_CONNECTION_ERRORS = (*NETWORK_ERRORS, "gaierror", "IncompleteRead", "OperationalError", "InterfaceError", "RpcError")
"""The exceptions with which clients report a lost connection, including those of database drivers and gRPC."""
_OUTCOME_ADVICE = "if a fault can cause this, catch it in the operation and raise `Unknown`, or `Failed` if the call had no effect"
_REJECTION_ADVICE = "if the system may reject a call with {name}, add it to the operation's `raises=`"


@asynccontextmanager
async def _fail_after(seconds: float) -> AsyncIterator[None]:
    with trio.fail_after(seconds):
        yield


async def execute_operation(
    scenario: Scenario,
    spec: OperationSpec,
    client: Any,
    arguments: Mapping[str, Value],
    within: TimeLimiter = _fail_after,
    is_abandoned: Callable[[], bool] = bool,
    on_rejection: OnRejection = None,
) -> Ended:
    """Run an `async def` operation on a client.  `within` cancels it at its timeout, and raises a timeout error.

    If `is_abandoned()` is true at its end, the outcome is `info`, whatever it returned or raised.

    Raises:
        Exception: Any unexpected exception of the operation, which is a bug in the operation.
    """
    try:
        async with within(spec.timeout):
            result = await spec.function(scenario, client, **arguments)
    except Exception as error:
        if is_abandoned():
            return _ABANDONED
        if (ended := _end_with(error, spec, on_rejection)) is not None:
            return ended
        raise
    return _ABANDONED if is_abandoned() else (OK, result, None)


async def execute_in_thread(
    scenario: Scenario,
    spec: OperationSpec,
    client: Any,
    arguments: Mapping[str, Value],
    is_abandoned: Callable[[], bool] = bool,
    kept: KeptThread | None = None,
    on_rejection: OnRejection = None,
) -> Ended:
    """Run a plain operation in the `kept` thread, or in a new one.  After the timeout, it runs on and its result is dropped."""
    engine = calling_thread().engine
    waiter = engine.create_waiter()

    def call() -> None:
        try:
            waiter.give(call_operation(scenario, spec, client, arguments, on_rejection))
        except Exception:
            if not is_abandoned():
                raise
            waiter.give(_ABANDONED)

    if kept is None:
        engine.spawn(call)
    else:
        kept.submit(call)
    ended: Ended = await waiter.wait(spec.timeout)
    if ended is TIMED_OUT:
        return INFO, None, TIMEOUT
    return _ABANDONED if is_abandoned() else ended


def call_operation(
    scenario: Scenario, spec: OperationSpec, client: Any, arguments: Mapping[str, Value], on_rejection: OnRejection = None
) -> Ended:
    """Run a plain operation in this thread, without a timeout.  An unexpected exception propagates."""
    try:
        return OK, spec.function(scenario, client, **arguments), None
    except Exception as error:
        if (ended := _end_with(error, spec, on_rejection)) is not None:
            return ended
        raise


def revise_outcome(ended: Ended, calls: HttpCalls) -> Ended:
    """Return `info` instead of an outcome that the operation's HTTP requests do not support."""
    outcome, _, reason = ended
    if outcome is FAIL and (effect := calls.describe_possible_effect()):
        return INFO, None, f"{reason}, {effect}"
    if outcome is OK and (redirect := calls.describe_unfollowed_write()):
        return INFO, None, redirect
    return ended


def _end_with(error: Exception, spec: OperationSpec, on_rejection: OnRejection) -> Ended | None:
    """Return the outcome that an exception of the operation means, or None if it is a bug."""
    if isinstance(error, spec.raises) and not isinstance(error, _UNCERTAIN):
        if on_rejection is not None:
            on_rejection(error)
        name = type(error).__name__
        return FAIL, name, f"{name}: {error}".removesuffix(": ")
    if _is_outcome(error, spec):
        _note_timeout(error)
        return _classify(error)
    _advise_outcome(error)
    return None


def _is_outcome(error: Exception, spec: OperationSpec) -> bool:
    if isinstance(error, ExceptionGroup):
        return all(_is_outcome(member, spec) for member in error.exceptions)
    return isinstance(error, (Failed, *_UNCERTAIN, *spec.raises))


def _note_timeout(error: BaseException) -> None:
    """Record that the client was still waiting, if a timeout has led to `error`.  Its last data was then only a part of a reply."""
    machine = running.machine()
    if machine is None:
        return
    seen: set[int] = set()
    link: BaseException | None = unwrap_group(error)
    while link is not None and id(link) not in seen:
        if isinstance(link, TimeoutError | trio.TooSlowError):
            machine.asked_before = machine.asked_at = machine.world.now
        seen.add(id(link))
        link = link.__cause__ or link.__context__


def _advise_outcome(escaped: Exception) -> None:
    """Attach advice to an exception that escapes an operation, if it is a connection error, a wrapper of one, or possibly a rejection."""
    error = unwrap_group(escaped)
    candidates = [error, error.__cause__]
    if type(error).__module__ != "builtins":  # a built-in exception in an `except` block is a bug of that block
        candidates.append(error.__context__)
    if any(is_among(candidate, _CONNECTION_ERRORS) for candidate in candidates if candidate is not None):
        vars(error).setdefault(ADVICE, _OUTCOME_ADVICE)
    elif type(error).__module__.partition(".")[0] not in (*sys.stdlib_module_names, "killpoint", "trio"):
        vars(error).setdefault(ADVICE, _REJECTION_ADVICE.format(name=type(error).__name__))


def _classify(error: Exception) -> Ended:
    if isinstance(error, ExceptionGroup):
        # Even `Failed` speaks only for its own task.  A group does not show the tasks that succeeded or were cancelled.
        _, _, reason = _classify(error.exceptions[0])
        return INFO, None, reason
    if isinstance(error, NotSent) and error.others:  # the operation made another request while it handled the error
        return INFO, None, str(error)
    if isinstance(error, Failed):
        return FAIL, None, str(error) or "failed"
    if isinstance(error, Unknown):
        return INFO, None, str(error) or "unknown"
    return INFO, None, TIMEOUT if isinstance(error, _UNCERTAIN) else type(error).__name__
