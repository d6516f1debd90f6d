"""The properties that Shardex guarantees despite crashes.

- `AcknowledgedIsFound`: every acknowledged posting is found.
- `NoDuplicates(found)`: no posting is found twice.
- `RemovedStaysAway`: removed or replaced postings do not return.
- `WholeTransactions`: transactions are atomic.
- `RefusedStaysAway`: a rejected transaction has no effect.
- `GapsAreReported`: every lost transaction is reported.
- `FilesIntact`: recovery drops nothing unless a fault damaged files.
- `VerifyIsRight`: verification reports every loss, and raises no false alarm.
- `ExactIsBruteForce`: a search ranks postings as brute force does.

A crash may undo an unsynced add, until a later request syncs the log.

A document is added once, as version 0.  It may then be replaced by versions with unique numbers.  A `Text` is one version of a document,
and the start of a posting encodes its version.  A `Look` is the result of a search for all postings.  `scenario.py` defines the operations'
arguments and results.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import blake2b
from itertools import pairwise
from math import hypot
from typing import Any, ClassVar, NamedTuple, cast

from ...properties.history import Event, Incident, Invoke, Observe, Operation, Outcome, Value
from ...properties.invariants.selectors import Pairing, exemption_reason, format_items
from ...properties.judged import Judged
from ...properties.verdict import Evidence, Monitor, Status, Verdict, flatten_items, type_line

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
    "make_posting_vector",
    "starts",
]

VECTOR_SIZE = 4
TOLERANCE = 1e-4
"""The allowed difference between scores.  The index computes in 32 bits, and the scenario rounds scores to five digits."""

DAMAGING = frozenset({"bit-rot", "truncated-file", "missing-file"})
"""Fault kinds that damage durable data.  The resulting losses must be reported."""

HOPELESS = frozenset({"misdirected-write", "lost-fsync", "disk-swap", "disk-loss", "disk-rollback", "twin"})
"""Fault kinds after which a single host can neither keep its guarantees nor detect its losses."""


def make_posting_vector(document: int, start: int) -> tuple[float, ...]:
    """Return the unit vector of a posting, derived from a hash of its document and start."""
    numbers = [byte - 127.5 for byte in blake2b(f"{document}/{start}".encode(), digest_size=VECTOR_SIZE).digest()]
    length = hypot(*numbers)
    return tuple(number / length for number in numbers)


class Look(NamedTuple):
    """The result of a search for all postings: the query's number, the postings as (document, start), and their scores."""

    probe: int
    postings: tuple[tuple[int, int], ...]
    scores: tuple[float, ...]


def get_search_results(operation: Operation) -> list[Look]:
    """Return the search results of a successful search or audit, and an empty list for any other operation."""
    if not operation.ok or operation.function not in ("search", "audit"):
        return []
    result = cast("tuple[Any, ...]", operation.result)
    return [Look(*result)] if operation.function == "search" else [Look(*look) for look in result[1]]


def found(operation: Operation) -> Iterator[Value] | None:
    """Iterate over (probe, document, start) for each posting that an operation found.  Return None if it has no search result."""
    seen = get_search_results(operation)
    return ((look.probe, *posting) for look in seen for posting in look.postings) if seen else None


VERSION_SIZE = 4
"""The number of start positions that are reserved for each version of a document."""


class Text(NamedTuple):
    """One version of a document."""

    document: int
    version: int

    def __str__(self) -> str:
        return f"version {self.version} of document {self.document}" if self.version else f"document {self.document}"


def starts(version: int, count: int) -> range:
    """Return the start positions of the `count` postings of a version."""
    return range(VERSION_SIZE * version, VERSION_SIZE * version + count)


def written(operation: Operation | Invoke) -> tuple[Text, int] | None:
    """Return the document version that an add or replace writes, with its number of postings.  Return None for other operations."""
    match operation.function, operation.argument:
        case "add" | "add_unsynced", (int(document), int(count)):
            return Text(document, 0), count
        case "replace", (int(document), int(version), int(count)):
            return Text(document, version), count
    return None


def get_cleared_document(operation: Operation | Invoke) -> int | None:
    """Return the document whose existing postings a remove or replace deletes.  Return None for other operations."""
    match operation.function, operation.argument:
        case "remove", int(document):
            return document
        case "replace", (int(document), *_):
            return document
    return None


def texts(look: Look) -> dict[Text, set[int]]:
    """Group the start positions in a search result by document version."""
    there: dict[Text, set[int]] = {}
    for document, start in look.postings:
        there.setdefault(Text(document, start // VERSION_SIZE), set()).add(start)
    return there


SYNCING = frozenset({"add", "replace", "remove", "flush", "sync"})
"""Operations that make all earlier transactions durable."""


class _UnsyncedTransactions:
    """Tracks the acknowledged transactions that a crash may have undone because they were not synced."""

    def __init__(self) -> None:
        self._waiting: list[Operation] = []
        self._taken: set[int] = set()
        self._opened = -1
        """The index of the event at which the host last opened its index."""

    def record_reopening(self, event: Event, last: int) -> None:
        """Record that the index was reopened with transaction `last` as its latest.  All surviving transactions are now durable."""
        self._taken.update(write.id for write in self._waiting if cast("int", write.result) > last)
        self._waiting.clear()
        self._opened = event.index

    def record_success(self, operation: Operation) -> None:
        """Record a successful operation.  If the index was reopened during the operation, their order is unknown."""
        undisturbed = operation.invoked > self._opened
        if operation.function == "add_unsynced":
            if undisturbed:
                self._waiting.append(operation)
            else:
                self._taken.add(operation.id)
        elif operation.function in SYNCING and undisturbed:
            self._waiting = [write for write in self._waiting if cast("int", write.completed) > operation.invoked]

    def may_be_undone(self, write: Operation) -> bool:
        """Return whether a crash may have undone `write`."""
        return write.id in self._taken

    def is_durable(self, write: Operation) -> bool:
        """Return whether `write` is safe from any crash."""
        return write.id not in self._taken and all(other.id != write.id for other in self._waiting)


class _OperationHistory:
    """The operations so far, and the transactions that were reported lost."""

    def __init__(self) -> None:
        self.unsynced = _UnsyncedTransactions()
        self.writes: dict[Text, Operation] = {}
        self.clearings: dict[int, dict[int, Operation | None]] = {}
        """The removes and replaces of each document, by operation id.  The value is None while the operation may still take effect."""
        self.counts: dict[Text, int] = {}
        self.hopeless = ""
        """The kind of the first `HOPELESS` fault, after which nothing is checked, or an empty string."""
        self.damaged = False
        """Whether a fault has damaged a file."""
        self.given_up = False
        """Whether a recovery dropped postings whose documents are unknown."""
        self.lost: list[tuple[int, int]] = []
        self._pairing = Pairing()

    def feed(self, event: Event) -> Operation | None:
        """Record an event, and return the operation that it ends, if any."""
        if isinstance(event, Incident) and event.kind == "strike":
            if event.detail.get("fault") in HOPELESS:
                self.hopeless = self.hopeless or str(event.detail["fault"])
            self.damaged = self.damaged or event.detail.get("fault") in DAMAGING
            if event.detail.get("fault") == "bit-rot":
                # A flipped bit in the log's last record looks like a torn write, so that transaction may be lost without a report.
                durable = (write for write in self.writes.values() if write.ok and self.unsynced.is_durable(write))
                last = max([cast("int", write.result) for write in durable], default=0)
                self.lost.append((last, 2**63))
        if isinstance(event, Observe):
            if self.damaged and event.values.get("unchecked"):  # the index reported that it cannot check the end of its log
                self.lost.append((1, 2**63))
            for first, last, postings in cast("tuple[tuple[int, int, int], ...]", event.values.get("lost", ())):
                self.lost.append((first, last or 2**63))
                self.given_up = self.given_up or bool(postings)
            if "transactions" in event.values:
                self.unsynced.record_reopening(event, cast("int", event.values["transactions"]))
        if isinstance(event, Invoke):
            document, text = get_cleared_document(event), written(event)
            if document is not None:
                self.clearings.setdefault(document, {})[event.operation] = None
            if text is not None:
                self.counts[text[0]] = text[1]
        operation = self._pairing.feed(event)
        if operation is not None:
            document, text = get_cleared_document(operation), written(operation)
            if document is not None and operation.completed is not None:
                self.clearings[document][operation.id] = operation
            if text is not None:
                self.writes[text[0]] = operation
            if operation.ok:
                self.unsynced.record_success(operation)
        return operation

    def may_be_removed(self, text: Text, write: Operation) -> bool:
        """Return whether another remove or replace of the document may have taken effect after `write`."""
        others = (clearing for number, clearing in self.clearings.get(text.document, {}).items() if number != write.id)
        return any(other is None or cast("int", other.completed) > write.invoked for other in others)

    def may_be_missing(self, number: int) -> bool:
        """Return whether transaction `number` may be missing, because of a reported loss or an undetectable one."""
        return bool(self.hopeless) or self.given_up or any(first <= number <= last for first, last in self.lost)


@dataclass(frozen=True)
class _SearchProperty:
    """The base class of properties that check each search result against the preceding events.

    Subclasses implement `judge`, and set `held` to the message of the valid verdict.
    """

    name: str = ""
    held: ClassVar[str] = ""

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _SearchMonitor(self)

    def judge(self, operation: Operation, look: Look, past: _OperationHistory) -> Verdict | None:
        """Return an invalid verdict if the search result violates the property, and None otherwise."""
        raise NotImplementedError

    def invalid_verdict(
        self, kind: str, reason: str, *operations: Operation, lines: Sequence[str] = (), items: Sequence[object] = ()
    ) -> Verdict:
        """Build an invalid verdict with `operations` as its evidence."""
        told = tuple(lines) or tuple(type_line(f"{one.describe()}, {one.invoked_at:.3f} s", "text", one.id) for one in operations)
        events = tuple(one.completed for one in operations if one.completed is not None)
        return Verdict(
            self.name, Status.INVALID, reason, Evidence(kind, told, tuple(one.id for one in operations), events, items=flatten_items(items))
        )


@dataclass
class _SearchMonitor:
    rule: _SearchProperty
    past: _OperationHistory = field(default_factory=_OperationHistory)
    seen: int = 0

    def feed(self, event: Event) -> Verdict | None:
        operation = self.past.feed(event)
        for look in get_search_results(operation) if operation is not None else ():
            assert operation is not None
            if self.past.hopeless:
                return None
            self.seen += 1
            verdict = self.rule.judge(operation, look, self.past)
            if verdict is not None:
                return verdict
        return None

    def finish(self) -> Verdict:
        """Return a valid verdict, because no search violated the property."""
        if self.past.hopeless:
            return Verdict(self.rule.name, Status.VALID, exemption_reason(self.past.hopeless))
        return Verdict(self.rule.name, Status.VALID, f"{self.seen} searches, and {self.rule.held}" if self.seen else "no search succeeded")

    def count_judged(self) -> Judged:
        """Count the search results that were checked."""
        return Judged(self.seen, "search result")


@dataclass(frozen=True)
class AcknowledgedIsFound(_SearchProperty):
    """Every posting of an acknowledged transaction is found by a search that begins later.

    Formula: a search returns all postings of each add or replace that ended before it began.  There are three exceptions: a remove or
    replace of the document may have come later, the transaction was reported lost, or it was unsynced and a crash may have undone it.
    Evidence: `lost`.  Cost: a look-up per document version and search.
    """

    name: str = "AcknowledgedIsFound"
    held: ClassVar[str] = "none missed an acknowledged posting that had to be there"

    def judge(self, operation: Operation, look: Look, past: _OperationHistory) -> Verdict | None:
        """Check that the result includes each acknowledged document version."""
        there = texts(look)
        for text, write in past.writes.items():
            if not write.ok or write.completed is None or write.completed > operation.invoked or past.unsynced.may_be_undone(write):
                continue
            missing = [(text.document, start) for start in starts(text.version, past.counts[text]) if start not in there.get(text, ())]
            if missing and not past.may_be_removed(text, write) and not past.may_be_missing(cast("int", write.result)):
                return self.invalid_verdict(
                    "lost",
                    f"postings {format_items(missing)} were acknowledged, and are not found",
                    write,
                    operation,
                    items=[text.document],
                )
        return None


@dataclass(frozen=True)
class RemovedStaysAway(_SearchProperty):
    """Removed or replaced postings never return, either from an old shard or from the log.

    Formula: after an acknowledged remove or replace of a document, a search returns no posting whose write ended before that remove or
    replace began.  A reported loss lifts this requirement.  Evidence: `returned`.  Cost: a look-up per document version found.
    """

    name: str = "RemovedStaysAway"
    held: ClassVar[str] = "none returned a posting that had to stay removed or replaced"

    def judge(self, operation: Operation, look: Look, past: _OperationHistory) -> Verdict | None:
        """Check that no document version in the result was removed or replaced earlier."""
        for text in texts(look):
            write = past.writes.get(text)
            if write is None or not write.ok or past.lost:
                continue
            for clearing in past.clearings.get(text.document, {}).values():
                if clearing is None or not clearing.ok or cast("int", clearing.completed) >= operation.invoked:
                    continue
                if cast("int", write.completed) <= clearing.invoked:
                    done = "removed" if clearing.function == "remove" else "replaced"
                    return self.invalid_verdict(
                        "returned", f"{text} was {done}, and is found again", clearing, operation, items=[text.document]
                    )
        return None


@dataclass(frozen=True)
class WholeTransactions(_SearchProperty):
    """Transactions are atomic: a search finds all postings of a transaction, or none.

    Formula: a search that returns one posting of a document version returns all of them, and never returns two replacements of one
    document.  A reported loss lifts this requirement.  Evidence: `half`, `both`.  Cost: linear in the size of the results.
    """

    name: str = "WholeTransactions"
    held: ClassVar[str] = "none returned only part of a transaction that had to be whole"

    def judge(self, operation: Operation, look: Look, past: _OperationHistory) -> Verdict | None:
        """Check the number of postings of each document version in the result."""
        replaced: dict[int, Text] = {}
        for text, there in texts(look).items():
            count = past.counts.get(text, 0)
            if len(there) != count and not past.given_up:
                reason = f"{text} has {count} postings in one transaction, and {len(there)} are found"
                if text not in past.counts:
                    reason = f"no client added {text}, and {len(there)} postings of it are found"
                return self.invalid_verdict("half", reason, *_find_writes(past, text), operation, items=[text.document])
            other = replaced.setdefault(text.document, text) if text.version else text
            if other != text and not past.lost:
                reason = f"{other} and version {text.version} are found at once, and each replaces all others"
                return self.invalid_verdict("both", reason, *_find_writes(past, other, text), operation, items=[text.document])
        return None


def _find_writes(past: _OperationHistory, *wanted: Text) -> list[Operation]:
    """Return the finished operations that wrote these document versions."""
    return [past.writes[text] for text in wanted if text in past.writes]


@dataclass(frozen=True)
class RefusedStaysAway(_SearchProperty):
    """A transaction that was reported as failed never becomes visible.

    Formula: no search returns a posting of an add or replace that failed before the search began.  Evidence: `refused-found`.  Cost: a
    look-up per document version found.
    """

    name: str = "RefusedStaysAway"
    held: ClassVar[str] = "none returned a posting of a refused write"

    def judge(self, operation: Operation, look: Look, past: _OperationHistory) -> Verdict | None:
        """Check that the result has no posting of a failed write."""
        for text in texts(look):
            write = past.writes.get(text)
            if write is not None and write.outcome is Outcome.FAIL and write.completed is not None and write.completed < operation.invoked:
                return self.invalid_verdict("refused-found", f"{text} was refused, and is found", write, operation, items=[text.document])
        return None


@dataclass(frozen=True)
class ExactIsBruteForce(_SearchProperty):
    """A search returns the same scores as a brute-force comparison, best first.

    Formula: each score is the cosine between the posting's vector and the query, and the scores do not increase.  Evidence: `wrong-score`,
    `wrong-order`.  Cost: one dot product per posting.
    """

    name: str = "ExactIsBruteForce"
    held: ClassVar[str] = "all scores match brute force, best first"

    def judge(self, operation: Operation, look: Look, past: _OperationHistory) -> Verdict | None:  # noqa: ARG002  # earlier events are irrelevant here
        """Check the scores and their order against brute force."""
        probe = make_posting_vector(look.probe, 0)
        scores = [sumprod(make_posting_vector(*posting), probe) for posting in look.postings]
        for posting, score, told in zip(look.postings, scores, look.scores, strict=True):
            if abs(score - told) > TOLERANCE:
                reason = f"the search for vector {look.probe} found posting {posting} with score {told:.4f}, and it has {score:.4f}"
                return self.invalid_verdict("wrong-score", reason, operation)
        for (farther, less), (nearer, more) in pairwise(zip(look.postings, scores, strict=True)):
            if more > less + TOLERANCE:
                behind = f"posting {nearer}, with score {more:.4f}, behind posting {farther}, with {less:.4f}"
                return self.invalid_verdict("wrong-order", f"the search for vector {look.probe} shows {behind}", operation)
        return None


def sumprod(left: Sequence[float], right: Sequence[float]) -> float:
    """Return the dot product of two vectors."""
    return sum(one * other for one, other in zip(left, right, strict=True))


@dataclass(frozen=True)
class GapsAreReported:
    """Transaction numbers are unique, and no acknowledged transaction is lost without a report.

    Formula: no two transactions get the same number.  A reopened index ends no earlier than any acknowledged transaction, unless that one
    was unsynced or was reported lost.  Evidence: `number-twice`, `gap`.  Cost: a look-up per transaction.
    """

    name: str = "GapsAreReported"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _GapsMonitor(self.name)


class _GapsMonitor:
    def __init__(self, name: str) -> None:
        self._name = name
        self._past = _OperationHistory()
        self._given: dict[int, Operation] = {}
        self._count = 0

    def feed(self, event: Event) -> Verdict | None:
        operation = self._past.feed(event)
        if operation is not None and operation.ok and written(operation) is not None:
            number = cast("int", operation.result)
            self._count += not self._past.hopeless
            first = self._given.get(number, operation)
            if first is operation or self._past.unsynced.may_be_undone(first):
                self._given[number] = operation
            elif not self._past.unsynced.may_be_undone(operation) and not self._past.may_be_missing(number):
                lines = tuple(type_line(one.describe(), "text", one.id) for one in (first, operation))
                evidence = Evidence("number-twice", lines, (first.id, operation.id), (event.index,))
                return Verdict(self._name, Status.INVALID, f"two transactions were given the number {number}", evidence)
        if isinstance(event, Observe) and "transactions" in event.values:
            last = cast("int", event.values["transactions"])
            later = (number for number, write in self._given.items() if number > last and not self._past.unsynced.may_be_undone(write))
            missing = [number for number in later if not self._past.may_be_missing(number)]
            if missing:
                reason = f"{event.host} came back with transaction {last} as the last, and {max(missing)} was acknowledged"
                write = self._given[max(missing)]
                evidence = Evidence("gap", (type_line(write.describe(), "text", write.id),), (write.id,), (event.index,), (event.host,))
                return Verdict(self._name, Status.INVALID, reason, evidence)
        return None

    def finish(self) -> Verdict:
        """Return a valid verdict, because no unreported loss was found."""
        if self._past.hopeless:
            return Verdict(self._name, Status.VALID, exemption_reason(self._past.hopeless))
        return Verdict(self._name, Status.VALID, f"{len(self._given)} transactions were acknowledged, and none is missing without a report")

    def count_judged(self) -> Judged:
        """Count the acknowledged transactions whose numbers were checked."""
        return Judged(self._count, "transaction")


@dataclass(frozen=True)
class VerifyIsRight:
    """Verification reports a problem if acknowledged transactions are missing, and reports none after a mere crash.

    Formula: a host that observes `verified` without `findings` has every durable transaction that was not reported lost.  It observes
    `findings` only after a fault that damages files.  Evidence: `false-success`, `false-alarm`.  Cost: a look-up per transaction and start.
    """

    name: str = "VerifyIsRight"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _VerificationMonitor(self.name)


class _VerificationMonitor:
    def __init__(self, name: str) -> None:
        self._name = name
        self._past = _OperationHistory()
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
            if write.ok and number > last and past.unsynced.is_durable(write) and not past.may_be_missing(number):
                reason = f"verifying finds nothing wrong with an index that ends at transaction {last}, and {number} was acknowledged"
                evidence = Evidence(
                    "false-success", (type_line(write.describe(), "text", write.id),), (write.id,), (event.index,), (event.host,)
                )
                return Verdict(self._name, Status.INVALID, reason, evidence)
        return None

    def finish(self) -> Verdict:
        if self._past.hopeless:
            return Verdict(self._name, Status.VALID, exemption_reason(self._past.hopeless))
        return Verdict(self._name, Status.VALID, f"{self._count} verifications, and none missed a loss or raised a false alarm")

    def count_judged(self) -> Judged:
        return Judged(self._count, "verification")


@dataclass(frozen=True)
class FilesIntact:
    """A recovery drops no data and finds no inconsistency, unless a fault has damaged files.

    Formula: a host observes a non-empty `lost` or `wrong` only after a fault that damages durable data.  A power loss is not such a fault.
    The optional observation `files` gives the file and the reason of each loss.  Evidence: `given-up`, `inconsistent`.  Cost: a look-up per
    event.
    """

    name: str = "FilesIntact"

    def start(self) -> Monitor:
        """Return a fresh monitor."""
        return _FilesIntactMonitor(self.name)


class _FilesIntactMonitor:
    def __init__(self, name: str) -> None:
        self._name = name
        self._damaged = ""
        self._wrong: Verdict | None = None
        self._starts = 0

    def feed(self, event: Event) -> Verdict | None:
        if isinstance(event, Incident) and event.kind == "strike" and event.detail.get("fault") in DAMAGING | HOPELESS:
            self._damaged = self._damaged or str(event.detail["fault"])
        if isinstance(event, Observe) and not self._damaged:
            self._starts += "transactions" in event.values
            if event.values.get("lost"):
                losses = _describe_losses(event)
                lines = [f"{event.time:.3f} s   {event.host} gives up {part}{why and f': {why}'}" for part, why in losses]
                lines += [str(event.values["refused"])] if "refused" in event.values else []
                evidence = Evidence("given-up", (*lines,), (), (event.index,), (event.host,))
                reason = f"{event.host} has given up {losses[0][0]}, though no disk was made to damage its files"
                return Verdict(self._name, Status.INVALID, reason, evidence)
            wrong = cast("tuple[str, ...]", event.values.get("wrong", ()))
            if wrong and self._wrong is None:  # deferred to the end, because a violation that clients see is more informative
                evidence = Evidence("inconsistent", wrong, (), (event.index,), (event.host,))
                self._wrong = Verdict(self._name, Status.INVALID, f"{event.host} finds its index inconsistent: {wrong[0]}", evidence)
        return None

    def finish(self) -> Verdict:
        """Return the first inconsistency, or a valid verdict if there was none."""
        if self._wrong is not None:
            return self._wrong
        return Verdict(
            self._name, Status.VALID, exemption_reason(self._damaged) if self._damaged else "nothing was given up, or found inconsistent"
        )

    def count_judged(self) -> Judged:
        """Count the times that the index was opened before any fault damaged files."""
        return Judged(self._starts, "start")


def _describe_losses(event: Observe) -> list[tuple[str, str]]:
    """Return (description, reason) for each loss in an observation.  The reason is empty if the host gave none."""
    rows = cast("tuple[tuple[int, int, int], ...]", event.values["lost"])
    files = cast("tuple[tuple[str, str], ...]", event.values.get("files", (("", ""),) * len(rows)))
    return [(_describe_loss(*row) + (file and f" in {file}"), why) for row, (file, why) in zip(rows, files, strict=True)]


def _describe_loss(first: int, last: int, postings: int) -> str:
    """Describe one row of the observation `lost`."""
    if postings:
        return f"{postings} posting{'' if postings == 1 else 's'}"
    if first == last:
        return f"transaction {first}"
    return f"transactions {first} to {last}" if last else f"transaction {first} and all later ones"
