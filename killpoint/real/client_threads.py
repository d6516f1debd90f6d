"""Run a client's plain and asyncio operations in threads of the supervisor."""

import asyncio
import inspect
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from math import inf

import trio

from ..properties.history import INFO, Value
from ..sim.scenario import OperationSpec, Scenario
from ..sim.workload.operations import TIMEOUT, Ended, call_operation, execute_operation
from .bridge import wait_until_done

__all__ = ["ClientThreads", "needs_threads"]


_CLOSE_TIMEOUT = 2.0
"""The seconds that a client's asyncio tasks get to end after the run."""


def needs_threads(scenario: type[Scenario]) -> bool:
    """Return True if the scenario's operations do not run on trio."""
    return scenario.loop == "asyncio" or not all(inspect.iscoroutinefunction(spec.function) for spec in scenario.operations().values())


class ClientThreads:
    """The threads of one client.  One asyncio loop serves all its `async def` operations, so connection pools last."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None

    async def execute(self, scenario: Scenario, spec: OperationSpec, client: object, arguments: Mapping[str, Value]) -> Ended:
        """Run an operation, and return its outcome, result and error text.  A plain operation runs on after its timeout."""
        future: Future[Ended]
        if inspect.iscoroutinefunction(spec.function):
            running = execute_operation(scenario, spec, client, arguments, asyncio.timeout)
            future = asyncio.run_coroutine_threadsafe(running, self._start_loop())
            timeout = inf  # the loop applies the timeout
        else:
            future, timeout = Future(), spec.timeout
            call = partial(call_operation, scenario, spec, client, arguments)
            threading.Thread(target=_call_plain_function, args=(call, future), name=f"killpoint operation {spec.name}", daemon=True).start()
        with trio.move_on_after(timeout):
            await wait_until_done(future)
        return future.result() if future.done() else (INFO, None, TIMEOUT)

    def _start_loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            self._thread = threading.Thread(target=_run_loop, args=(self._loop,), name="killpoint client", daemon=True)
            self._thread.start()
        return self._loop

    def close(self) -> None:
        """Cancel the client's asyncio tasks and close its loop."""
        if self._loop is not None and self._thread is not None:
            self._loop.set_exception_handler(lambda _loop, _context: None)  # clients never get to close their sessions
            with suppress(RuntimeError):  # the loop has ended already
                self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join(_CLOSE_TIMEOUT)


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    with asyncio.Runner(loop_factory=lambda: loop):
        asyncio.set_event_loop(loop)
        loop.run_forever()


def _call_plain_function(call: Callable[[], Ended], future: Future[Ended]) -> None:
    try:
        future.set_result(call())
    except BaseException as error:  # noqa: BLE001  # reported as a crash of the client
        future.set_exception(error)
