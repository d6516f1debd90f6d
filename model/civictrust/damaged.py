"""A node whose log cannot be believed: it answers from its documents, and has itself replaced.

A member that has lost its log has lost its vote, too, and must not take part as if nothing had happened.  So the others remove it from
the cluster first.  Then its damaged files are put aside, and it joins again as a new member: the leader sends it the log, and it fetches
the documents that it lacks.  It may die at any point of this and goes on where it was.
"""

from __future__ import annotations

import trio

from ...properties.history import Value
from ...sim.host import Host, Message
from ..wal import files_of
from ..wal.file import ADVICE
from .archive import Archive
from .health import Mode, wall_clock
from .store import ContentStore

__all__ = ["DamagedNode", "is_joining", "strip_advice"]

MARK = "joining"
"""The file that says that this node waits to be added to the cluster, should its log be empty."""

LOG, SNAPSHOT = "raft.wal", "raft.snapshot"

PAUSE = 1.0
"""Seconds before each attempt to be replaced."""


async def is_joining(host: Host) -> bool:
    """True if this node was replaced, so that an empty log makes it no member."""
    return await host.disk.exists(MARK)


def strip_advice(damage: str) -> str:
    """Remove the write-ahead log's advice from its error message.

    A node repairs itself.  If it were started from a copy or an empty folder instead, it would have forgotten its votes.
    """
    return damage.partition(ADVICE)[0].rstrip(";: ")


class DamagedNode:
    """The program of a node with a damaged log.  `damage` says what is wrong, as a sentence."""

    def __init__(self, host: Host, damage: str, store: ContentStore) -> None:
        self._host = host
        self._damage = strip_advice(damage)
        self._archive = Archive(host, store)

    async def until_replaced(self) -> None:
        """Serve what can be served, until the files have been put aside and the node can begin anew."""
        self._host.observe(mode=Mode.READ_ONLY.value, damaged=(LOG, self._damage))
        await self._archive.store.clean()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._serve_all, nursery)
            removed = False
            while not removed:
                await trio.sleep(PAUSE)
                removed = await self._removed()
            await self._put_aside()
            nursery.cancel_scope.cancel()

    async def _serve_all(self, nursery: trio.Nursery) -> None:
        while True:
            nursery.start_soon(self._serve, await self._host.receive())

    async def _serve(self, message: Message) -> None:
        if isinstance(message.body, tuple):
            message.reply(await self.serve(message.body))

    async def serve(self, body: Value) -> Value:
        """What needs no log is answered as by a healthy node."""
        match body:
            case ("contents", *digests):
                return tuple([await self._archive.intact(str(digest)) for digest in digests])
            case ("store", *contents):
                return await self._archive.keep(contents)
            case ("clock",):
                return wall_clock()
            case ("status",):
                return (("name", self._host.name), ("mode", Mode.READ_ONLY.value), ("damage", self._damage))
        return ("refused", f"{self._host.name} is read-only until it has been replaced: {self._damage}")

    async def _removed(self) -> bool:
        """Have the others remove this node.  False if nobody could."""
        for peer in self._host.peers:
            try:
                answer = await self._host.request(peer, ("replace-member", self._host.name), timeout=PAUSE)
            except trio.TooSlowError:
                continue
            if isinstance(answer, tuple) and answer[0] == "members":
                return True
        return False

    async def _put_aside(self) -> None:
        disk = self._host.disk
        await disk.write(MARK, b"The log of this node was damaged.  It waits to be added to the cluster again.\n")
        await disk.fsync(MARK)
        await disk.fsync_directory()  # before anything is moved: an empty log without the mark would be that of a founding member
        for name in (*(await files_of(disk, LOG)).values(), SNAPSHOT):  # the beginning of the log first: what follows is none without it
            if await disk.exists(name):
                await disk.rename(name, f"damaged/{name}")
        await disk.fsync_directory()
        await disk.fsync_directory("damaged")
