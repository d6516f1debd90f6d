"""Tasks that wait for sockets.  As in trio, a socket has at most one reader and one writer.  Any number of pollers can watch it."""

from typing import TYPE_CHECKING

import trio

if TYPE_CHECKING:
    from ..engines.engine import Waiter, Watch
    from .interface import KernelHost

__all__ = ["SocketWaiters"]


class SocketWaiters:
    """The tasks that wait for one socket."""

    __slots__ = ("_machine", "_waiters", "watches")

    def __init__(self, machine: KernelHost) -> None:
        self._machine = machine
        self._waiters: dict[str, Waiter] = {}
        self.watches: list[Watch] = []

    async def wait(self, direction: str) -> None:
        """Wait to be woken for `direction`, which is "read" or "write".

        Raises:
            trio.BusyResourceError: Another task already waits for that direction.
            trio.ClosedResourceError: The socket was closed during the wait.
        """
        other, host = self._waiters.get(direction), self._machine.handle
        if other is not None and other.is_waiting():
            raise trio.BusyResourceError(f"another task is already waiting to {direction} this socket")
        if host is None:  # the host was killed earlier in this turn
            await trio.sleep_forever()
        self._waiters.pop(direction, None)  # the waiter of a cancelled task
        waiter = self._waiters[direction] = host.engine.create_waiter()
        if not await waiter.wait():
            raise trio.ClosedResourceError("another task closed this socket")

    def wake(self, *, readers: bool, writers: bool, run: bool = True) -> None:
        """Wake the pollers and the selected waiters.  With `run`, run their host unless it is already running."""
        waiters, machine = self._waiters, self._machine
        if machine.engine is None or not (waiters or self.watches):
            return
        woken = False
        for watch in self.watches:
            if watch.wake is not None:
                watch.wake(None)
                watch.wake, woken = None, True
        if readers and "read" in waiters:
            woken |= waiters.pop("read").give(True)
        if writers and "write" in waiters:
            woken |= waiters.pop("write").give(True)
        if woken and run and machine.world.running is not machine:
            machine.world.run(machine)

    def interrupt(self) -> None:
        """Raise ClosedResourceError in the waiting reader and writer."""
        waiters, self._waiters = self._waiters, {}
        for waiter in waiters.values():
            waiter.give(False)
