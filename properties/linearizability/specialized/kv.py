"""Key-value stores whose texts are all different: linearizable or not in O(n log n), with puts, appends and gets.

A get returns the whole text of a key: what was put, and what was appended since, in order.  If no two texts that were put or appended are
equal, and none begins with another, a value can be taken apart in one way only, from the left; so a get names the whole order of
the appends before it, back to the put with which they began.

So a key's values form **chains**, as those of registers with compare-and-sets do (see `chains`): put(a), gets of a, append(b), gets of
ab, append(c), gets of abc, ...  An append that was seen after ab is a compare-and-set from ab to abc: nothing else changed the value in
between.  The first chain begins with no put but with what a missing key holds, before everything.  A put or an append that no get
shows is a chain of its own: whenever it took effect, no get that shows anything of another chain without it can have seen the value
after it, until the next put.

**When it is linearizable.**  If and only if

1. every value that was returned is made of texts that were put or appended, one put at most, at its beginning, and each text once;
   of two values that begin alike one begins with the other, and no text was appended in two chains;
2. within a chain no operation returned before one of an earlier segment was called, where put(a), gets of a, append(b), ... are the
   segments;
3. the chains, taken as wholes, pass the test of `zones`.

*Necessary.*  1 and 2 are what was just said.  Between the first and the last operation of a chain nothing of another can come: a put
would end the value for good, as it happens once, and an append would show.  So of two chains one comes before the other entirely, which 3
asks for (`chains` has the argument).  *Sufficient.*  `chains` shows that 2 and 3 give an order of the chains, and of all operations, that
respects real time.  The first chain comes first in it, as its zone begins before everything.  In that order each get of a chain follows
the put and the appends that it shows and no other operation of the chain; what an unseen append adds comes after the last get of the
chain before it, and the chain that follows begins with a put or is another unseen append.

**What nobody knows.**  A pending get says nothing.  A pending put or append that no get shows can be left out of any linearization: no get
between it and the next put shows it, so there is none.  One that a get shows happened, as nobody else wrote that text, and returns never.
So these are exact.  To append the empty text does nothing, and is left out.  Where a text occurs twice or one begins with another,
this monitor does not apply, and the search decides; without appends, it is enough that no value is put twice.

Cost: O(n log n + m), where m is the length of all values that were returned.  Sorted, the values of a chain stand next to each other, each
the beginning of the next, so only the longest is taken apart.  What is wrong is found here, and told by `glimpses`, unless the history
is so short that all of it can be told.  The algorithm is ours; Elle takes lists that only grow apart likewise (Kingsbury & Alvaro 2020,
"traceability").
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, islice

from ...history import Operation, Value
from ...models.kv import KeyValue
from .kv_projection import SHORT, Glimpses, apart
from .register import Zones, overlap
from .result import NEVER, NONE, Conflict

__all__ = ["conflict"]


@dataclass(slots=True)
class _Seen:
    """What was written to one key, by which operations, and when each value was first returned and last asked for."""

    puts: dict[Value, Operation] = field(default_factory=dict)
    appends: dict[Value, Operation] = field(default_factory=dict)
    written: int = 0
    first: dict[Value, int] = field(default_factory=dict)
    last: dict[Value, int] = field(default_factory=dict)


def conflict(specification: KeyValue, operations: Sequence[Operation]) -> Conflict | None:
    """The first conflict found, one without operations if there is none, None if the texts of some key are ambiguous."""
    keys: defaultdict[Value, _Seen] = defaultdict(_Seen)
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
            return None  # of which the specification speaks
        key, text = argument
        seen = keys[key]
        (seen.puts if function == "put" else seen.appends)[text] = operation
        seen.written += 1
    found: Conflict | None = NONE
    for key, seen in keys.items():
        found = _judge(specification, operations, key, seen)
        if found is None or found.operations:
            break
    return found


def _judge(specification: KeyValue, operations: Sequence[Operation], key: Value, seen: _Seen) -> Conflict | None:
    """The same for one key."""
    missing, puts, appends, first, last = specification.missing, seen.puts, seen.appends, seen.first, seen.last
    written = seen.written
    if "" in appends:
        if not all(isinstance(text, str) for text in (missing, *puts, *appends)):
            return None  # even nothing cannot be appended to what is no text
        written -= sum(one.function == "append" and one.argument == (key, "") for one in operations)
        del appends[""]
    makers = puts | appends
    # A get of a missing key may return nil instead.
    if len(makers) < written or missing in makers or None in makers:
        return None
    texts = _texts(missing, makers) if appends else []
    if texts is None:
        return None
    if None in first and missing is not None:
        first[missing] = min(first.pop(None), first.get(missing, NEVER))
        last[missing] = max(last.pop(None), last.get(missing, NOT_YET))
    chains = _Key(missing, puts, appends, texts, max(map(len, texts), default=0), first, last)
    wrong = chains.follow() if appends else chains.pair()
    clash = None if wrong else overlap(chains.zones())
    if not wrong and clash is None:
        return NONE
    members = [one for one in operations if (one.argument if one.function == "get" else one.argument[0]) == key]  # type: ignore[index]  # pairs
    glimpses = Glimpses(specification, members, makers, texts)
    found = glimpses.wrong(*wrong) if clash is None else glimpses.clash(*clash)
    # People look for what is left out, so of a short history nothing is.
    return found._replace(operations=tuple(members), specification=None) if len(members) <= SHORT else found


def _texts(missing: Value, makers: Mapping[Value, Operation]) -> list[str] | None:
    """All texts that values are made of, sorted; None if a value might be taken apart in two ways."""
    if not isinstance(missing, str):
        return None
    texts = [text for text in makers if isinstance(text, str)]
    if len(texts) < len(makers):
        return None
    if missing:
        texts.append(missing)
    texts.sort()
    return None if not texts[0] or any(map(str.startswith, islice(texts, 1, None), texts)) else texts


BEGINNING = NOT_YET = -1
"""When what a missing key holds was there, and before when everything was called."""


@dataclass(slots=True)
class _Key:
    """What was written to one key, when each value was returned first and asked for last, and the zones that come of it."""

    missing: Value
    puts: dict[Value, Operation]  # that no value has shown so far, as the following
    appends: dict[Value, Operation]
    texts: Sequence[str]
    widest: int
    first: Mapping[Value, int]
    last: Mapping[Value, int]
    begun: Value = None  # the longest value of the chain that begins with what a missing key holds
    chains: list[str] = field(default_factory=list)  # the longest value of each
    begins: list[int] = field(default_factory=list)
    ends: list[int] = field(default_factory=list)
    heads: list[Value] = field(default_factory=list)

    def zones(self) -> Zones:
        """Those that were noted."""
        return Zones(array("q", self.begins), array("q", self.ends), self.heads)

    def _note_unseen(self) -> None:
        """What nobody saw is a chain of its own, or may be left out if it is pending."""
        for makers in (self.puts, self.appends):
            unseen = [(text, maker) for text, maker in makers.items() if maker.completed is not None]
            self.begins += [maker.completed for _text, maker in unseen]  # type: ignore[misc]  # not those that never did
            self.ends += [maker.invoked for _text, maker in unseen]
            self.heads += [text for text, _maker in unseen]

    def _note(self, earliest: int, latest: int, head: Value) -> None:
        self.begins.append(earliest)
        self.ends.append(latest)
        self.heads.append(head)

    def pair(self) -> tuple[Value, ...]:
        """Where nothing is appended: each value with its put.  One that cannot have been there when it was seen, if there is any."""
        for value, end in self.first.items():
            maker = self.puts.pop(value, None)
            if maker is None:
                if value != self.missing:
                    return (value,)
                self._note(BEGINNING, self.last[value], value)
                continue
            if end < maker.invoked:
                return (value,)
            returned = NEVER if maker.completed is None else maker.completed
            self._note(min(end, returned), max(self.last[value], maker.invoked), value)
        self._note_unseen()
        return ()

    def follow(self) -> tuple[Value, ...]:
        """Take the longest value of each chain apart.  One whose chain has no order, or two that exclude each other, if there are any."""
        missing = self.missing
        values = [value for value in self.first if isinstance(value, str)]
        if len(values) < len(self.first):
            return (next(value for value in self.first if not isinstance(value, str)),)
        values.sort()
        if values and not values[0]:
            if missing:
                return ("",)
            del values[0]  # every value begins with it
        begin, growing = 0, map(str.startswith, islice(values, 1, None), values)
        for place, grows in enumerate(chain(growing, [False] if values else [])):
            if not grows:
                if wrong := self._chain(values[begin : place + 1]):
                    return wrong
                begin = place + 1
        if missing == "" and "" in self.first and self.begun is None:
            self._note(BEGINNING, self.last[""], missing)
        self._note_unseen()
        return ()

    def _chain(self, members: Sequence[str]) -> tuple[Value, ...]:
        """Follow one chain, whose values are given from the shortest to the longest, and note its zone; or what is wrong, as above."""
        texts, widest, first, last = self.texts, self.widest, self.first, self.last
        longest = members[-1]
        head: Value = members[0]
        makers, earliest, latest = self.puts, NEVER, NOT_YET
        at = 0
        for value in members:
            end = len(value)
            while at < end:
                text = longest[at : at + widest]
                maker = makers.pop(text, None)
                if maker is None:
                    # No text begins with another, so only the greatest that is not greater can be it.
                    text, rest = texts[bisect_right(texts, text) - 1], text
                    if not rest.startswith(text):
                        return (longest,)
                    maker = makers.pop(text, None)
                if not at:
                    head = text
                    if maker is None:
                        maker = None if self.missing else self.appends.pop(text, None)
                        if self.begun is not None or (maker is None and text != self.missing):
                            return self._excluded(longest, text, self.begun if self.missing in ("", text) else None)
                        self.begun = longest
                        head, earliest, latest = self.missing, BEGINNING, last.get("", NOT_YET)
                    makers = self.appends
                elif maker is None:
                    return self._excluded(longest, text)
                if maker is not None:
                    returned = maker.completed
                    if returned is not None:
                        if returned < latest:
                            return (longest,)
                        if returned < earliest:
                            earliest = returned
                    if maker.invoked > latest:
                        latest = maker.invoked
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
        self._note(earliest, latest, head)
        return ()

    def _excluded(self, longest: str, text: str, other: Value = None) -> tuple[Value, ...]:
        """A chain with the one that shows this text already, or else with this other one, if there is one."""
        other = next((value for value in self.chains if text in apart(value, self.texts, self.widest)[0]), other)
        return (longest,) if other is None else (other, longest)
