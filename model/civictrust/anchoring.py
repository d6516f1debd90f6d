"""Anchoring: adding each issued document to the transparency log, which runs on its own host and may be down.

The leader submits unanchored documents, waits for their receipts and records the leaf indices in the replicated log.  If it crashes midway,
the next leader starts over.  Resubmitting a document gives the same leaf.
"""

from collections.abc import Awaitable, Callable

import trio

from ...properties.history import Value
from ...sim.host import Host
from ..transparency import LogClient, Receipt, ReceiptError, TransparencyLog, verify_receipt
from ..transparency.log import PATH
from .ledger import Ledger

__all__ = ["Anchoring", "GuardedLog"]

PAUSE = 0.1
"""Seconds between anchoring attempts while documents are waiting."""

LONGEST_PAUSE = 0.8
"""The longest backoff while the transparency log does not answer, in seconds."""

BATCH = 512
"""Maximum number of documents per submission."""

PATIENCE = 1.0
"""Seconds to wait for receipts before the documents are submitted again."""


class GuardedLog(TransparencyLog):
    """A transparency log that takes no leaves after it has lost some.

    A log that starts on an empty disk or an old copy cannot notice that by itself.  It would sign a tree that contradicts earlier receipts.
    """

    async def find_objection(self, sender: str) -> str:
        """Refuse unless this log has the last document that the sender knows to be anchored."""
        try:
            status = await self.host.request(sender, ("status",), timeout=PATIENCE)
        except trio.TooSlowError:
            return f"{sender} did not report its last anchored document"
        assert isinstance(status, tuple)
        ends = dict(status).get("anchored_ends")
        if ends and bytes.fromhex(ends[-1]) not in self.state:
            self.host.observe(damaged=(PATH, "it lacks anchored documents: see LOST LOG in the runbook"))
            return "the log has lost documents that it had anchored"
        return ""


class Anchoring:
    """Anchors the documents of a ledger.

    `public` is the transparency log's key.  `leads` returns True while this node is the leader.  `propose` appends a command to the
    replicated log.
    """

    def __init__(
        self,
        host: Host,
        public: bytes,
        *,
        leads: Callable[[], bool],
        propose: Callable[[tuple[Value, ...]], Awaitable[object]],
    ) -> None:
        self.log = LogClient(host)
        self.public = public
        self._leads = leads
        self._propose = propose
        self._issued = trio.Event()

    def wake(self) -> None:
        """Wake the anchoring task after a document is issued."""
        self._issued.set()

    async def run(self, ledger: Callable[[], Ledger]) -> None:
        """Anchor new documents until cancelled."""
        pause = PAUSE
        while True:
            if not ledger().unanchored_digests():
                self._issued = trio.Event()
                await self._issued.wait()
            await trio.sleep(pause)
            if not self._leads():
                pause = PAUSE
                continue
            done = await self.anchor(ledger().unanchored_digests()[:BATCH])
            pause = PAUSE if done else min(2 * pause, LONGEST_PAUSE)

    async def anchor(self, digests: tuple[str, ...]) -> bool:
        """Submit documents and record their leaves.  Return False if the transparency log gave no receipt."""
        wanted = [bytes.fromhex(digest) for digest in digests]
        if not wanted or not await self.log.submit(wanted):
            return not wanted
        receipts = await self.log.fetch_receipts(wanted, within=PATIENCE)
        leaves = []
        for digest, data in receipts.items():
            leaf, problem = self.verify_receipt_leaf(digest, data)
            if problem is None:
                leaves.append((digest.hex(), leaf))
            else:
                await self._propose(("anchor-failed", digest.hex(), f"the log's receipt does not verify: {problem}"))
        if leaves:
            await self._propose(("anchored", tuple(leaves)))
        return bool(receipts)

    def verify_receipt_leaf(self, digest: bytes, data: bytes) -> tuple[int, str | None]:
        """Return a receipt's leaf index and the reason why it fails to verify, or None as the reason if it is valid."""
        try:
            receipt = Receipt.decode(data)
        except ReceiptError as error:
            return 0, str(error)
        return receipt.index, verify_receipt(receipt, digest, self.public)

    async def receipt(self, digest: str) -> bytes | None:
        """Fetch the receipt of an anchored document.  Return None if the transparency log does not provide it."""
        wanted = bytes.fromhex(digest)
        return (await self.log.fetch_receipts([wanted])).get(wanted)
