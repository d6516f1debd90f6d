"""The transparency log server.

A submitted digest becomes a leaf, and the submission is accepted once the leaf is durable.  One checkpoint covers all leaves submitted
within an interval, and it is durable before it is published.  So a crash loses no accepted leaf and no published checkpoint.

=====================================  ====================================================================================
request                                reply
=====================================  ====================================================================================
`("log-submit", (digest, ...))`        `("log-accepted", number)`: each digest now has exactly one leaf
`("log-receipts", (digest, ...))`      a tuple of `(digest, receipt)`; the receipt is None until a checkpoint covers the leaf
`("log-checkpoint",)`                  the latest checkpoint, a signed note
`("log-consistency", old, size)`       a tuple of hashes
`("log-entries", first, count)`        a tuple of digests
=====================================  ====================================================================================

Other requests get `("refused", why)`, as do submissions while writes to the disk fail.

The setting `log_interval` is the delay between a submission and its checkpoint, in seconds (default 0.2).

Each rule is a small method, so that a mutant can override it.
"""

import errno
from collections.abc import Sequence

import trio

from ...properties.history import Value
from ...sim.host import Host, Message, Program
from ..wal import WalCorruptionError, WalFile
from .checkpoint import ORIGIN, Checkpoint, sign_checkpoint
from .merkle import EMPTY_ROOT, HASH_SIZE
from .state import LogState, checkpoint_record, leaves_record

__all__ = ["KILLPOINTS", "TransparencyLog", "transparency_log"]

PATH = "transparency.wal"
INTERVAL = 0.2
"""Default delay between a submission and its checkpoint, in seconds."""

PAUSE = 1.0
"""Seconds to wait before retrying recovery on a full disk."""

KILLPOINTS = ("log-before-sync", "log-after-leaves", "log-after-checkpoint")
"""The server's kill points: before a sync, after new leaves are durable, and after a checkpoint is durable but not yet published."""


class TransparencyLog:
    """A transparency log server.  `secret` is its 32-byte Ed25519 key, and `origin` is the name under which it signs."""

    state_class: type[LogState] = LogState

    def __init__(self, host: Host, secret: bytes, origin: str) -> None:
        self.host = host
        self.secret = secret
        self.origin = origin
        self.state = self.state_class(self.sign_checkpoint(0, EMPTY_ROOT))
        self.interval = float(host.settings.get("log_interval", INTERVAL))  # type: ignore[arg-type]  # seconds
        self._wal = WalFile(host.disk, PATH)
        self._writing = trio.Lock()
        self._submitted = trio.Event()
        self._trouble: str | None = None

    # -- lifecycle --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Recover, then serve until killed.  If the disk is full during recovery, retry and leave requests waiting."""
        while True:
            try:
                await self.recover()
                break
            except OSError as error:
                if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                    raise
                self.report_disk_error(str(error))
                await trio.sleep(PAUSE)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._publish_batches)
            while True:
                message = await self.host.receive()
                match message.body:
                    case ("log-submit", tuple(digests)) if _are_digests(digests):
                        nursery.start_soon(self._accept_submission, message, digests)
                    case body:
                        message.reply(self.answer_query(body))

    async def recover(self) -> None:
        """Rebuild the state from the log file.  Cost: reads the whole file and computes two hashes per leaf.

        Raises:
            WalCorruptionError: A record is unreadable or inconsistent with earlier ones.
        """
        for number, record in enumerate(await self._wal.recover()):
            try:
                self.state.replay(record)
            except ValueError as error:
                raise WalCorruptionError(f"{PATH}: record {number} has a valid checksum but invalid content: {error}") from error
        # The host may have crashed after syncing the latest checkpoint but before publishing it.
        self.report_checkpoint(self.state.previous_size, self.state.published_size)

    async def _publish_batches(self) -> None:
        while True:
            if len(self.state) == self.state.published_size:
                self._submitted = trio.Event()
                await self._submitted.wait()
            await trio.sleep(self.interval)
            await self.publish()

    async def _accept_submission(self, message: Message, digests: tuple[bytes, ...]) -> None:
        if why := await self.find_objection(message.sender):
            message.reply(("refused", why))
            return
        accepted = await self.submit(digests)
        full = "the log's disk takes no more data: make room on it, and submit the digests again"
        message.reply(("log-accepted", len(digests)) if accepted else ("refused", full))

    # -- the rules --------------------------------------------------------------------------------

    async def find_objection(self, sender: str) -> str:  # noqa: ARG002  # for subclasses
        """Return the reason to refuse a submission from the host `sender`, or ""."""
        return ""

    async def submit(self, digests: Sequence[bytes]) -> bool:
        """Durably give each digest a leaf.  Return False if the write fails.  Cost: one write and one fsync."""
        async with self._writing:
            fresh = self.without_leaf(digests)
            if fresh:
                if not await self.keep(leaves_record(fresh)):
                    return False
                self.state.add(fresh)
                await self.host.killpoint("log-after-leaves")
                self._submitted.set()
        return True

    def without_leaf(self, digests: Sequence[bytes]) -> tuple[bytes, ...]:
        """Return the digests that have no leaf yet, without duplicates."""
        return tuple(digest for digest in dict.fromkeys(digests) if digest not in self.state)

    async def publish(self) -> None:
        """Sign a checkpoint over all leaves, make it durable, then publish it."""
        async with self._writing:
            first, size = self.state.published_size, len(self.state)
            note = self.sign_checkpoint(size, self.state.tree.root())
            if await self.keep(checkpoint_record(size, note)):
                await self.host.killpoint("log-after-checkpoint")
                self.state.publish(size, note)
                self.report_checkpoint(first, size)

    def sign_checkpoint(self, size: int, root: bytes) -> str:
        """Return the signed checkpoint for a tree of this size and root."""
        return sign_checkpoint(Checkpoint(self.origin, size, root), self.secret)

    async def keep(self, record: bytes) -> bool:
        """Append and sync a record.  If the write fails, return False and leave the file unchanged.

        Raises:
            OSError: The sync failed.  The file's contents are then unknown, so the server must exit.
        """
        try:
            await self._wal.append(record)
        except OSError as error:
            self.report_disk_error(str(error))
            return False
        self.report_disk_error(None)
        await self.host.killpoint("log-before-sync")
        await self.sync()
        return True

    async def sync(self) -> None:
        """Make the written records durable."""
        await self._wal.sync()

    def report_disk_error(self, trouble: str | None) -> None:
        """Report why a write has failed, or None after a successful one.  Changes go to `host.observe`."""
        if trouble != self._trouble:
            self._trouble = trouble
            self.host.observe(trouble=trouble)

    def report_checkpoint(self, first: int, size: int) -> None:
        """Report a checkpoint and its leaves from index `first` on through `host.observe`."""
        self.host.observe(
            checkpoint=(size, self.state.tree.root(size)),
            leaves=(first, self.state.entries(first, size - first)),
        )

    # -- queries answered from memory ---------------------------------------------------------------

    def answer_query(self, body: Value) -> Value:
        """Return the reply to a read-only request."""
        try:
            match body:
                case ("log-receipts", tuple(digests)) if _are_digests(digests):
                    return tuple((digest, self.state.receipt(digest)) for digest in digests)
                case ("log-checkpoint",):
                    return self.state.checkpoint
                case ("log-consistency", int(old), int(size)):
                    return self.state.consistency_proof(old, size)
                case ("log-entries", int(first), int(count)):
                    return self.state.entries(first, count)
        except ValueError as error:
            return ("refused", str(error))
        return ("refused", f"the log knows no such question, or its digests are not {HASH_SIZE} bytes each: {repr(body)[:80]}")


def _are_digests(values: tuple[Value, ...]) -> bool:
    return all(isinstance(value, bytes) and len(value) == HASH_SIZE for value in values)


def transparency_log(secret: bytes, origin: str = ORIGIN, log: type[TransparencyLog] = TransparencyLog) -> Program:
    """Return the host program of a log.  `secret` is its 32-byte Ed25519 key, whose public half verifies receipts."""

    async def main(host: Host) -> None:
        await log(host, secret, origin).run()

    return main
