"""The read-only mode and automatic replacement of a node whose Raft log is corrupt.

A member that lost its log has lost its votes too, so it must not simply rejoin.  It asks its peers to remove it, quarantines the damaged
files and joins as a new member.  It then receives the log and fetches missing documents.  A crash at any step is safe, and the procedure
resumes after a restart.
"""

from contextlib import suppress

import trio

from ...properties.history import Value
from ...sim.host import Host, Message
from ..wal import list_log_files
from ..wal.file import ADVICE
from .archive import Archive
from .health import Mode, wall_clock
from .store import ContentStore

__all__ = ["DamagedNode", "is_joining", "strip_advice"]

MARK = "joining"
"""A marker file.  If it exists and the log is empty, the node waits to be added to the cluster."""

LOG, SNAPSHOT = "raft.wal", "raft.snapshot"

PAUSE = 1.0
"""Seconds before each removal request."""


async def is_joining(host: Host) -> bool:
    """Return True if this node was replaced, and so must not act as a founding member when its log is empty."""
    return await host.disk.exists(MARK)


def strip_advice(damage: str) -> str:
    """Remove the write-ahead log's advice from its error message.

    A node repairs itself.  If it were started from a copy or an empty folder instead, it would have forgotten its votes.
    """
    return damage.partition(ADVICE)[0].rstrip(";: ")


class DamagedNode:
    """The program of a node with a corrupt log.  `damage` is the error message."""

    def __init__(self, host: Host, damage: str, store: ContentStore) -> None:
        self._host = host
        self._damage = strip_advice(damage)
        self._archive = Archive(host, store)

    async def serve_until_replaced(self) -> None:
        """Serve read-only requests until the peers have removed this node.  Then quarantine its log and return."""
        self._host.observe(mode=Mode.READ_ONLY.value, damaged=(LOG, self._damage))
        await self._archive.store.rebuild_index()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._serve_all, nursery)
            removed = False
            while not removed:
                await trio.sleep(PAUSE)
                removed = await self._request_removal()
            await self._quarantine_log()
            nursery.cancel_scope.cancel()

    async def _serve_all(self, nursery: trio.Nursery) -> None:
        while True:
            nursery.start_soon(self._answer_request, await self._host.receive())

    async def _answer_request(self, message: Message) -> None:
        if isinstance(message.body, tuple):
            message.reply(await self.serve(message.body))

    async def serve(self, body: Value) -> Value:
        """Answer requests that do not need the log, and refuse the rest."""
        match body:
            case ("pieces", int(offset), int(limit), *digests):
                return await self._archive.transfer.read_pieces(offset, limit, digests)
            case ("contents", *digests):
                return tuple([await self._archive.read_if_intact(str(digest)) for digest in digests])
            case ("store", *contents):
                return await self._archive.store_from_peer(contents)
            case ("clock",):
                return wall_clock()
            case ("status",):
                return (("name", self._host.name), ("mode", Mode.READ_ONLY.value), ("damage", self._damage))
        return ("refused", f"{self._host.name} is read-only until it has been replaced: {self._damage}")

    async def _request_removal(self) -> bool:
        """Ask the peers to remove this node.  Return True on success."""
        for peer in self._host.peers:
            try:
                answer = await self._host.request(peer, ("replace-member", self._host.name), timeout=PAUSE)
            except trio.TooSlowError:
                continue
            if isinstance(answer, tuple) and answer[0] == "members":
                return True
        return False

    async def _quarantine_log(self) -> None:
        disk = self._host.disk
        await disk.write(MARK, b"The log of this node was damaged.  It waits to be added to the cluster again.\n")
        await disk.fsync(MARK)
        await disk.fsync_directory()  # Sync the marker first.  With an empty log and no marker, the node would act as a founding member.
        # Move the first segment first, because later segments are not a log without it.
        for name in (*(await list_log_files(disk, LOG)).values(), SNAPSHOT):
            if await disk.exists(name):
                await disk.rename(name, f"damaged/{name}")
        await disk.fsync_directory()
        with suppress(FileNotFoundError):  # there may have been no file to move
            await disk.fsync_directory("damaged")
