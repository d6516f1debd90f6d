"""Give threads, asyncio tasks and the tasks of a second trio loop the host interface of a real run.

The transport and the control channel live in a trio loop.  Every call is passed to that loop, so they need no locks.
"""

import asyncio
import threading
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from typing import Any

import trio

from ..properties.history import Value
from ..sim.apps.entry import AppRunner
from ..sim.threaded.waiter import RequestTimeoutError
from .control_channel import ControlChannel
from .host import RealClient, RealHost, RealHostConfig, RealMessage

__all__ = ["ThreadedClient", "ThreadedHost", "TrioBridge", "in_trio", "wait_until_done"]


def in_trio() -> bool:
    """Return True in the thread of any trio loop."""
    try:
        trio.lowlevel.current_trio_token()
    except RuntimeError:
        return False
    return True


class TrioBridge:
    """A way into the trio loop that creates this object, for other threads.  Its tasks run in `nursery`."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._token = trio.lowlevel.current_trio_token()
        self._thread = threading.get_ident()

    @property
    def in_loop_thread(self) -> bool:
        """True in the thread of the trio loop."""
        return threading.get_ident() == self._thread

    def call_sync(self, function: Callable[[], Any]) -> Any:
        """Call a plain function in the trio loop, and return its result."""

        async def call() -> Any:
            return function()

        return function() if self.in_loop_thread else self._submit(call).result()

    def call(self, function: Callable[[], Awaitable[Any]]) -> Any:
        """Run a trio function.  Return an awaitable in an event loop.  In a plain thread, wait and return the result."""
        if self.in_loop_thread:
            return function()
        if asyncio._get_running_loop() is not None:
            return self._await_in_asyncio(function)
        return self._await_in_trio(function) if in_trio() else self._submit(function).result()

    async def _await_in_trio(self, function: Callable[[], Awaitable[Any]]) -> Any:
        await trio.lowlevel.checkpoint_if_cancelled()
        future = self._submit(function)
        try:
            await wait_until_done(future)
        finally:
            future.cancel()  # does nothing if the call has finished
        return future.result()

    async def _await_in_asyncio(self, function: Callable[[], Awaitable[Any]]) -> Any:
        return await asyncio.wrap_future(self._submit(function))

    def _submit(self, function: Callable[[], Awaitable[Any]]) -> Future[Any]:
        future: Future[Any] = Future()
        scope = trio.CancelScope()

        async def run() -> None:
            with scope, suppress(InvalidStateError):  # the caller has cancelled the future
                try:
                    future.set_result(await function())
                except Exception as error:  # noqa: BLE001  # raised in the caller
                    future.set_exception(error)
                except trio.Cancelled:
                    future.cancel()
                    raise

        def start() -> None:
            try:
                self._nursery.start_soon(run)
            except RuntimeError:  # the run is over
                future.cancel()

        def forward_cancellation(_: object) -> None:
            if future.cancelled():
                with suppress(trio.RunFinishedError):
                    self._token.run_sync_soon(scope.cancel)

        future.add_done_callback(forward_cancellation)
        self._token.run_sync_soon(start)
        return future


class _Passed:
    def __await__(self) -> Iterator[None]:
        return iter(())


class _BridgedDisk:
    def __init__(self, disk: object, bridge: TrioBridge) -> None:
        self._disk, self._bridge = disk, bridge

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._disk, name)
        return lambda *args, **kwargs: self._bridge.call(partial(method, *args, **kwargs))


class ThreadedHost(RealHost):
    """A host whose methods block in a thread, and are awaited in an asyncio or trio task."""

    app_runner: AppRunner | None = None
    """Starts a `killpoint.app`.  Clients have none, because they share the supervisor's process."""

    def __init__(self, identity: RealHostConfig, line: ControlChannel, bridge: TrioBridge) -> None:
        super().__init__(identity, line)
        self.bridge = bridge
        self.disk = _BridgedDisk(self.disk, bridge)  # type: ignore[assignment]
        # A receiver takes its message from here in its own thread, so that a cancellation cannot lose the message.
        self._unread: deque[RealMessage] = deque()
        self._fetching = trio.Lock()

    def transmit(self, to: str, body: Value, form: int, request: int) -> None:
        """Send a message from any thread."""
        self.bridge.call_sync(partial(super().transmit, to, body, form, request))

    def observe(self, **values: Value) -> None:
        """Report named values from any thread."""
        self.bridge.call_sync(partial(super().observe, **values))

    def killpoint(self, name: str) -> Any:
        """Pass a named injection point.  The result may be awaited."""
        self.bridge.call_sync(partial(self._line.hit, name))
        return _Passed()

    def request(self, to: str, body: Value, *, timeout: float) -> Any:
        """Send a request and wait for the reply.  Raise `TimeoutError` after `timeout` seconds."""
        return self.bridge.call(partial(self._request, to, body, timeout))

    async def _request(self, to: str, body: Value, timeout: float) -> Value:
        try:
            return await super().request(to, body, timeout=timeout)
        except trio.TooSlowError:
            raise RequestTimeoutError(f"{to} did not reply within {timeout:g} s") from None

    def receive(self) -> Any:
        """Wait for the next message."""
        if in_trio() or asyncio._get_running_loop() is not None:
            return self._receive()
        while True:
            self.bridge.call(self._fetch_message)
            with suppress(IndexError):  # another receiver was faster
                return self._unread.popleft()

    async def _receive(self) -> RealMessage:
        while True:
            await self.bridge.call(self._fetch_message)
            with suppress(IndexError):
                return self._unread.popleft()

    async def _fetch_message(self) -> None:
        async with self._fetching:
            if not self._unread:
                self._unread.append(await super().receive())


class ThreadedClient(ThreadedHost, RealClient):
    """The host of a client whose operations are plain functions or run on asyncio."""


async def wait_until_done(future: Future[Any]) -> None:
    """Wait in trio until another thread completes `future`.  Cancelling the wait does not cancel the future."""
    done, token = trio.Event(), trio.lowlevel.current_trio_token()

    def wake(_: object) -> None:
        with suppress(trio.RunFinishedError):
            token.run_sync_soon(done.set)

    future.add_done_callback(wake)
    await done.wait()
