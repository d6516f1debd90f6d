"""A replicated issuance log as a sequential specification.

Documents are issued under request ids, so that a client may retry: the same request issued twice is one document, at one place
in the log.  The functions, with argument and result:

=========  ======================  ==========================================================================
issue      (request id, digest)    the log index at which the document stands
revoke     request id              the log index of the revocation; None if there is no such document
lookup     request id              the document's log index; None if it has not been issued
revoked    request id              True or False; None if it has not been issued
audit      nothing                 all request ids in the order of the log (revoked ones stay: a log forgets nothing)
=========  ======================  ==========================================================================

Indices rise strictly in the order in which issues and revocations take effect, but may have gaps, because the log also holds
entries that are nobody's document (a new leader's no-op).  An issue that timed out may stand at an index nobody has seen; the
state then holds a placeholder, which the first observation fills in, provided that it fits between its neighbours.

The log is one object: rising indices tie all requests together, so there is no partition.  A state is a log's beginning, and states that
follow each other share their entries: a step costs the same however long the log is, except for an audit, and where an observation fills
in a placeholder.

Issuances whose outcome nobody knows could be anywhere in the log, in any order, and ten of them have millions of orders.  But each
audit shows the log's beginning, and indices rise, so **in hindsight** there is one order only of all documents that anybody has seen,
and those that nobody has seen need not be there at all.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from ..history import Operation, Outcome, Value, render
from ..specification import Call, Refusal, Specification, SpecificationError, State, UnknownFunctionError, call_of

__all__ = ["Entry", "IssuanceLedger"]


class Entry(NamedTuple):
    """One entry of the log: a document or a revocation; `index` is None while nobody has seen it."""

    kind: str
    request: Value
    digest: Value
    index: int | None  # type: ignore[assignment]


class _Entries:
    """Entries that several states share.  They are only ever added."""

    __slots__ = ("hashes", "issued", "listed", "places")

    def __init__(self, entries: Iterable[Entry]) -> None:
        self.listed: list[Entry] = []
        self.places: dict[tuple[str, Value], int] = {}
        self.hashes: list[int] = [0]
        """Of the first n entries, for every n."""
        self.issued: list[int] = [0]
        """How many of the first n entries are documents, for every n."""
        for entry in entries:
            self.add(entry)

    def add(self, entry: Entry) -> None:
        self.places[entry.kind, entry.request] = len(self.listed)
        self.listed.append(entry)
        self.hashes.append(hash((self.hashes[-1], entry)))
        self.issued.append(self.issued[-1] + (entry.kind == "issue"))


class _Log(Sequence[Entry]):
    """A state: the first `length` of some entries.  No two entries of a log have the same kind and request."""

    __slots__ = ("_entries", "_length")

    def __init__(self, entries: _Entries, length: int) -> None:
        self._entries = entries
        self._length = length

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, place):  # type: ignore[no-untyped-def]  # as in a tuple
        return self._entries.listed[: self._length][place] if isinstance(place, slice) else self._entries.listed[range(self._length)[place]]

    def __iter__(self) -> Iterator[Entry]:
        return iter(self._entries.listed[: self._length])

    def __hash__(self) -> int:
        return self._entries.hashes[self._length]

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, _Log) or self._length != other._length:
            return False
        return self._entries is other._entries or (hash(self) == hash(other) and list(self) == list(other))

    def __repr__(self) -> str:
        return render(tuple(self))

    @property
    def issued(self) -> int:
        """How many documents it has."""
        return self._entries.issued[self._length]

    def find(self, kind: str, request: Value) -> int | None:
        """Where the entry stands, if there is one."""
        place = self._entries.places.get((kind, request))
        return place if place is not None and place < self._length else None

    def followed_by(self, entry: Entry) -> _Log:
        """The log with one more entry."""
        entries = self._entries if len(self._entries.listed) == self._length else _Entries(self)
        entries.add(entry)
        return _Log(entries, self._length + 1)

    def with_index(self, place: int, index: int) -> _Log:
        """The log, knowing where an entry stands."""
        listed = list(self)
        listed[place] = listed[place]._replace(index=index)
        return _Log(_Entries(listed), self._length)


@dataclass(frozen=True)
class IssuanceLedger(Specification):
    """A log of issued documents: no document twice, indices rise, what was issued stays."""

    @property
    def initial(self) -> State:
        """The empty log."""
        return _Log(_Entries(()), 0)

    def step(self, state: State, call: Call) -> State | Refusal:
        """See the table in this module's docstring."""
        log = _log(state)
        if call.function == "issue":
            request = _request(call)
            assert isinstance(call.argument, tuple)
            return _place(log, "issue", request, call.argument[1], call)
        if call.function == "revoke":
            if log.find("issue", call.argument) is not None:
                return _place(log, "revoke", call.argument, None, call)
            if not call.known or call.result is None:
                return state
            return Refusal("there is no document {} to revoke", call.argument)
        if call.function in ("lookup", "revoked", "audit"):
            return _observe(log, call) if call.known else state
        raise UnknownFunctionError(self.name, call.function, "issue", "revoke", "lookup", "revoked", "audit")

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """With the one order that observations leave to documents."""
        seen = _seen(operations)
        return self if seen is None else _Hindsight(*seen)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """The log only grows: an audit waits for documents that it shows, everything else for calls about its own request."""
        if other.function not in ("issue", "revoke"):
            # Observations change nothing but placeholders, which makes nothing possible that was not.
            return False
        if call.function == "audit":
            return other.function == "issue" and isinstance(call.result, tuple) and _request(other) in call.result
        return _request(other) == _request(call)

    def pure(self, call: Call) -> bool:
        """Observations: they fill in a placeholder at most once."""
        return call.function in ("lookup", "revoked", "audit")


@dataclass(frozen=True)
class _Hindsight(IssuanceLedger):
    """The ledger of one history: `order` are the documents that anybody has seen, `index` where they stand as far as it is known."""

    order: tuple[Value, ...] = ()
    index: Mapping[Value, int] = field(default_factory=dict)
    pure = IssuanceLedger.pure

    def step(self, state: State, call: Call) -> State | Refusal:
        """As the ledger, but documents take their places in order, each at its index, and what nobody has seen does nothing."""
        log = _log(state)
        if call.function != "issue" or not isinstance(call.argument, tuple) or len(call.argument) != 2:
            return super().step(state, call)
        request = call.argument[0]
        if log.find("issue", request) is None:
            if request not in self.order:
                return state
            following = self.order[log.issued]
            if following != request:
                return Refusal("{} comes before {} in the log", following, request)
            if request in self.index:
                state = _place(log, "issue", *call.argument, call._replace(result=self.index[request], outcome=Outcome.OK))
                if isinstance(state, Refusal):
                    return state
        return super().step(state, call)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """A document also waits for those before it."""
        return super().may_enable(state, call, other) or call.function == other.function == "issue"


def _seen(operations: Sequence[Operation]) -> tuple[tuple[Value, ...], dict[Value, int]] | None:
    """The documents that completed operations speak of, in the order of the log, and their indices as far as they are known.

    None where they leave more than one order.  Where they contradict each other any will do: nothing explains them all.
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
            request = _request(call_of(operation))
            others[request] = None
            if operation.function in ("issue", "lookup") and isinstance(result, int):
                index.setdefault(request, result)
    later = [request for request in others if request not in longest]
    if not all(request in index for request in later):
        return None
    return (*longest, *sorted(later, key=index.__getitem__)), index


def _request(call: Call) -> Value:
    """The document that a call speaks of.

    Raises:
        SpecificationError: the argument of an issue has the wrong shape.
    """
    if call.function != "issue":
        return call.argument
    if not isinstance(call.argument, tuple) or len(call.argument) != 2:
        raise SpecificationError(f"IssuanceLedger: issue takes (request id, digest), not {render(call.argument)}")
    return call.argument[0]


def _log(state: State) -> _Log:
    """The state, also where it is given as a tuple of entries."""
    if isinstance(state, _Log):
        return state
    assert isinstance(state, tuple)
    return _Log(_Entries(state), len(state))


def _observe(log: _Log, call: Call) -> State | Refusal:
    if call.function == "audit":
        documents = tuple([entry.request for entry in log if entry.kind == "issue"])
        return log if documents == call.result else Refusal("the log holds {}, not {}", documents, call.result)
    position = log.find("issue", call.argument)
    if position is None:
        return log if call.result is None else Refusal("document {} has not been issued", call.argument)
    if call.function == "lookup":
        return _stands_at(log, position, call.result)
    revoked = log.find("revoke", call.argument) is not None
    if call.result is revoked:
        return log
    return Refusal("document {} is revoked" if revoked else "document {} is not revoked", call.argument)


def _place(log: _Log, kind: str, request: Value, digest: Value, call: Call) -> State | Refusal:
    """The log after this entry was put at its end, or was found where it already stands."""
    position = log.find(kind, request)
    if position is None:
        if not call.known:
            return log.followed_by(Entry(kind, request, digest, None))
        refusal = _misplaced(log, len(log), request, call.result)
        return refusal or log.followed_by(Entry(kind, request, digest, call.result))  # type: ignore[arg-type]  # an index, or refused
    if log[position].digest != digest:
        if not call.known:
            return log
        return Refusal("request {} stands for another document, {}", request, log[position].digest)
    return _stands_at(log, position, call.result) if call.known else log


def _stands_at(log: _Log, position: int, index: Value) -> State | Refusal:
    """The log, knowing that the entry at `position` has this index."""
    entry = log[position]
    if entry.index is not None:
        return log if entry.index == index else Refusal("{} stands at index {}, not {}", entry.request, entry.index, index)
    return _misplaced(log, position, entry.request, index) or log.with_index(position, index)  # type: ignore[arg-type]  # as above


def _misplaced(log: _Log, position: int, request: Value, index: Value) -> Refusal | None:
    """Why a request's entry cannot stand at this position of the log with this index; None if it can."""
    if not isinstance(index, int):
        return Refusal("{} is in the log, so it has an index", request)
    below = next((place for place in range(position - 1, -1, -1) if log[place].index is not None), None)
    above = next((place for place in range(position + 1, len(log)) if log[place].index is not None), None)
    # Entries between two known ones, whose indices nobody has seen, need room as well.
    if below is not None and index < (log[below].index or 0) + position - below:
        return Refusal("index {} of {} is not above index {} of {}", index, request, log[below].index, log[below].request)
    if above is not None and index > (log[above].index or 0) - (above - position):
        return Refusal("index {} of {} is not below index {} of {}", index, request, log[above].index, log[above].request)
    return None
