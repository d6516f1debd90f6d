"""The `Host` protocol, through which a node program uses the network and its disk.

A node is an ordinary trio program, `async def main(host: Host) -> None`.  It uses trio for time and tasks, and `host` for messages, files,
its identity and random numbers.  After a kill the program restarts from the top and finds only its disk.  The simulator and the
runner of real runs both implement this protocol.

- **Sending never blocks and never fails.**  Like a datagram, a message may be lost, delayed, duplicated or reordered.
- **Every disk operation is a trio checkpoint.**  Data is durable only after `fsync`.  A new, renamed or removed name is durable only after
  `fsync_directory`.
- **A kill runs no `finally` or `except` block.**  At a disk operation or a kill point the program stops exactly there.  At a `send`, the
  task runs on to its next `await`, but all its effects are discarded.

Under trio, `send` is synchronous because a checkpoint would double the cost of a message.  A simulated thread stops exactly at its send.
"""

from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Any, Protocol

from ..properties.history import Value

__all__ = ["Disk", "Host", "Message", "Program"]


class Message(Protocol):
    """A received message."""

    @property
    def sender(self) -> str:
        """The name of the host that sent it."""
        ...

    @property
    def body(self) -> Any:
        """The value that was sent."""
        ...

    def reply(self, body: Value) -> None:
        """Send `body` as the reply to a `request`.  If the message came from `send`, send `body` back as a plain message."""
        ...


class Disk(Protocol):
    """A host's disk.  Files hold bytes and are named by `/`-separated paths.  A directory exists as soon as it holds a file.

    Operations that need an existing file raise FileNotFoundError if it is missing.
    """

    async def read(self, path: str) -> bytes:
        """Return the whole content of a file."""
        ...

    async def write(self, path: str, data: bytes, offset: int = 0) -> None:
        """Write `data` at byte `offset`, creating or extending the file as needed.  It never truncates: a longer file keeps its tail."""
        ...

    async def append(self, path: str, data: bytes) -> None:
        """Write at the end of the file, creating it if it does not exist."""
        ...

    async def truncate(self, path: str, size: int) -> None:
        """Cut the file to `size` bytes, or extend it with zeros."""
        ...

    async def fsync(self, path: str) -> None:
        """Make the file's content durable.  Its name needs `fsync_directory`."""
        ...

    async def fsync_directory(self, path: str = "") -> None:
        """Make the creations, renames and removals in a directory durable."""
        ...

    async def rename(self, source: str, target: str) -> None:
        """Rename `source` to `target` atomically, replacing any existing `target`."""
        ...

    async def remove(self, path: str) -> None:
        """Remove a file."""
        ...

    async def exists(self, path: str) -> bool:
        """Return True if the file exists."""
        ...

    async def list(self, path: str = "") -> Sequence[str]:
        """Return the sorted names in a directory.  A missing directory is empty."""
        ...


class Host(Protocol):
    """One machine of the cluster, as its program sees it.  After a kill, calls on the old `Host` object have no effect."""

    @property
    def name(self) -> str:
        """This host's name, its address on the network."""
        ...

    @property
    def peers(self) -> tuple[str, ...]:
        """The system's other hosts, in order of declaration."""
        ...

    @property
    def incarnation(self) -> int:
        """The number of times that the program has started on this host, beginning at 1."""
        ...

    @property
    def disk(self) -> Disk:
        """This host's disk, which survives kills and restarts."""
        ...

    @property
    def random(self) -> Random:
        """This host's random generator.  The same schedule gives the same numbers."""
        ...

    @property
    def settings(self) -> dict[str, Value]:
        """The values of the scenario's settings in this run."""
        ...

    @property
    def memory_limit(self) -> int | None:
        """The bytes of memory that this host's programs may use now, or None if there is no limit.

        The limit is not enforced.  A service that tracks its memory use can reject requests that would exceed it.  The limit can change at
        any moment, so read it for every request.
        """
        ...

    def send(self, to: str, body: Value) -> None:
        """Send a message without waiting.  The network may lose, delay or duplicate it.

        Args:
            to: The name of the receiving host.
            body: A value, such as a dict, a tuple or a dataclass.  The receiver gets its own copy.

        Raises:
            LookupError: There is no host of that name.
        """
        ...

    async def receive(self) -> Message:
        """Wait for the next message or request and return it.  Replies go to `request` instead."""
        ...

    async def request(self, to: str, body: Value, *, timeout: float) -> Any:
        """Send a request and wait for its reply.

        The network may deliver a request twice, so the receiver must detect duplicates if that matters.

        Args:
            to: The name of the receiving host.
            body: A value, as for `send`.
            timeout: The longest wait, in seconds.

        Returns:
            The body of the reply.

        Raises:
            trio.TooSlowError: No reply arrived in time.  The receiver may still have executed the request.
        """
        ...

    def observe(self, **values: Value) -> None:
        """Publish values of this host's state for properties and faults to use.

        Args:
            **values: Values such as `role`, `term`, `phase` or `state_hash`.  They are copied.
        """
        ...

    def sometimes(self, name: str, condition: object = True) -> None:
        """Report a condition that should be true in at least one run of a test, such as "a follower truncated its log".

        Summaries list the conditions that never held.  The call does not change the run or its digest.
        """
        ...

    async def killpoint(self, name: str) -> None:
        """Mark a named injection point, at which a fault may kill the host.  This is not a trio checkpoint."""
        ...


type Program = Callable[[Host], Awaitable[None]]
"""A node program."""
