"""What an index owes its clients, whatever crashes.

=============================================  ====================================================================================
every acknowledged posting is found            `AcknowledgedIsFound`
nothing is found twice                         `NoDuplicates(found)`
nothing removed or replaced comes back         `RemovedStaysAway`
a transaction is there whole, or not at all    `WholeTransactions`
what was refused is not there                  `RefusedStaysAway`
no transaction is missing without a report     `GapsAreReported`
nothing is given up while disks are sound      `FilesIntact`
verifying finds every loss, and nothing else   `VerifyIsRight`
a search ranks as brute force does             `ExactIsBruteForce`
=============================================  ====================================================================================

What was added without syncing it may be missing after a crash, until something is synced that a client asked for later.

A document is added once, which is its version 0, and may be replaced by later versions, each with a number of its own.  A **look** is a
search for all postings, whose starts tell the version.  What operations are given and return stands in `scenario.py`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import blake2b
from itertools import pairwise
from math import hypot
from typing import Any, ClassVar, NamedTuple, cast

from ...properties.history import Event, Incident, Invoke, Observe, Operation, Outcome, Value
from ...properties.invariants.selectors import Pairing, excused, listed
from ...properties.verdict import Evidence, Monitor, Status, Verdict

__all__ = [
    "DAMAGING",
    "HOPELESS",
    "VECTOR_SIZE",
    "AcknowledgedIsFound",
    "ExactIsBruteForce",
    "FilesIntact",
    "GapsAreReported",
    "RefusedStaysAway",
    "RemovedStaysAway",
    "VerifyIsRight",
    "WholeTransactions",
    "found",
    "starts",
    "vector_of",
]

VECTOR_SIZE = 4
TOLERANCE = 1e-4
"""By how much scores may differ: the index computes with 32 bits, and they are told with five digits."""

DAMAGING = frozenset({"bit-rot", "truncated-file", "missing-file"})
"""Kinds of fault that damage what was durable.  What is lost by them must be reported."""

HOPELESS = frozenset({"misdirected-write", "lost-fsync", "disk-swap", "disk-loss"})
"""Kinds of fault after which no single host can keep its promises, nor know what it has lost."""


def vector_of(document: int, start: int) -> tuple[float, ...]:
    """The vector of a posting, of length 1: a hash of what it is called."""
    numbers = [byte - 127.5 for byte in blake2b(f"{document}/{start}".encode(), digest_size=VECTOR_SIZE).digest()]
    length = hypot(*numbers)
    return tuple(number / length for number in numbers)


class Look(NamedTuple):
    """What a search for all has found: the number of the vector that it was for, the postings as (document, start), and their scores."""

    probe: int
    postings: tuple[tuple[int, int], ...]
    scores: tuple[float, ...]


def looks(operation: Operation) -> list[Look]:
    """The looks of an operation."""
    if not operation.ok or operation.function not in ("search", "audit"):
        return []
    result = cast("tuple[Any, ...]", operation.result)
    return [Look(*result)] if operation.function == "search" else [Look(*look) for look in result[1]]


def found(operation: Operation) -> Iterator[Value] | None:
    """The postings that an operation has found, each with the search that found it."""
    seen = looks(operation)
    return ((look.probe, *posting) for look in seen for posting in look.postings) if seen else None


VERSION_SIZE = 4
"""How many starts each version of a document has for its postings."""


class Text(NamedTuple):
    """One version of a document."""

    document: int
    version: int

    def __str__(self) -> str:
        return f"version {self.version} of document {self.document}" if self.version else f"document {self.document}"


def starts(version: int, count: int) -> range:
    """The starts of a version's postings."""
    return range(VERSION_SIZE * version, VERSION_SIZE * version + count)


def written(operation: Operation | Invoke) -> tuple[Text, int] | None:
    """The text that a client has the index keep, and its number of postings."""
    match operation.function, operation.argument:
        case "add" | "add_unsynced", (int(document), int(count)):
            return Text(document, 0), count
        case "replace", (int(document), int(version), int(count)):
            return Text(document, version), count
    return None


def cleared(operation: Operation | Invoke) -> int | None:
    """The document whose postings an operation removes, those that it adds excepted."""
    match operation.function, operation.argument:
        case "remove", int(document):
            return document
        case "replace", (int(document), *_):
            return document
    return None


def texts(look: Look) -> dict[Text, set[int]]:
    """The starts that a look has found of each text."""
    there: dict[Text, set[int]] = {}
    for document, start in look.postings:
        there.setdefault(Text(document, start // VERSION_SIZE), set()).add(start)
    return there


SYNCING = frozenset({"add", "replace", "remove", "flush", "sync"})
"""Operations after which everything is durable that was in the log before."""


class _Unsynced:
    """Tells which acknowledged transactions a crash may have taken back, since nothing was synced behind them."""

    def __init__(self) -> None:
        self._waiting: list[Operation] = []
        self._taken: set[int] = set()
        self._opened = -1
        """The event that told of the last time the index was opened."""

    def opened(self, event: Event, last: int) -> None:
        """The index was opened again, with this transaction as the last; what it has is durable now."""
        self._taken.update(write.id for write in self._waiting if cast("int", write.result) > last)
        self._waiting.clear()
        self._opened = event.index

    def ended(self, operation: Operation) -> None:
        """An operation has succeeded.  If the index was opened meanwhile, nobody knows whether that came before or after it."""
        undisturbed = operation.invoked > self._opened
        if operation.function == "add_unsynced":
            if undisturbed:
                self._waiting.append(operation)
            else:
                self._taken.add(operation.id)
        elif operation.function in SYNCING and undisturbed:
            self._waiting = [write for write in self._waiting if cast("int", write.completed) > operation.invoked]

    def may_be_gone(self, write: Operation) -> bool:
        """Whether a crash may have taken it back."""
        return write.id in self._taken

    def is_durable(self, write: Operation) -> bool:
        """Whether no crash can take it back any longer."""
        return write.id not in self._taken and all(other.id != write.id for other in self._waiting)


class _Past:
    """What clients did, and which transactions were reported lost."""

    def __init__(self) -> None:
        self.unsynced = _Unsynced()
        self.writes: dict[Text, Operation] = {}
        self.clearings: dict[int, dict[int, Operation | None]] = {}
        """By document and operation, what was asked to clear it; None as long as it may still take effect."""
        self.counts: dict[Text, int] = {}
        self.hopeless = ""
        """The kind of fault after which nothing is demanded, once it has struck."""
        self.damaged = False
        """Whether a fault has damaged a file."""
        self.given_up = False
        """Whether postings are lost of which nobody can say whose they are."""
        self.lost: list[tuple[int, int]] = []
        self._pairing = Pairing()

    def feed(self, event: Event) -> Operation | None:
        """The operation that ends with this event."""
        if isinstance(event, Incident) and event.kind == "strike":
            if event.detail.get("fault") in HOPELESS:
                self.hopeless = self.hopeless or str(event.detail["fault"])
            self.damaged = self.damaged or event.detail.get("fault") in DAMAGING
            if event.detail.get("fault") == "bit-rot":
                # If nothing is written behind the last record, and a bit of it rots, it looks like one that was never acknowledged.
                durable = (write for write in self.writes.values() if write.ok and self.unsynced.is_durable(write))
                last = max([cast("int", write.result) for write in durable], default=0)
                self.lost.append((last, 2**63))
        if isinstance(event, Observe):
            if self.damaged and event.values.get("unchecked"):  # the index has said that it cannot know its end
                self.lost.append((1, 2**63))
            for first, last, postings in cast("tuple[tuple[int, int, int], ...]", event.values.get("lost", ())):
                self.lost.append((first, last or 2**63))
                self.given_up = self.given_up or bool(postings)
            if "transactions" in event.values:
                self.unsynced.opened(event, cast("int", event.values["transactions"]))
        if isinstance(event, Invoke):
            document, text = cleared(event), written(event)
            if document is not None:
                self.clearings.setdefault(document, {})[event.operation] = None
            if text is not None:
                self.counts[text[0]] = text[1]
        operation = self._pairing.feed(event)
        if operation is not None:
            document, text = cleared(operation), written(operation)
            if document is not None and operation.completed is not None:
                self.clearings[document][operation.id] = operation
            if text is not None:
                self.writes[text[0]] = operation
            if operation.ok:
                self.unsynced.ended(operation)
        return operation

    def may_be_cleared(self, text: Text, write: Operation) -> bool:
        """Whether somebody asked to clear the document, and that may have taken effect after this write."""
        others = (clearing for number, clearing in self.clearings.get(text.document, {}).items() if number != write.id)
        return any(other is None or cast("int", other.completed) > write.invoked for other in others)

    def excused(self, number: int) -> bool:
        """Whether a transaction was reported lost, or may be among postings that were."""
        return bool(self.hopeless) or self.given_up or any(first <= number <= last for first, last in self.lost)


@dataclass(frozen=True)
class _Rule:
    """A property that judges each look by what went before.  `held` says what is true if no look was wrong."""

    name: str = ""
    held: ClassVar[str] = ""

    def start(self) -> Monitor:
        """A fresh monitor."""
        return _Monitor(self)

    def judge(self, operation: Operation, look: Look, past: _Past) -> Verdict | None:
        """Invalid if there can be no such look."""
        raise NotImplementedError

    def invalid(self, kind: str, reason: str, *operations: Operation, lines: Sequence[str] = ()) -> Verdict:
        """What is wrong, and with which operations."""
        told = tuple(lines) or tuple(f"{one.describe()}, {one.invoked_at:.3f} s" for one in operations)
        events = tuple(one.completed for one in operations if one.completed is not None)
        return Verdict(self.name, Status.INVALID, reason, Evidence(kind, told, tuple(one.id for one in operations), events))


@dataclass
class _Monitor:
    rule: _Rule
    past: _Past = field(default_factory=_Past)
    seen: int = 0

    def feed(self, event: Event) -> Verdict | None:
        operation = self.past.feed(event)
        for look in looks(operation) if operation is not None else ():
            assert operation is not None
            self.seen += 1
            verdict = None if self.past.hopeless else self.rule.judge(operation, look, self.past)
            if verdict is not None:
                return verdict
        return None

    def finish(self) -> Verdict:
        """Valid: no look was wrong."""
        if self.past.hopeless:
            return Verdict(self.rule.name, Status.VALID, excused(self.past.hopeless))
        return Verdict(self.rule.name, Status.VALID, f"{self.seen} searches, and {self.rule.held}" if self.seen else "nobody searched")


@dataclass(frozen=True)
class AcknowledgedIsFound(_Rule):
    """Every posting of an acknowledged transaction is found by a search that begins later.

    Formula: for an add or replacement that ended before a look began, the look has all its postings, unless somebody asked to remove or
    replace the document and that may have come later, the transaction was reported lost, or it was not synced and a crash may have taken it
    back.  Evidence: `lost`.  Cost: a look-up per text and look.
    """

    name: str = "AcknowledgedIsFound"
    held: ClassVar[str] = "none lacks an acknowledged posting that had to be there"

    def judge(self, operation: Operation, look: Look, past: _Past) -> Verdict | None:
        """Look for each text."""
        there = texts(look)
        for text, write in past.writes.items():
            if not write.ok or write.completed is None or write.completed > operation.invoked or past.unsynced.may_be_gone(write):
                continue
            missing = [(text.document, start) for start in starts(text.version, past.counts[text]) if start not in there.get(text, ())]
            if missing and not past.may_be_cleared(text, write) and not past.excused(cast("int", write.result)):
                return self.invalid("lost", f"postings {listed(missing)} were acknowledged, and are not found", write, operation)
        return None


@dataclass(frozen=True)
class RemovedStaysAway(_Rule):
    """What was removed or replaced is not found again, neither from an old shard nor from the log.

    Formula: for a removal or replacement that was acknowledged before a look began, the look has no posting of this document whose add or
    replacement had ended before that one began, unless something was reported lost.  Evidence: `returned`.  Cost: a look-up per text that
    is found.
    """

    name: str = "RemovedStaysAway"
    held: ClassVar[str] = "none finds a removed or replaced text that had to stay away"

    def judge(self, operation: Operation, look: Look, past: _Past) -> Verdict | None:
        """Look for what has cleared each document that is found."""
        for text in texts(look):
            write = past.writes.get(text)
            if write is None or not write.ok or past.lost:
                continue
            for clearing in past.clearings.get(text.document, {}).values():
                if clearing is None or not clearing.ok or cast("int", clearing.completed) >= operation.invoked:
                    continue
                if cast("int", write.completed) <= clearing.invoked:
                    done = "removed" if clearing.function == "remove" else "replaced"
                    return self.invalid("returned", f"{text} was {done}, and is found again", clearing, operation)
        return None


@dataclass(frozen=True)
class WholeTransactions(_Rule):
    """A transaction is there whole, or not at all.

    Formula: a look that has one posting of a text has all that its transaction gave it, and never those of two replacements of one
    document, unless something was reported lost.  Evidence: `half`, `both`.  Cost: linear in what is found.
    """

    name: str = "WholeTransactions"
    held: ClassVar[str] = "none finds only a part of a transaction that had to be whole"

    def judge(self, operation: Operation, look: Look, past: _Past) -> Verdict | None:
        """Count the postings of each text."""
        replaced: dict[int, Text] = {}
        for text, there in texts(look).items():
            count = past.counts.get(text, 0)
            if len(there) != count and not past.given_up:
                reason = f"{text} has {count} postings in one transaction, and {len(there)} are found"
                if text not in past.counts:
                    reason = f"nobody has added {text}, and {len(there)} postings of it are found"
                return self.invalid("half", reason, *_writes(past, text), operation)
            other = replaced.setdefault(text.document, text) if text.version else text
            if other != text and not past.lost:
                reason = f"{other} and version {text.version} are found at once, and each replaces all others"
                return self.invalid("both", reason, *_writes(past, other, text), operation)
        return None


def _writes(past: _Past, *wanted: Text) -> list[Operation]:
    """The operations that wrote these texts, as far as they have ended."""
    return [past.writes[text] for text in wanted if text in past.writes]


@dataclass(frozen=True)
class RefusedStaysAway(_Rule):
    """What a client was told is refused is not there, then or later.

    Formula: no look has a posting of an add or replacement that had failed before it began.  Evidence: `refused-found`.  Cost: a look-up
    per text that is found.
    """

    name: str = "RefusedStaysAway"
    held: ClassVar[str] = "none finds what had been refused"

    def judge(self, operation: Operation, look: Look, past: _Past) -> Verdict | None:
        """Look for writes that have failed."""
        for text in texts(look):
            write = past.writes.get(text)
            if write is not None and write.outcome is Outcome.FAIL and write.completed is not None and write.completed < operation.invoked:
                return self.invalid("refused-found", f"{text} was refused, and is found", write, operation)
        return None


@dataclass(frozen=True)
class ExactIsBruteForce(_Rule):
    """A search gives the scores that comparing all vectors gives, the best first.

    Formula: the scores of a look are the cosines of its postings' vectors with the one that was asked for, and do not rise.  Evidence:
    `wrong-score`, `wrong-order`.  Cost: one product per posting.
    """

    name: str = "ExactIsBruteForce"
    held: ClassVar[str] = "all scores are those of brute force, the best first"

    def judge(self, operation: Operation, look: Look, past: _Past) -> Verdict | None:  # noqa: ARG002  # it needs no past
        """Compare the scores with those of brute force."""
        probe = vector_of(look.probe, 0)
        scores = [sumprod(vector_of(*posting), probe) for posting in look.postings]
        for posting, score, told in zip(look.postings, scores, look.scores, strict=True):
            if abs(score - told) > TOLERANCE:
                reason = f"the search for vector {look.probe} found posting {posting} with score {told:.4f}, and it has {score:.4f}"
                return self.invalid("wrong-score", reason, operation)
        for (farther, less), (nearer, more) in pairwise(zip(look.postings, scores, strict=True)):
            if more > less + TOLERANCE:
                behind = f"posting {nearer}, with score {more:.4f}, behind posting {farther}, with {less:.4f}"
                return self.invalid("wrong-order", f"the search for vector {look.probe} shows {behind}", operation)
        return None


def sumprod(left: Sequence[float], right: Sequence[float]) -> float:
    """The product of two vectors."""
    return sum(one * other for one, other in zip(left, right, strict=True))


@dataclass(frozen=True)
class GapsAreReported:
    """Transactions are numbered without gaps, and none is missing without a report.

    Formula: no number is given to two transactions; and when the index is opened again its last transaction is not older than any that
    was acknowledged, unless that was reported lost or was not synced.  Evidence: `number-twice`, `gap`.  Cost: a look-up per transaction.
    """

    name: str = "GapsAreReported"

    def start(self) -> Monitor:
        """A fresh monitor."""
        return _Numbers(self.name)


class _Numbers:
    def __init__(self, name: str) -> None:
        self._name = name
        self._past = _Past()
        self._given: dict[int, Operation] = {}

    def feed(self, event: Event) -> Verdict | None:
        operation = self._past.feed(event)
        if operation is not None and operation.ok and written(operation) is not None:
            number = cast("int", operation.result)
            first = self._given.get(number, operation)
            if first is operation or self._past.unsynced.may_be_gone(first):
                self._given[number] = operation
            elif not self._past.unsynced.may_be_gone(operation) and not self._past.excused(number):
                lines = (first.describe(), operation.describe())
                evidence = Evidence("number-twice", lines, (first.id, operation.id), (event.index,))
                return Verdict(self._name, Status.INVALID, f"two transactions were given the number {number}", evidence)
        if isinstance(event, Observe) and "transactions" in event.values:
            last = cast("int", event.values["transactions"])
            later = (number for number, write in self._given.items() if number > last and not self._past.unsynced.may_be_gone(write))
            missing = [number for number in later if not self._past.excused(number)]
            if missing:
                reason = f"{event.host} came back with transaction {last} as the last, and {max(missing)} was acknowledged"
                write = self._given[max(missing)]
                evidence = Evidence("gap", (write.describe(),), (write.id,), (event.index,), (event.host,))
                return Verdict(self._name, Status.INVALID, reason, evidence)
        return None

    def finish(self) -> Verdict:
        """Valid: nothing is missing."""
        if self._past.hopeless:
            return Verdict(self._name, Status.VALID, excused(self._past.hopeless))
        return Verdict(self._name, Status.VALID, f"{len(self._given)} transactions were acknowledged, and none is missing without a report")


@dataclass(frozen=True)
class VerifyIsRight:
    """Verifying an index finds something wrong if acknowledged transactions are missing, and nothing after a mere crash.

    Formula: a host that observes `verified` without `findings` has every durable transaction that was not reported lost.  It observes
    `findings` only after a fault that damages files.  Evidence: `false-success`, `false-alarm`.  Cost: a look-up per transaction and start.
    """

    name: str = "VerifyIsRight"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _Verifications(self.name)


class _Verifications:
    def __init__(self, name: str) -> None:
        self._name = name
        self._past = _Past()
        self._count = 0

    def feed(self, event: Event) -> Verdict | None:
        past = self._past
        past.feed(event)
        if not isinstance(event, Observe) or "verified" not in event.values or past.hopeless:
            return None
        self._count += 1
        last, findings = cast("int", event.values["verified"]), cast("tuple[str, ...]", event.values["findings"])
        if findings and not past.damaged:
            evidence = Evidence("false-alarm", findings, (), (event.index,), (event.host,))
            return Verdict(self._name, Status.INVALID, f"no file was damaged, and verifying reports: {findings[0]}", evidence)
        for write in () if findings else past.writes.values():
            number = cast("int", write.result)
            if write.ok and number > last and past.unsynced.is_durable(write) and not past.excused(number):
                reason = f"verifying finds nothing wrong with an index that ends at transaction {last}, and {number} was acknowledged"
                evidence = Evidence("false-success", (write.describe(),), (write.id,), (event.index,), (event.host,))
                return Verdict(self._name, Status.INVALID, reason, evidence)
        return None

    def finish(self) -> Verdict:
        if self._past.hopeless:
            return Verdict(self._name, Status.VALID, excused(self._past.hopeless))
        return Verdict(self._name, Status.VALID, f"{self._count} verifications, and none missed a loss or raised a false alarm")


@dataclass(frozen=True)
class FilesIntact:
    """A recovery gives nothing up, and finds nothing inconsistent, unless a disk was made to damage its files.

    Formula: a host observes `lost` or `wrong` with something in it only after a fault that damages what is durable; a power loss is none.
    `files`, if it is observed with them, names the file of each loss and what is wrong with it.  Evidence: `given-up`, `inconsistent`.
    Cost: a look-up per event.
    """

    name: str = "FilesIntact"

    def start(self) -> Monitor:
        """A fresh monitor."""
        return _Intact(self.name)


class _Intact:
    def __init__(self, name: str) -> None:
        self._name = name
        self._damaged = ""
        self._wrong: Verdict | None = None

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "strike" and event.detail.get("fault") in DAMAGING | HOPELESS:
            self._damaged = self._damaged or str(event.detail["fault"])
        if isinstance(event, Observe) and not self._damaged:
            if event.values.get("lost"):
                losses = _losses(event)
                lines = [f"{event.time:.3f} s   {event.host} gives up {part}{why and f': {why}'}" for part, why in losses]
                lines += [str(event.values["refused"])] if "refused" in event.values else []
                evidence = Evidence("given-up", (*lines,), (), (event.index,), (event.host,))
                reason = f"{event.host} has given up {losses[0][0]}, though no disk was made to damage its files"
                return Verdict(self._name, Status.INVALID, reason, evidence)
            wrong = cast("tuple[str, ...]", event.values.get("wrong", ()))
            if wrong and self._wrong is None:  # what clients see of it says more, so it goes first
                evidence = Evidence("inconsistent", wrong, (), (event.index,), (event.host,))
                self._wrong = Verdict(self._name, Status.INVALID, f"{event.host} finds its index inconsistent: {wrong[0]}", evidence)
        return None

    def finish(self) -> Verdict:
        """Valid: all files could be used."""
        if self._wrong is not None:
            return self._wrong
        return Verdict(self._name, Status.VALID, excused(self._damaged) if self._damaged else "nothing was given up, or found inconsistent")


def _losses(event: Observe) -> list[tuple[str, str]]:
    """What a host gave up, in words, with its file and what is wrong with that as far as it has told them."""
    rows = cast("tuple[tuple[int, int, int], ...]", event.values["lost"])
    files = cast("tuple[tuple[str, str], ...]", event.values.get("files", (("", ""),) * len(rows)))
    return [(_given_up(*row) + (file and f" in {file}"), why) for row, (file, why) in zip(rows, files, strict=True)]


def _given_up(first: int, last: int, postings: int) -> str:
    """A row of `lost` in words."""
    if postings:
        return f"{postings} posting{'' if postings == 1 else 's'}"
    if first == last:
        return f"transaction {first}"
    return f"transactions {first} to {last}" if last else f"transaction {first} and all that followed it"
