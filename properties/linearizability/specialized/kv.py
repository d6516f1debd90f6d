"""Check a key-value store with puts, appends and gets of unique strings in O(n log n).

A get returns a key's whole value: the string that was put, followed by all later appends.  If no written string is a prefix of another, a
value can be split into them in only one way.  So a get reveals the order of all appends since the last put.

A key's values therefore form **chains**, as in `cas_register.py`: put(a), gets of a, append(b), gets of ab, and so on.  Each of these
groups is a *segment*.  An observed append acts like a compare-and-set from a to ab.  The first chain starts with the value of a missing
key.  A put or an append that no get observed is a chain by itself, because no get can fall between it and the next put.

**The condition.**  The history is linearizable if and only if:

1. Every returned value consists of written strings, each used once, with at most one put, at its start.  Of two values with the same start,
one is a prefix of the other.  No string was appended in two chains.
2. Within a chain, no operation returned before an operation of an earlier segment was called.
3. The chains pass the zone test of `register.py`.

*Necessity.*  1 and 2 follow from the above.  Chains cannot interleave: another chain's put would destroy the value for good, and its append
would be visible.  So one of any two chains comes entirely first, which is condition 3.

*Sufficiency.*  `cas_register.py` shows that 2 and 3 give an order of all operations that respects real time.  The first chain comes first,
because its zone starts before all events.  Each get follows exactly the put and the appends that it contains.  An unobserved append follows
the last get of the previous chain, and is followed by a put or another unobserved append.

**Unknown outcomes.**  A pending get is ignored.  A pending put or append took effect if some get contains it, and can be left out
otherwise.  Both rules are exact.  Appending the empty string is a no-op and is ignored.

The search must decide if a string is written twice or is a prefix of another.  For a key without appends, unique puts are enough.

Cost: O(n log n + m), where m is the total length of the returned values.  After sorting, a chain's values are adjacent, so only the longest
is split.  `kv_projection.py` reduces a violation to a few operations.  The algorithm is Killpoint's own.  Elle recovers the order of list
appends in the same way (Kingsbury & Alvaro 2020, "traceability").
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice

from ...history import Operation, Value
from ...models.kv import KeyValue
from .register import Zones, overlap
from .result import NEVER, NONE, Conflict
lazy from .kv_projection import SHORT, KeyConflictBuilder, split_into_writes

__all__ = ["conflict"]


@dataclass(slots=True)
class _KeyHistory:
    """The writes to one key, and the first return and last call among the gets of each value."""

    puts: dict[Value, Operation] = field(default_factory=dict)
    appends: dict[Value, Operation] = field(default_factory=dict)
    written: int = 0
    first: dict[Value, int] = field(default_factory=dict)
    last: dict[Value, int] = field(default_factory=dict)


def conflict(specification: KeyValue, operations: Sequence[Operation]) -> Conflict | None:
    """Return the first conflict, or `NONE`.  Return None if the values of some key cannot be split unambiguously."""
    keys: defaultdict[Value, _KeyHistory] = defaultdict(_KeyHistory)
    for operation in operations:
        function, argument = operation.function, operation.argument
        if function == "get":
            end = operation.completed
            if end is None:
                continue
            seen, value, called = keys[argument], operation.result, operation.invoked
            first, last = seen.first, seen.last
            if value not in first:
                first[value], last[value] = end, called
                continue
            if end < first[value]:
                first[value] = end
            if called > last[value]:
                last[value] = called
            continue
        if function not in ("put", "append") or not isinstance(argument, tuple) or len(argument) != 2:
            return None  # leave the error to the specification
        key, text = argument
        seen = keys[key]
        (seen.puts if function == "put" else seen.appends)[text] = operation
        seen.written += 1
    found: Conflict | None = NONE
    for key, seen in keys.items():
        found = _check_key(specification, operations, key, seen)
        if found is None or found.operations:
            break
    return found


def _check_key(specification: KeyValue, operations: Sequence[Operation], key: Value, seen: _KeyHistory) -> Conflict | None:
    """Check one key, with the same results as `conflict`."""
    missing, puts, appends, first, last = specification.missing, seen.puts, seen.appends, seen.first, seen.last
    written = seen.written
    if "" in appends:
        if not all(isinstance(text, str) for text in (missing, *puts, *appends)):
            return None  # the specification rejects any append to a non-string, even an empty one
        written -= sum(one.function == "append" and one.argument == (key, "") for one in operations)
        del appends[""]
    writers = puts | appends
    # A get of a missing key may return None, so a written None is ambiguous.
    if len(writers) < written or missing in writers or None in writers:
        return None
    texts = _collect_written_strings(missing, writers) if appends else []
    if texts is None:
        return None
    if None in first and missing is not None:
        first[missing] = min(first.pop(None), first.get(missing, NEVER))
        last[missing] = max(last.pop(None), last.get(missing, NOT_YET))
    chains = _KeyChainBuilder(missing, puts, appends, texts, max(map(len, texts), default=0), first, last)
    wrong = chains.check_chains() if appends else chains.match_puts()
    clash = None if wrong else overlap(chains.zones())
    if not wrong and clash is None:
        return NONE
    # checked to be a pair
    members = [one for one in operations if (one.argument if one.function == "get" else one.argument[0]) == key]
    builder = KeyConflictBuilder(specification, members, writers, texts)
    found = builder.inconsistent_chain_conflict(*wrong) if clash is None else builder.zone_conflict(*clash)
    # Show a short history in full, because readers wonder about omitted operations.
    return found._replace(operations=tuple(members), specification=None) if len(members) <= SHORT else found


def _collect_written_strings(missing: Value, writers: Mapping[Value, Operation]) -> list[str] | None:
    """Return the sorted strings that values consist of, or None if a value could be split in two ways."""
    if not isinstance(missing, str):
        return None
    texts = [text for text in writers if isinstance(text, str)]
    if len(texts) < len(writers):
        return None
    if missing:
        texts.append(missing)
    texts.sort()
    return None if not texts[0] or any(map(str.startswith, islice(texts, 1, None), texts, strict=False)) else texts


BEGINNING = NOT_YET = -1
"""The time before all events.  It is the write time of a missing key's value, and the start value for "latest call"."""


@dataclass(slots=True)
class _KeyChainBuilder:
    """The chain builder for one key.  It consumes the puts and appends that gets observed, and records each chain's zone."""

    missing: Value
    puts: dict[Value, Operation]  # this and `appends` hold only the writes not yet observed
    appends: dict[Value, Operation]
    texts: Sequence[str]
    widest: int
    first: Mapping[Value, int]
    last: Mapping[Value, int]
    begun: Value = None  # the longest value of the chain that starts from a missing key
    chains: list[str] = field(default_factory=list)  # the longest value of each chain
    begins: list[int] = field(default_factory=list)
    ends: list[int] = field(default_factory=list)
    heads: list[Value] = field(default_factory=list)

    def zones(self) -> Zones:
        """Return the recorded zones."""
        return Zones(array("q", self.begins), array("q", self.ends), self.heads)

    def _record_unobserved_writes(self) -> None:
        """Record each unobserved, completed write as a chain by itself.  Pending ones are left out."""
        for writers in (self.puts, self.appends):
            unseen = [(text, writer) for text, writer in writers.items() if writer.completed is not None]
            self.begins += [writer.completed for _text, writer in unseen]  # type: ignore[misc]  # pending writes were filtered out
            self.ends += [writer.invoked for _text, writer in unseen]
            self.heads += [text for text, _maker in unseen]

    def _record_zone(self, earliest: int, latest: int, head: Value) -> None:
        self.begins.append(earliest)
        self.ends.append(latest)
        self.heads.append(head)

    def match_puts(self) -> tuple[Value, ...]:
        """For a key without appends, match each value with its put.  Return (value,) for an impossible value, and () otherwise."""
        for value, end in self.first.items():
            writer = self.puts.pop(value, None)
            if writer is None:
                if value != self.missing:
                    return (value,)
                self._record_zone(BEGINNING, self.last[value], value)
                continue
            if end < writer.invoked:
                return (value,)
            returned = NEVER if writer.completed is None else writer.completed
            self._record_zone(min(end, returned), max(self.last[value], writer.invoked), value)
        self._record_unobserved_writes()
        return ()

    def check_chains(self) -> tuple[Value, ...]:
        """Split the values into chains and check each.

        Return the longest value of an inconsistent chain, or of two chains that exclude each other.  Return () if there is no violation.
        """
        missing = self.missing
        values = [value for value in self.first if isinstance(value, str)]
        if len(values) < len(self.first):
            return (next(value for value in self.first if not isinstance(value, str)),)
        values.sort()
        if values and not values[0]:
            if missing:
                return ("",)
            del values[0]  # the empty string is a prefix of every value
        begin, growing = 0, map(str.startswith, islice(values, 1, None), values, strict=False)
        for place, grows in enumerate(chain(growing, [False] if values else [])):
            if not grows:
                if wrong := self._check_chain(values[begin : place + 1]):
                    return wrong
                begin = place + 1
        if missing == "" and "" in self.first and self.begun is None:
            self._record_zone(BEGINNING, self.last[""], missing)
        self._record_unobserved_writes()
        return ()

    def _check_chain(self, members: Sequence[str]) -> tuple[Value, ...]:
        """Check one chain, given its values from shortest to longest, and record its zone.  Return the same as `check_chains`."""
        texts, widest, first, last = self.texts, self.widest, self.first, self.last
        longest = members[-1]
        head: Value = members[0]
        writers, earliest, latest = self.puts, NEVER, NOT_YET
        at = 0
        for value in members:
            end = len(value)
            while at < end:
                text = longest[at : at + widest]
                writer = writers.pop(text, None)
                if writer is None:
                    # No string is a prefix of another, so only the greatest one that sorts before the rest can match.
                    text, rest = texts[bisect_right(texts, text) - 1], text
                    if not rest.startswith(text):
                        return (longest,)
                    writer = writers.pop(text, None)
                if not at:
                    head = text
                    if writer is None:
                        writer = None if self.missing else self.appends.pop(text, None)
                        if self.begun is not None or (writer is None and text != self.missing):
                            return self._offending_values(longest, text, self.begun if self.missing in ("", text) else None)
                        self.begun = longest
                        head, earliest, latest = self.missing, BEGINNING, last.get("", NOT_YET)
                    writers = self.appends
                elif writer is None:
                    return self._offending_values(longest, text)
                if writer is not None:
                    returned = writer.completed
                    if returned is not None:
                        if returned < latest:
                            return (longest,)
                        if returned < earliest:
                            earliest = returned
                    if writer.invoked > latest:
                        latest = writer.invoked
                at += len(text)
            if at > end:
                return (longest,)
            returned, called = first[value], last[value]
            if returned < latest:
                return (longest,)
            if returned < earliest:
                earliest = returned
            if called > latest:
                latest = called
        self.chains.append(longest)
        self._record_zone(earliest, latest, head)
        return ()

    def _offending_values(self, longest: str, text: str, other: Value = None) -> tuple[Value, ...]:
        """Return the offending values: `longest`, preceded by an earlier chain that contains `text`, or else by `other` if given."""
        other = next((value for value in self.chains if text in split_into_writes(value, self.texts, self.widest)[0]), other)
        return (longest,) if other is None else (other, longest)
