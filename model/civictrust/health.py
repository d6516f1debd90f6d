"""A node's operating mode, clock comparison and memory-based admission control.

============  ===================================================================================================
mode          meaning
============  ===================================================================================================
`normal`      Everything works.
`minority`    The node cannot reach a majority.  It refuses requests that need the log at once.
`outdated`    A restore has replaced the node's data.  It refuses all requests until an operator removes that data.
`read-only`   The node's log is corrupt.  It serves stored documents until it is replaced.
`disk-error`  The disk is full or failing.  The node refuses requests until the disk works again.
`overloaded`  The memory limit is reached.  The node refuses new documents.
`grace`       The node's clock disagrees with its peers'.  While it leads, no key's overlap expires.
============  ===================================================================================================
"""

import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from enum import StrEnum

import trio

from ...sim.host import Host

__all__ = ["Health", "Mode", "RefusedError", "clock_is_in_sync", "wall_clock"]

MAX_SKEW = 30.0
"""Seconds by which two clocks may differ."""

REQUEST_BYTES = 16 * 1024
"""Estimated memory overhead of a request in bytes, for tasks, buffers and copies in flight."""

DOCUMENT_BYTES = 1024
"""Estimated memory use of a ledger entry in bytes."""


class Mode(StrEnum):
    """The modes in the module docstring's table, most serious first.  A node reports the first that applies."""

    OUTDATED = "outdated"
    DISK_ERROR = "disk-error"
    READ_ONLY = "read-only"
    MINORITY = "minority"
    OVERLOADED = "overloaded"
    GRACE = "grace"
    NORMAL = "normal"


class RefusedError(Exception):
    """The node cannot accept this request now.  The request had no effect."""


def wall_clock() -> float:
    """Return the host's Unix time.  In a simulation this is the simulated host's clock, including any skew."""
    return time.time()


def clock_is_in_sync(differences: Sequence[float], nodes: int) -> bool:
    """Return True if the local clock agrees with a majority of all `nodes`, or with every peer that answered.

    `differences` are the offsets of the answering peers' clocks, in seconds.  With no answers the result is True.
    """
    agreeing = 1 + sum(abs(difference) <= MAX_SKEW for difference in differences)
    return agreeing > nodes // 2 or agreeing > len(differences)


class Health:
    """The health of one node."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._reported_mode = ""
        self._in_flight = 0
        self._overloaded = False
        self.damage = ""
        """A description of the damage to this node's log, or ""."""
        self.clock_agrees = True
        """False while this node's clock disagrees with too many of its peers' clocks."""

    def mode(self, *, quorum: bool) -> Mode:
        """Return the current mode.  `quorum` is whether the node can reach a majority."""
        if self.damage:
            return Mode.READ_ONLY
        if not quorum:
            return Mode.MINORITY
        if self._overloaded:
            return Mode.OVERLOADED
        return Mode.NORMAL if self.clock_agrees else Mode.GRACE

    def report_mode(self, *, quorum: bool) -> None:
        """Report the mode through `host.observe` if it changed."""
        mode = self.mode(quorum=quorum)
        if mode != self._reported_mode:
            self._reported_mode = mode
            self._host.observe(mode=mode.value)

    # -- clocks -----------------------------------------------------------------------------------

    async def compare_clocks(self) -> None:
        """Ask the peers for their time and update `clock_agrees`."""
        differences: list[float] = []

        async def request_peer_time(peer: str) -> None:
            with suppress(trio.TooSlowError):
                theirs = await self._host.request(peer, ("clock",), timeout=0.3)
                if isinstance(theirs, float):
                    differences.append(theirs - wall_clock())

        async with trio.open_nursery() as nursery:
            for peer in self._host.peers:
                nursery.start_soon(request_peer_time, peer)
        self.clock_agrees = clock_is_in_sync(differences, 1 + len(self._host.peers))

    # -- memory -----------------------------------------------------------------------------------

    @contextmanager
    def reserve_memory(self, size: int, documents: int) -> Iterator[None]:
        """Reserve memory for a request of `size` bytes during the block.  `documents` is the number of ledger entries.

        Raises:
            RefusedError: The request would exceed the host's memory limit.
        """
        cost = REQUEST_BYTES + size
        self._overloaded = self.lacks_memory(cost, documents)
        if self._overloaded:
            raise RefusedError(f"{self._host.name} has no memory for another request; try again later, or ask another node")
        self._in_flight += cost
        try:
            yield
        finally:
            self._in_flight -= cost

    def lacks_memory(self, cost: int, documents: int) -> bool:
        """Return True if `cost` more bytes would exceed the memory limit."""
        limit = self._host.memory_limit
        return limit is not None and documents * DOCUMENT_BYTES + self._in_flight + cost > limit

    def recheck_overload(self, documents: int) -> None:
        """Leave the `overloaded` mode if there is room for a request again."""
        self._overloaded = self._overloaded and self.lacks_memory(REQUEST_BYTES, documents)
