"""A sequential specification of a replicated log of issued documents.

Each document is issued under a request id, so that a client can retry.  The same request issued twice is one document at one log index.

Indices increase strictly in the order in which issues and revocations take effect.  They may have gaps, because the log also holds other
entries, such as a new leader's no-op.  An issue that timed out has an unknown index.  The state then holds a placeholder, which the first
observation fills in if the index fits between its neighbors.

The increasing indices relate all requests, so the history cannot be partitioned.  Successive states share their entries.  The cost of a
step therefore does not depend on the log's length, except for an audit or a filled placeholder.

Issues with unknown outcomes can be in any order, and ten of them have 3.6 million orders.  But audits and indices usually determine the
order of all observed documents, and unobserved ones can be left out.  `in_hindsight` uses this to prune the search.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ..history import Operation, Outcome, Value, render
from ..specification import Call, Refusal, Specification, SpecificationError, State, UnknownFunctionError, call_of

__all__ = ["IssuanceLedger", "LedgerEntry"]


class LedgerEntry(NamedTuple):
    """A log entry for a document or a revocation.  `index` is None until an operation observes it."""

    kind: str
    request: Value
    digest: Value
    index: int | None  # type: ignore[assignment]


class _SharedEntries:
    """An append-only list of entries that several states share."""

    __slots__ = ("hashes", "issued", "listed", "places")

    def __init__(self, entries: Iterable[LedgerEntry]) -> None:
        self.listed: list[LedgerEntry] = []
        self.places: dict[tuple[str, Value], int] = {}
        self.hashes: list[int] = [0]
        """`hashes[n]` is the hash of the first n entries."""
        self.issued: list[int] = [0]
        """`issued[n]` is the number of documents among the first n entries."""
        for entry in entries:
            self.add(entry)

    def add(self, entry: LedgerEntry) -> None:
        self.places[entry.kind, entry.request] = len(self.listed)
        self.listed.append(entry)
        self.hashes.append(hash((self.hashes[-1], entry)))
        self.issued.append(self.issued[-1] + (entry.kind == "issue"))


class _LedgerState(Sequence[LedgerEntry]):
    """A ledger state: the first `length` items of a shared entry list.  No two entries have the same kind and request."""

    __slots__ = ("_entries", "_length")

    def __init__(self, entries: _SharedEntries, length: int) -> None:
        self._entries = entries
        self._length = length

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, place):  # type: ignore[no-untyped-def]  # takes an index or a slice
        return self._entries.listed[: self._length][place] if isinstance(place, slice) else self._entries.listed[range(self._length)[place]]

    def __iter__(self) -> Iterator[LedgerEntry]:
        return iter(self._entries.listed[: self._length])

    def __hash__(self) -> int:
        return self._entries.hashes[self._length]

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, _LedgerState) or self._length != other._length:
            return False
        return self._entries is other._entries or (hash(self) == hash(other) and list(self) == list(other))

    def __repr__(self) -> str:
        return render(tuple(self))

    @property
    def document_count(self) -> int:
        """The number of documents in the log."""
        return self._entries.issued[self._length]

    def find(self, kind: str, request: Value) -> int | None:
        """Return the position of the entry with this kind and request, or None."""
        place = self._entries.places.get((kind, request))
        return place if place is not None and place < self._length else None

    def with_entry(self, entry: LedgerEntry) -> _LedgerState:
        """Return a new log with `entry` appended."""
        entries = self._entries if len(self._entries.listed) == self._length else _SharedEntries(self)
        entries.add(entry)
        return _LedgerState(entries, self._length + 1)

    def with_index(self, place: int, index: int) -> _LedgerState:
        """Return a copy of the log in which the entry at `place` has this log index."""
        listed = list(self)
        listed[place] = listed[place]._replace(index=index)
        return _LedgerState(_SharedEntries(listed), self._length)


@dataclass(frozen=True)
class IssuanceLedger(Specification):
    """A log of issued documents: `issue`, `revoke`, `lookup`, `revoked` and `audit`.

    No document appears twice, log indices increase, and an issued document is never lost.

    - `issue((request, digest))` returns the document's log index.  A repeated request id gets the same index.
    - `revoke(request)` returns the revocation's log index, and `lookup(request)` the document's.  `revoked(request)` returns a bool.
      All three return None if the document has not been issued.
    - `audit()` returns all request ids in log order, including the revoked ones.
    """

    @property
    def initial(self) -> State:
        """The empty log."""
        return _LedgerState(_SharedEntries(()), 0)

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a call to the log.  The module's docstring lists the functions."""
        log = _to_ledger_state(state)
        if call.function == "issue":
            request = _request_id(call)
            assert isinstance(call.argument, tuple)
            return _append_entry(log, "issue", request, call.argument[1], call)
        if call.function == "revoke":
            if log.find("issue", call.argument) is not None:
                return _append_entry(log, "revoke", call.argument, None, call)
            if not call.known or call.result is None:
                return state
            return Refusal("there is no document {} to revoke", call.argument)
        if call.function in ("lookup", "revoked", "audit"):
            return _step_query(log, call) if call.known else state
        raise UnknownFunctionError(self.name, call.function, "issue", "revoke", "lookup", "revoked", "audit")

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """Return a ledger that accepts documents only in the observed order, or `self` if the history does not determine that order."""
        seen = _observed_order(operations)
        return self if seen is None else _HistorySpecificLedger(*seen)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return True if `other` issues a document that the audit `call` lists, or issues or revokes the request of any other `call`."""
        if other.function not in ("issue", "revoke"):
            # An observation only fills in a placeholder, which never enables another call.
            return False
        if call.function == "audit":
            return other.function == "issue" and isinstance(call.result, tuple) and _request_id(other) in call.result
        return _request_id(other) == _request_id(call)

    def pure(self, call: Call) -> bool:
        """Return True for `lookup`, `revoked` and `audit`.  Their only effect is to fill in a log index that was still unknown."""
        return call.function in ("lookup", "revoked", "audit")


@dataclass(frozen=True)
class _HistorySpecificLedger(IssuanceLedger):
    """A ledger specialized to one history.  `order` lists the observed documents in log order, and `index` holds their known indices."""

    order: tuple[Value, ...] = ()
    index: Mapping[Value, int] = field(default_factory=dict)
    pure = IssuanceLedger.pure

    def step(self, state: State, call: Call) -> State | Refusal:
        """Step like the ledger, but accept new documents only in `order`, and ignore the issues of unobserved documents."""
        log = _to_ledger_state(state)
        if call.function != "issue" or not isinstance(call.argument, tuple) or len(call.argument) != 2:
            return super().step(state, call)
        request = call.argument[0]
        if log.find("issue", request) is None:
            if request not in self.order:
                return super().step(state, call) if call.known else state  # a known one has returned None, which the ledger refuses
            following = self.order[log.document_count]
            if following != request:
                return Refusal("{} comes before {} in the log", following, request)
            if request in self.index:
                state = _append_entry(log, "issue", *call.argument, call._replace(result=self.index[request], outcome=Outcome.OK))
                if isinstance(state, Refusal):
                    return state
        return super().step(state, call)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Also let any issue enable any other, because a document must follow its predecessors in `order`."""
        return super().may_enable(state, call, other) or call.function == other.function == "issue"


def _observed_order(operations: Sequence[Operation]) -> tuple[tuple[Value, ...], dict[Value, int]] | None:
    """Return the observed documents in log order, and their known indices.

    Return None if the observations allow several orders.  If they contradict each other, any order will do, because no linearization
    exists.
    """
    longest: tuple[Value, ...] = ()
    index: dict[Value, int] = {}
    others: dict[Value, None] = {}
    for operation in operations:
        if operation.outcome is not Outcome.OK:
            continue
        result = operation.result
        if operation.function == "audit":
            if isinstance(result, tuple) and len(result) > len(longest):
                longest = result
        elif result is not None:
            request = _request_id(call_of(operation))
            others[request] = None
            if operation.function in ("issue", "lookup") and isinstance(result, int):
                index.setdefault(request, result)
    later = [request for request in others if request not in longest]
    if not all(request in index for request in later):
        return None
    return (*longest, *sorted(later, key=index.__getitem__)), index


def _request_id(call: Call) -> Value:
    """Return the request id of a call.

    Raises:
        SpecificationError: the argument of an issue has the wrong shape.
    """
    if call.function != "issue":
        return call.argument
    if not isinstance(call.argument, tuple) or len(call.argument) != 2:
        raise SpecificationError(f"IssuanceLedger: issue takes (request id, digest), not {render(call.argument)}")
    return call.argument[0]


def _to_ledger_state(state: State) -> _LedgerState:
    """Convert a state, which may be a plain tuple of entries, to a `_LedgerState`."""
    if isinstance(state, _LedgerState):
        return state
    assert isinstance(state, tuple)
    return _LedgerState(_SharedEntries(state), len(state))


def _step_query(log: _LedgerState, call: Call) -> State | Refusal:
    if call.function == "audit":
        documents = tuple([entry.request for entry in log if entry.kind == "issue"])
        return log if documents == call.result else Refusal("the log holds {}, not {}", documents, call.result)
    position = log.find("issue", call.argument)
    if position is None:
        return log if call.result is None else Refusal("document {} has not been issued", call.argument)
    if call.function == "lookup":
        return _confirm_index(log, position, call.result)
    revoked = log.find("revoke", call.argument) is not None
    if call.result is revoked:
        return log
    return Refusal("document {} is revoked" if revoked else "document {} is not revoked", call.argument)


def _append_entry(log: _LedgerState, kind: str, request: Value, digest: Value, call: Call) -> State | Refusal:
    """Append an entry to the log.  If the entry is already there, check the call against it."""
    position = log.find(kind, request)
    if position is None:
        if not call.known:
            return log.with_entry(LedgerEntry(kind, request, digest, None))
        refusal = _check_index_fits(log, len(log), request, call.result)
        # `_check_index_fits` checked the type
        return refusal or log.with_entry(LedgerEntry(kind, request, digest, call.result))
    if log[position].digest != digest:
        if not call.known:
            return log
        return Refusal("request {} belongs to another document, {}", request, log[position].digest)
    return _confirm_index(log, position, call.result) if call.known else log


def _confirm_index(log: _LedgerState, position: int, index: Value) -> State | Refusal:
    """Check that the entry at `position` has this index, and fill the index in if it was unknown."""
    entry = log[position]
    if entry.index is not None:
        return log if entry.index == index else Refusal("{} is at index {}, not {}", entry.request, entry.index, index)
    return _check_index_fits(log, position, entry.request, index) or log.with_index(position, index)  # type: ignore[arg-type]  # as above


def _check_index_fits(log: _LedgerState, position: int, request: Value, index: Value) -> Refusal | None:
    """Return a refusal if `index` does not fit between the known indices around `position`, and None otherwise."""
    if not isinstance(index, int) or isinstance(index, bool):
        return Refusal("{} is in the log, so it has an index", request)
    below = next((place for place in range(position - 1, -1, -1) if log[place].index is not None), None)
    above = next((place for place in range(position + 1, len(log)) if log[place].index is not None), None)
    # Leave room for the entries in between, whose indices are unknown.
    if below is not None and index < (log[below].index or 0) + position - below:
        return Refusal("index {} of {} is not above index {} of {}", index, request, log[below].index, log[below].request)
    if above is not None and index > (log[above].index or 0) - (above - position):
        return Refusal("index {} of {} is not below index {} of {}", index, request, log[above].index, log[above].request)
    return None
