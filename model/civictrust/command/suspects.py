"""Decide which documents a stolen key may have signed, without trusting any single clock.

A key's documents are suspect from the first one for which one of these holds:

- Its ledger time is at or after the theft.  If a node's clock is behind this machine's, the theft is moved back by that much.
- Its time has *stalled*, and no later document is known to precede the theft.  A stalled time repeats an earlier log entry's time,
  because the leader's clock was behind or disagreed with the others.  It shows only that the document is not older than that.
- The client that requested it dated it between the theft and now.  This shows a wrong ledger time even after the clocks were set.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from ....real.service.clock import now
from ..document import parse_signed
from ..health import MAX_SKEW
from .clocks import NodeClock
from .cluster import Client
from .documents import FIELDS

__all__ = ["LoggedDocument", "SuspectRangeStart", "find_first_document_after_theft", "find_suspects"]


class LoggedDocument(NamedTuple):
    """A document in the ledger, with the ledger's time at its log index.

    `stalled` is True if the leader knows that the time repeats an earlier entry's.  It does not know that for entries in its snapshot.
    """

    key: str
    digest: str
    log_index: int
    time: float
    stalled: bool = False


class SuspectRangeStart(NamedTuple):
    """The start of a key's suspect documents.

    Attributes:
        first: The first suspect document, or None.
        shares_time: Whether an earlier document of the key has the same ledger time, so that no time separates the two.
        theft: The time of the theft by the slowest clock.
        notes: Sentences that explain each correction for a wrong clock.
    """

    first: LoggedDocument | None
    shares_time: bool
    theft: float
    notes: list[str]


def find_suspects(client: Client, key: str, since: float, clocks: Mapping[str, NodeClock]) -> SuspectRangeStart:
    """Find the first document that `key` may have signed since the Unix time `since`.  Cost: reading the key's older documents."""
    notes = []
    lag = max([0.0, *(-clock.offset for clock in clocks.values())])
    if lag >= 1:
        notes.append(f"a node's clock is {lag:,.0f} s behind this machine's, so documents count as suspect from that much earlier")
    theft = max(since - lag, 0.0)
    ledger = _read_ledger(client)
    first = find_first_document_after_theft(ledger, key, theft)
    if first is not None and first.time < theft:
        notes.append(f"the ledger's time had stalled at index {first.log_index}, so that document may be later than its time shows")
    own = [document for document in ledger if document.key == key]
    older = own if first is None else own[: own.index(first)]
    unread = 0
    for document, content in zip(older, client.read_contents([document.digest for document in older]), strict=True):
        if content is None:
            unread += 1
        elif since <= parse_signed(content).document.issued_at <= now() + MAX_SKEW:
            notes.append(f"the document at index {document.log_index} is dated after the theft, although its ledger time is earlier")
            first = document
            break
    if unread:
        notes.append(f"the dates in {unread:,} of the older documents could not be read; repeat the command when status is well")
    shares_time = first is not None and any(document.time == first.time for document in own[: own.index(first)])
    return SuspectRangeStart(first, shares_time, theft, notes)


def find_first_document_after_theft(ledger: Sequence[LoggedDocument], key: str, theft: float) -> LoggedDocument | None:
    """Return the first document of `key` that the ledger's times do not place before `theft`, or None."""
    latest_before = max((document.time for document in ledger if document.time < theft), default=0.0)
    previous = 0.0  # Early releases logged no times, so their documents count as stalled at 0.
    for document in ledger:
        stalled = document.stalled or document.time == previous
        may_be_later = stalled and document.time == latest_before
        if document.key == key and (may_be_later or document.time >= theft):
            return document
        previous = document.time
    return None


def _read_ledger(client: Client) -> list[LoggedDocument]:
    ledger = []
    for row in client.request_rows(("entries", ""), (*FIELDS, "time", "stalled")):
        index, time = row["index"], row["time"]
        assert isinstance(index, int)
        assert isinstance(time, int | float)
        ledger.append(LoggedDocument(str(row["key"]), str(row["digest"]), index, time, bool(row.get("stalled"))))
    return ledger
