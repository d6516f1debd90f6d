"""Reduce a violation found by `kv.py` to a few operations, however long the key's values are.

A violation depends on only a few of the written strings: the contradicting ones, and the puts that started their chains.  So the history is
projected onto those strings, and each get is compared only on them.  A linearization of the whole history would give one of the projection,
so refuting the projection refutes the history.

A projection has at most eight operations, including a get for each append to fix its position.  It does not determine the key's full value,
so the messages mention only the projected strings.  Without appends, values are shown as they are, with the last put that returned before
each get.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from ...history import Operation, Value, render
from ...models.kv import KeyValue
from ...specification import Call, Impossible, Refusal, Specification, State
from .register import Zone
from .result import Conflict, Note, note_unwritten, returned

__all__ = ["KeyConflictBuilder", "ProjectedKey", "split_into_writes"]

SHORT = 16
"""The most operations that are shown in full, either a key's whole history or the writes of a value's valid prefix."""


def split_into_writes(value: str, texts: Sequence[str], widest: int) -> tuple[list[str], str]:
    """Split a value into written strings.  Return them, and the remainder that no write explains.

    `texts` must be sorted, with none a prefix of another.  `widest` is the length of the longest.
    """
    found: list[str] = []
    at, length = 0, len(value)
    while at < length:
        rest = value[at : at + widest]
        # No string is a prefix of another, so only the greatest one that sorts before the rest can match.
        text = texts[bisect_right(texts, rest) - 1]
        if not rest.startswith(text):
            break
        found.append(text)
        at += len(text)
    return found, value[at:]


class _Chain(NamedTuple):
    """A chain of values: its starting value, its written strings in order, a get of its longest value, and all of its gets."""

    head: Value
    texts: Sequence[Value]
    longest: Operation
    gets: Sequence[Operation]


class KeyConflictBuilder:
    """A builder of small conflicts for one key that has a violation.

    `writers` maps each string to its put or append.  `texts` lists the strings in sorted order, and is empty if the key has no appends.
    """

    def __init__(
        self, specification: KeyValue, operations: Sequence[Operation], writers: Mapping[Value, Operation], texts: Sequence[str]
    ) -> None:
        self.specification = specification
        self.writers = writers
        self.texts = texts
        self.widest = max(map(len, texts), default=0)
        self.gets = [one for one in operations if one.function == "get" and one.completed is not None]

    def inconsistent_chain_conflict(self, *longest: Value) -> Conflict:
        """Build the conflict for one inconsistent chain, or for two incompatible ones.  Each is given by its longest value."""
        chains = [self._collect_chain(value) for value in longest]
        for chain in chains:
            if found := self._check_value(chain.longest):
                return found
        if len(chains) > 1:
            return self._divergence_conflict(*chains)
        (chain,) = chains
        places = self._count_strings_by_prefix_length(chain)
        for get in chain.gets:
            if self._observed_length(get) not in places and (found := self._check_value(get)):
                return found
        return self._order_conflict(chain, places)

    def zone_conflict(self, left: Zone, right: Zone, why: str) -> Conflict:
        """Build the conflict for two chains whose zones exclude each other."""
        if right[0] < right[1]:
            why = "the key would have to hold two values at the same time"
        operations, texts = self._find_zone_bounds(left)
        others, more = self._find_zone_bounds(right)
        return self._build_conflict([*operations, *others], [*texts, *more], why)

    # Splitting values

    def _observed_value(self, get: Operation) -> Value:
        """Return the value that a get observed.  A result of None means the value of a missing key."""
        return self.specification.missing if get.result is None else get.result

    def _observed_length(self, get: Operation) -> int:
        value = self._observed_value(get)
        return len(value) if self.texts and isinstance(value, str) else 0

    def _split_into_written_strings(self, value: Value) -> tuple[Sequence[Value], Value]:
        if self.texts:
            return split_into_writes(value, self.texts, self.widest) if isinstance(value, str) else ((), value)
        return ((value,), "") if value in self.writers or value == self.specification.missing else ((), value)

    def _find_initial_string(self, value: Value) -> Value:
        """Return the string of the put that starts this value, or else the value of a missing key."""
        texts, _rest = self._split_into_written_strings(value[: self.widest] if self.texts and isinstance(value, str) else value)
        return texts[0] if texts and texts[0] in self.writers and self.writers[texts[0]].function == "put" else self.specification.missing

    def _collect_chain(self, longest: Value) -> _Chain:
        """Collect the chain of gets whose values are prefixes of `longest`."""
        head = self._find_initial_string(longest)
        gets = [get for get in self.gets if self._is_prefix(self._observed_value(get), longest, head)]
        return _Chain(
            head, self._split_into_written_strings(longest)[0], next(get for get in gets if self._observed_value(get) == longest), gets
        )

    def _is_prefix(self, value: Value, longest: Value, head: Value) -> bool:
        if value == longest:
            return True
        if not self.texts or not isinstance(value, str) or not isinstance(longest, str):
            return False
        return longest.startswith(value) and (value != "" or head == "")  # the empty value belongs only to the missing key's chain

    def _count_strings_by_prefix_length(self, chain: _Chain) -> dict[int, int]:
        """Map the length of each valid prefix of a chain to the number of strings in it."""
        if not self.texts:
            return {0: len(chain.texts)}
        places = {0: 0}
        length = 0
        for number, text in enumerate(chain.texts, 1):
            length += len(str(text))
            places[length] = number
        return places

    def _find_writers(self, *texts: Value) -> list[Operation]:
        return [self.writers[text] for text in texts if text in self.writers]

    def _last_put_before(self, get: Operation) -> list[Value]:
        """For a key without appends, return a list of the last value put before the get began.  It is context for the reader, not proof."""
        done = [text for text, put in self.writers.items() if returned(put) < get.invoked] if not self.texts else []
        return [max(done, key=lambda text: returned(self.writers[text]))] if done else []

    # Kinds of violation

    def _build_conflict(self, operations: Sequence[Operation], texts: Iterable[Value], why: str) -> Conflict:
        """Build a conflict from these operations, projected onto `texts`."""
        unique = {operation.id: operation for operation in operations}
        gets = [get for get in unique.values() if get.function == "get"]
        if not self.texts:
            puts = {}
            for get in gets:
                for put in self._find_writers(*self._last_put_before(get)):
                    puts[put.id] = put
            return Conflict(tuple((puts | unique).values()), why)
        within = dict.fromkeys(text for text in texts if text in self.writers)
        missing = self.specification.missing
        if missing != "":
            within[missing] = None
        shown = {}
        for get in gets:
            observed = self._split_into_written_strings(self._observed_value(get))[0]
            shown[get.result] = tuple(text for text in observed if text in within)
        ignored = frozenset(writer.function for text, writer in self.writers.items() if text not in within)
        return Conflict(tuple(unique.values()), why, ProjectedKey(self.specification, tuple(within), shown, ignored))

    def _impossible_value_conflict(self, operations: Sequence[Operation], why: str) -> Conflict:
        """Build a conflict whose last operation is a get of an impossible value."""
        return Conflict(tuple(operations), why, ProjectedKey(self.specification, (), {}) if self.texts else None)

    def _check_value(self, get: Operation) -> Conflict | None:
        """Return a conflict if a get's value is impossible by itself, such as with a repeated or unwritten string."""
        texts, rest = self._split_into_written_strings(self._observed_value(get))
        missing = self.specification.missing
        if texts and missing != "" and texts[0] != missing and self.writers[texts[0]].function == "append":
            why = f"{render(texts[0])} was appended, so it comes after {render(missing)}, which a missing key holds"
            return self._impossible_value_conflict((*self._find_writers(texts[0]), get), why)
        before: set[Value] = set()
        for number, text in enumerate(texts):
            if text in before:
                return self._build_conflict([*self._find_writers(text), get], [text], f"{render(text)} was written once, and shows twice")
            before.add(text)
            if number and (text not in self.writers or self.writers[text].function == "put"):
                why = f"{render(text)} was not appended, so nothing comes before it"
                return self._build_conflict([*self._find_writers(texts[number - 1], text), get], [texts[number - 1], text], why)
        if rest == "" and (texts or missing == ""):
            return None
        good = self._find_writers(*(texts or self._last_put_before(get)))
        return self._impossible_value_conflict(
            (*(good if len(good) <= SHORT else ()), get), note_unwritten(rest, "nobody wrote {} to this key")
        )

    def _divergence_conflict(self, one: _Chain, other: _Chain) -> Conflict:
        """Build the conflict for two chains that diverge, or that contain the same append."""
        gets = (one.longest, other.longest)
        if one.head == other.head:
            theirs, mine = next(pair for pair in zip(one.texts, other.texts, strict=False) if pair[0] != pair[1])
            why = f"{other.longest.who}'s get shows {render(mine)} where {one.longest.who}'s get shows {render(theirs)}"
            together = [one.head, mine, theirs]
        else:
            within = set(one.texts)
            text = next(text for text in other.texts if text in within)
            why = f"{render(text)} was written once, and appears in two unrelated values"
            together = [one.head, other.head, text]
        return self._build_conflict([*self._find_writers(*together), *gets], together, why)

    def _order_conflict(self, chain: _Chain, places: Mapping[int, int]) -> Conflict:
        """Build the conflict for an operation that returned before an earlier operation of its chain was called."""
        gets: dict[int, list[Operation]] = {}
        for get in chain.gets:
            gets.setdefault(places[self._observed_length(get)], []).append(get)
        segments = [(0, gets.get(0, []))]
        for place, text in enumerate(chain.texts, 1):
            segments += [(place, self._find_writers(text)), (place, gets.get(place, []))]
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
                return self._inversion_conflict(chain, early, after, late, before)
            latest = max(latest, *(one.invoked for one in members))
        raise AssertionError(f"a chain was reported as out of order, but no inverted pair was found: {chain.texts}")

    def _inversion_conflict(self, chain: _Chain, early: Operation, after: int, late: Operation, before: int) -> Conflict:
        """Build the conflict for `early`, which returned before `late` was called but must be linearized after it.

        `after` and `before` are their positions in the chain, counted in strings.
        """
        if late.function != "get":
            text = chain.texts[before - 1]
            if early.function == "get":
                current = self._last_put_before(early)
                note = Note(f"{render(text)} was there before its {late.function} was invoked")
                return self._build_conflict([*self._find_writers(*current), late, early], [*current, text], note)
            newer = chain.texts[after - 1]
            why = f"a get shows {render(text)} before {render(newer)}, which was there first"
            return self._build_conflict([early, late, chain.longest], [text, newer], why)
        if early.function == "get":
            together = [chain.head, chain.texts[before]]
            why = f"{render(together[1])} was there before, and {late.who}'s get of {render(late.result)} does not show it"
            return self._build_conflict([*self._find_writers(*together), early, late], together, why)
        together = [chain.head, chain.texts[after - 1]]
        # Name the get, because the explanation may blame a different operation.
        why = f"{render(together[1])} had been appended before, and {late.who}'s get of {render(late.result)} does not show it"
        return self._build_conflict([*self._find_writers(*together), late, chain.longest], together, why)

    def _find_zone_bounds(self, zone: Zone) -> tuple[list[Operation], list[Value]]:
        """Return the operations that bound a zone and those that prove they share a chain, and then their strings."""
        earliest, latest, head = zone
        gets = [get for get in self.gets if self._find_initial_string(self._observed_value(get)) == head]
        if not gets:
            return self._find_writers(head), [head]
        chain = self._collect_chain(max(map(self._observed_value, gets), key=lambda value: len(value) if isinstance(value, str) else 0))
        members = [*self._find_writers(*chain.texts), *gets]
        ends = [one for one in members if earliest == one.completed][:1]
        if latest >= 0 and not (ends and ends[0].invoked == latest):
            ends += [one for one in members if one.invoked == latest][:1]
        # an append's argument is a pair
        appended: list[Value] = [one.argument[1] for one in ends if one.function == "append"]
        if appended:
            ends.append(chain.longest)
        return [*self._find_writers(head), *ends], [head, *appended]


@dataclass(frozen=True)
class ProjectedKey(Specification):
    """A model of one key that is projected onto the strings in `texts`.

    `shown` maps each get's result to its projection.  A result that is not in `shown` is impossible in every state.  `ignored` holds the
    functions that wrote other strings.
    """

    store: KeyValue
    texts: tuple[Value, ...]
    shown: Mapping[Value, tuple[Value, ...]]
    ignored: frozenset[str] = frozenset()

    @property
    def name(self) -> str:
        """The name of the original store."""
        return self.store.name

    @property
    def initial(self) -> State:
        """The projection of a missing key's value."""
        return (self.store.missing,) if self.store.missing in self.texts else ()

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a put or an append to the sequence of strings, or check a get's projection against it."""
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
        if not self.ignored and _join_strings(seen) == whole:
            return Refusal("key {} holds {}, not {}", call.argument, _join_strings(state), call.result)
        missing, more = ([text for text in one if text not in other] for one, other in ((state, seen), (seen, state)))
        if more and not missing:
            return Refusal("key {} does not hold {}, and the get shows it", call.argument, more[0])
        of = " and ".join(map(render, self.texts)).replace("{", "{{").replace("}", "}}")
        far = f"as far as {of} {'are' if len(self.texts) > 1 else 'is'} concerned, "
        if missing and not more:
            far = far if "put" in self.ignored else ""  # an ignored put may have overwritten the string
            return Refusal(f"{far}key {{}} holds {{}}, and the get does not show it", call.argument, missing[0])
        return Refusal(f"{far}key {{}} holds {{}}, not {{}}", call.argument, _join_strings(state), _join_strings(seen))

    def pure(self, call: Call) -> bool:
        """Return True for gets."""
        return call.function == "get"


def _join_strings(texts: tuple[Value, ...]) -> Value:
    return "".join(map(str, texts)) if all(isinstance(text, str) for text in texts) else texts[-1]
