"""What is wrong with the values of a store, told by few operations however long the values are.

Whether values exclude each other depends on a few of the texts that they are made of: those that exclude each other, and the puts with
which their chains began (see `stores`).  So a violation is told as a history of a store of which only these texts count, a `Glimpse`: what
each get returned is looked at as far as they are in it.  An order of the whole history would be one of these operations, too.  There are
eight at most, with a get for each append, which shows where it belongs.  What the key really held is not known from so few, so the words
speak of these texts only.  Without appends values are told as they are, with the put that had returned last before each get.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from ...history import Operation, Value, render
from ...models.kv import KeyValue
from ...specification import Call, Impossible, Refusal, Specification, State
from .register import INVOKED_LATER, NEVER_WRITTEN, Zone
from .result import Conflict, returned

__all__ = ["Glimpse", "Glimpses", "apart"]

SHORT = 16
"""How many operations are told all together: those of a whole history, or of the good part of a value with what is wrong in it."""


def apart(value: str, texts: Sequence[str], widest: int) -> tuple[list[str], str]:
    """The texts that make a value, and the rest of it that nobody wrote.

    `texts` are sorted, none begins with another, and the longest of them has a length of `widest`.
    """
    found: list[str] = []
    at, length = 0, len(value)
    while at < length:
        rest = value[at : at + widest]
        # No text begins with another, so only the greatest that is not greater can be it.
        text = texts[bisect_right(texts, rest) - 1]
        if not rest.startswith(text):
            break
        found.append(text)
        at += len(text)
    return found, value[at:]


class _Chain(NamedTuple):
    """Gets whose values begin alike, one that returned the longest of them, the texts of that, and the first of these."""

    head: Value
    texts: Sequence[Value]
    longest: Operation
    gets: Sequence[Operation]


class Glimpses:
    """The operations of one key, of which something is wrong: `makers` put or appended each text.

    `texts` are those that values are made of, sorted; none if nothing is appended.
    """

    def __init__(
        self, specification: KeyValue, operations: Sequence[Operation], makers: Mapping[Value, Operation], texts: Sequence[str]
    ) -> None:
        self.specification = specification
        self.makers = makers
        self.texts = texts
        self.widest = max(map(len, texts), default=0)
        self.gets = [one for one in operations if one.function == "get" and one.completed is not None]

    def wrong(self, *longest: Value) -> Conflict:
        """Why there is no order of the values with which this one begins; or why these two exclude each other."""
        chains = [self._chain(value) for value in longest]
        for chain in chains:
            if found := self._misplaced(chain.longest):
                return found
        if len(chains) > 1:
            return self._rivals(*chains)
        (chain,) = chains
        places = self._places(chain)
        for get in chain.gets:
            if self._length(get) not in places and (found := self._misplaced(get)):
                return found
        return self._disorder(chain, places)

    def clash(self, left: Zone, right: Zone, why: str) -> Conflict:
        """Why two chains, or texts that nobody saw, exclude each other."""
        if right[0] < right[1]:
            why = "the key would have to hold two values at the same time"
        operations, texts = self._ends(left)
        others, more = self._ends(right)
        return self._conflict([*operations, *others], [*texts, *more], why)

    # Values and their texts

    def _held(self, get: Operation) -> Value:
        """What a get saw: it may return nil for what a missing key holds."""
        return self.specification.missing if get.result is None else get.result

    def _length(self, get: Operation) -> int:
        value = self._held(get)
        return len(value) if self.texts and isinstance(value, str) else 0

    def _apart(self, value: Value) -> tuple[Sequence[Value], Value]:
        if self.texts:
            return apart(value, self.texts, self.widest) if isinstance(value, str) else ((), value)
        return ((value,), "") if value in self.makers or value == self.specification.missing else ((), value)

    def _head(self, value: Value) -> Value:
        """What was put at the beginning of a value, or what a missing key holds."""
        texts, _rest = self._apart(value[: self.widest] if self.texts and isinstance(value, str) else value)
        return texts[0] if texts and texts[0] in self.makers and self.makers[texts[0]].function == "put" else self.specification.missing

    def _chain(self, longest: Value) -> _Chain:
        """The values with which this one begins."""
        head = self._head(longest)
        gets = [get for get in self.gets if self._begins(self._held(get), longest, head)]
        return _Chain(head, self._apart(longest)[0], next(get for get in gets if self._held(get) == longest), gets)

    def _begins(self, value: Value, longest: Value, head: Value) -> bool:
        if value == longest:
            return True
        if not self.texts or not isinstance(value, str) or not isinstance(longest, str):
            return False
        return longest.startswith(value) and (value != "" or head == "")  # nothing is what a missing key holds

    def _places(self, chain: _Chain) -> dict[int, int]:
        """How many texts of a chain a value shows, by its length."""
        if not self.texts:
            return {0: len(chain.texts)}
        places = {0: 0}
        length = 0
        for number, text in enumerate(chain.texts, 1):
            length += len(str(text))
            places[length] = number
        return places

    def _made(self, *texts: Value) -> list[Operation]:
        return [self.makers[text] for text in texts if text in self.makers]

    def _current(self, get: Operation) -> list[Value]:
        """Where nothing is appended, what had been put last when a get began: it excludes nothing more, but people look for it."""
        done = [text for text, put in self.makers.items() if returned(put) < get.invoked] if not self.texts else []
        return [max(done, key=lambda text: returned(self.makers[text]))] if done else []

    # What can be wrong

    def _conflict(self, operations: Sequence[Operation], texts: Iterable[Value], why: str) -> Conflict:
        """These operations, as far as these texts are concerned."""
        if not self.texts:
            last = (put for one in operations if one.function == "get" for put in self._made(*self._current(one)))
            return Conflict(tuple({one.id: one for one in (*last, *operations)}.values()), why)
        within = dict.fromkeys(text for text in texts if text in self.makers)
        missing = self.specification.missing
        if missing != "":
            within[missing] = None
        unique = {operation.id: operation for operation in operations}
        gets = [get for get in unique.values() if get.function == "get"]
        shown = {get.result: tuple(text for text in self._apart(self._held(get))[0] if text in within) for get in gets}
        ignored = frozenset(maker.function for text, maker in self.makers.items() if text not in within)
        return Conflict(tuple(unique.values()), why, Glimpse(self.specification, tuple(within), shown, ignored))

    def _never(self, operations: Sequence[Operation], why: str) -> Conflict:
        """The last of these is a get of what the key can never have held."""
        return Conflict(tuple(operations), why, Glimpse(self.specification, (), {}) if self.texts else None)

    def _misplaced(self, get: Operation) -> Conflict | None:
        """A conflict if the texts of one value cannot stand like this."""
        texts, rest = self._apart(self._held(get))
        missing = self.specification.missing
        if texts and missing != "" and texts[0] != missing and self.makers[texts[0]].function == "append":
            why = f"{render(texts[0])} was appended, so it comes after {render(missing)}, which a missing key holds"
            return self._never((*self._made(texts[0]), get), why)
        before: set[Value] = set()
        for number, text in enumerate(texts):
            if text in before:
                return self._conflict([*self._made(text), get], [text], f"{render(text)} was written once, and shows twice")
            before.add(text)
            if number and (text not in self.makers or self.makers[text].function == "put"):
                why = f"{render(text)} was not appended, so nothing comes before it"
                return self._conflict([*self._made(texts[number - 1], text), get], [texts[number - 1], text], why)
        if rest == "" and (texts or missing == ""):
            return None
        good = self._made(*(texts or self._current(get)))
        return self._never((*(good if len(good) <= SHORT else ()), get), f"{NEVER_WRITTEN} {render(rest)}")

    def _rivals(self, one: _Chain, other: _Chain) -> Conflict:
        """Two values of which none begins with the other."""
        gets = (one.longest, other.longest)
        if one.head == other.head:
            theirs, mine = next(pair for pair in zip(one.texts, other.texts, strict=False) if pair[0] != pair[1])
            why = f"{other.longest.who}'s get shows {render(mine)} where {one.longest.who}'s get shows {render(theirs)}"
            together = [one.head, mine, theirs]
        else:
            within = set(one.texts)
            text = next(text for text in other.texts if text in within)
            why = f"{render(text)} was written once, and shows after two beginnings"
            together = [one.head, other.head, text]
        return self._conflict([*self._made(*together), *gets], together, why)

    def _disorder(self, chain: _Chain, places: Mapping[int, int]) -> Conflict:
        """Something in a chain returned before what comes earlier in it was called."""
        gets: dict[int, list[Operation]] = {}
        for get in chain.gets:
            gets.setdefault(places[self._length(get)], []).append(get)
        segments = [(0, gets.get(0, []))]
        for place, text in enumerate(chain.texts, 1):
            segments += [(place, self._made(text)), (place, gets.get(place, []))]
        latest = 0
        for number, (after, members) in enumerate(segments):
            if not members:
                continue
            early = min(members, key=returned)
            if returned(early) < latest:
                before, late = next(
                    (place, last)
                    for place, others in reversed(segments[:number])
                    if others and (last := max(others, key=attrgetter("invoked"))).invoked > returned(early)
                )
                return self._reversed(chain, early, after, late, before)
            latest = max(latest, *(one.invoked for one in members))
        raise AssertionError(f"a chain that has an order is said to have none: {chain.texts}")

    def _reversed(self, chain: _Chain, early: Operation, after: int, late: Operation, before: int) -> Conflict:
        """`early` returned before `late` was called, though it belongs after it; and after how many texts each belongs."""
        if late.function != "get":
            text = chain.texts[before - 1]
            if early.function == "get":
                current = self._current(early)
                why = f"{render(text)} was there before its {late.function} {INVOKED_LATER}"
                return self._conflict([*self._made(*current), late, early], [*current, text], why)
            newer = chain.texts[after - 1]
            why = f"a get shows {render(text)} before {render(newer)}, which was there first"
            return self._conflict([early, late, chain.longest], [text, newer], why)
        if early.function == "get":
            together = [chain.head, chain.texts[before]]
            why = f"{render(together[1])} was there before, and {late.who}'s get of {render(late.result)} does not show it"
            return self._conflict([*self._made(*together), early, late], together, why)
        together = [chain.head, chain.texts[after - 1]]
        # It need not be the get that cannot be placed.
        why = f"{render(together[1])} had been appended before, and {late.who}'s get of {render(late.result)} does not show it"
        return self._conflict([*self._made(*together), late, chain.longest], together, why)

    def _ends(self, zone: Zone) -> tuple[list[Operation], list[Value]]:
        """The operations that span a zone, with what shows that they belong together, and their texts."""
        earliest, latest, head = zone
        gets = [get for get in self.gets if self._head(self._held(get)) == head]
        if not gets:
            return self._made(head), [head]
        chain = self._chain(max(map(self._held, gets), key=lambda value: len(value) if isinstance(value, str) else 0))
        members = [*self._made(*chain.texts), *gets]
        ends = [one for one in members if earliest == one.completed][:1]
        if latest >= 0 and not (ends and ends[0].invoked == latest):
            ends += [one for one in members if one.invoked == latest][:1]
        appended: list[Value] = [one.argument[1] for one in ends if one.function == "append"]  # type: ignore[index]  # texts have one
        return [*self._made(head), *ends, *([chain.longest] if appended else [])], [head, *appended]


@dataclass(frozen=True)
class Glimpse(Specification):
    """A key of which only some texts count: `shown` says what the value that each get returned has of these.

    `ignored` are the functions that wrote others.  A value that is not `shown` can never have been there.
    """

    store: KeyValue
    texts: tuple[Value, ...]
    shown: Mapping[Value, tuple[Value, ...]]
    ignored: frozenset[str] = frozenset()

    @property
    def name(self) -> str:
        """That of the store."""
        return self.store.name

    @property
    def initial(self) -> State:
        """What a missing key holds."""
        return (self.store.missing,) if self.store.missing in self.texts else ()

    def step(self, state: State, call: Call) -> State | Refusal:
        """A put begins anew, an append adds its text, a get shows them all in their order."""
        assert isinstance(state, tuple)
        if call.function != "get":
            assert isinstance(call.argument, tuple)
            text = call.argument[1]
            return (text,) if call.function == "put" else (*state, text)
        seen = self.shown.get(call.result)
        if not call.known or seen == state:
            return state
        if seen is None:
            return Impossible("key {} can never have held {}", call.argument, call.result)
        whole = self.store.missing if call.result is None else call.result
        if not self.ignored and _joined(seen) == whole:
            return Refusal("key {} holds {}, not {}", call.argument, _joined(state), call.result)
        missing, more = ([text for text in one if text not in other] for one, other in ((state, seen), (seen, state)))
        if more and not missing:
            return Refusal("key {} does not hold {}, and the get shows it", call.argument, more[0])
        of = " and ".join(map(render, self.texts)).replace("{", "{{").replace("}", "}}")
        far = f"as far as {of} {'are' if len(self.texts) > 1 else 'is'} concerned, "
        if missing and not more:
            far = far if "put" in self.ignored else ""  # which may have ended it
            return Refusal(f"{far}key {{}} holds {{}}, and the get does not show it", call.argument, missing[0])
        return Refusal(f"{far}key {{}} holds {{}}, not {{}}", call.argument, _joined(state), _joined(seen))

    def pure(self, call: Call) -> bool:
        """Gets are."""
        return call.function == "get"


def _joined(texts: tuple[Value, ...]) -> Value:
    return "".join(map(str, texts)) if all(isinstance(text, str) for text in texts) else texts[-1]
