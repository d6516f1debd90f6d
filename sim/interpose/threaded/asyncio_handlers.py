"""Cancel the asyncio tasks that serve requests.

A **handler** is a task that `asyncio.start_server`, aiohttp or uvicorn has started for a connection or a request.  So is a task that was
started while a fault waited, with a request or an accepted socket as an argument, unless a handler has started it or some task awaits it.
That leaves out background work and everything behind `asyncio.shield`.

The tasks that run in an iteration of the loop are looked at after that iteration.
"""

import asyncio
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from ...base.frames import list_frames
from ...engines.cancellations import (
    Countdown,
    HandlerCancellations,
    find_anyio_handle,
    find_connection,
    is_accept_loop,
    list_arguments,
    locate_await,
    waits_for_connection,
)
from ...engines.engine import EngineHost
from ..packages.anyio_backend import is_protected_by_anyio
from ..packages.private_names import PrivateNames

__all__ = ["PRIVATE_NAMES", "note_new_task", "run_iteration_and_cancel"]

_CYCLE = ("RequestResponseCycle.run_asgi", "RequestResponseCycle.response_complete", "RequestResponseCycle.transport")
PRIVATE_NAMES = (
    PrivateNames("aiohttp", "3.14.5", "aiohttp.web_protocol", ("RequestHandler._handle_request",), are_for_cancellations=True),
    PrivateNames("uvicorn", "0.59.1", "uvicorn.protocols.http.h11_impl", _CYCLE, are_for_cancellations=True),
    PrivateNames("uvicorn", "0.59.1", "uvicorn.protocols.http.httptools_impl", _CYCLE, are_for_cancellations=True),
)

_AWAITING = ("shield.", "gather.", "_wait.", "_release_waiter", "_AsCompletedIterator.", "as_completed.")
"""The beginnings of the names of the callbacks through which asyncio's functions await a task."""


@dataclass(frozen=True)
class _Handler:
    """How to end a handler's connection, if it has one.  `abort` is called before the cancellation, and `close` when the task has ended."""

    abort: Callable[[], object] | None = None
    close: Callable[[], object] | None = None
    connection: Any = None


def note_new_task(faults: HandlerCancellations, task: Any, coroutine: object, loop: Any) -> None:
    """Note whether a task that is being created is a handler."""
    vars(loop).setdefault("_killpoint_new_tasks", []).append(task)  # an eager task reaches its first await at once
    connection = find_connection(coroutine) if is_accept_loop(sys._getframe(1)) else None
    if connection is None and not faults.has_request(coroutine):
        return
    parent: Any = asyncio.current_task(loop)
    if parent is not None and not _is_serving(faults, parent):
        task._killpoint_handler = _Handler(close=getattr(connection, "close", None), connection=connection)


def _is_serving(faults: HandlerCancellations, task: Any) -> bool:
    """Return True if a task works for a request, which may be older than the fault."""
    return hasattr(task, "_killpoint_handler") or faults.has_request(task.get_coro())


def run_iteration_and_cancel(machine: EngineHost, faults: HandlerCancellations, loop: Any, run_iteration: Callable[[Any], None]) -> None:
    """Run one iteration of a loop, and count the awaits at which it has left handlers."""
    tasks = [getattr(handle._callback, "__self__", None) for handle in loop._ready]
    tasks = [task for task in tasks if isinstance(task, asyncio.Future) and hasattr(task, "get_coro")]
    run_iteration(loop)
    tasks += vars(loop).pop("_killpoint_new_tasks", ())
    for task in dict.fromkeys(tasks):
        if _find_target(task) is None or (fault := faults.count_await()) is None:
            continue
        if fault.after:
            loop.call_later(fault.after, _deliver, machine, faults, fault, task)
        else:
            _deliver(machine, faults, fault, task)


def _deliver(machine: EngineHost, faults: HandlerCancellations, fault: Countdown, task: Any) -> None:
    if fault not in faults.waiting or not machine.alive:  # the recovery phase has begun, or this is the teardown
        return
    handler, place = _find_target(task), locate_await(task.get_name(), task.get_coro())
    if handler is None or place is None:
        faults.retry(fault)
        return
    if handler != _Handler():
        faults.abandon_operations()
    faults.inject(fault, machine.name, place)
    if handler.abort is not None:
        handler.abort()
    if handler.close is not None:
        task.add_done_callback(partial(_close_if_cancelled, handler.close))
    # anyio cancels a whole task group if one of its tasks ends as cancelled.
    (find_anyio_handle(task.get_coro()) or task).cancel()


def _close_if_cancelled(close: Callable[[], object], task: Any) -> None:
    if task.cancelled():
        close()


def _find_target(task: Any) -> _Handler | None:
    """Return the description of a handler that a caller could cancel at its current await, or None for any other task."""
    coroutine = task.get_coro()
    if task.done() or task.cancelling() or not getattr(coroutine, "cr_suspended", False) or locate_await("", coroutine) is None:
        return None
    if is_protected_by_anyio(task):
        return None
    handler: _Handler | None = getattr(task, "_killpoint_handler", None)
    if handler is not None:
        return None if waits_for_connection(coroutine, handler.connection) or _is_awaited(task) else handler
    root = list_frames(coroutine)[0]
    package = root.f_globals.get("__name__", "").partition(".")[0]
    if (package, root.f_code.co_name) == ("aiohttp", "_handle_request"):
        return _describe_http(root.f_locals["self"].transport)
    if (package, root.f_code.co_name) == ("uvicorn", "run_asgi"):
        cycle = root.f_locals["self"]
        # The application's background tasks run after the response.  A websocket has no such attribute.
        return None if getattr(cycle, "response_complete", True) else _describe_http(cycle.transport)
    return _describe_stream_handler(task)


def _describe_http(transport: asyncio.Transport | None) -> _Handler | None:
    # The connection breaks first, or the server would answer with an error that no caller is there to read.
    return None if transport is None else _Handler(abort=transport.abort)


def _describe_stream_handler(task: Any) -> _Handler | None:
    """Return the description of the task that `asyncio.start_server` has started for a connection, unless it waits for a request."""
    streams: list[Any] = [each for each in list_arguments(task.get_coro()) if isinstance(each, asyncio.StreamWriter)]
    for writer in streams:
        if getattr(writer._protocol, "_task", None) is task and writer._reader._waiter is None:
            return _Handler(close=writer.close)
    return None


def _is_awaited(task: Any) -> bool:
    """Return True if another task awaits this one.  That task would get a cancellation that no caller has sent."""
    for callback, _context in task._callbacks or ():
        function = getattr(callback, "func", callback)
        if isinstance(getattr(function, "__self__", None), asyncio.Future) or getattr(function, "__qualname__", "").startswith(_AWAITING):
            return True
    return False
