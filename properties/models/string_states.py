"""Compact states for searching a key-value history with appends.

A key with n appends has n values, whose total length is quadratic.  But only a prefix of some get's result matters to the search.  Any
other value can never be read, and only a put or a delete replaces it.  So a state is a `Place`: the index of a result and a prefix length.
Only results that are not prefixes of others are kept, and a shared prefix always refers to the first of them.  Equal values therefore have
equal places.

Cost: memory is proportional to the history, which holds those results anyway.  A step compares the appended string with each result that
shares the current prefix.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import NamedTuple, Protocol

from ..history import Value
from ..specification import Call, Refusal, Specification, State

__all__ = ["Prefixes", "is_missed_delete"]

REFUSED = Refusal("the key holds another value")


class Place(NamedTuple):
    """A string value, represented as the first `length` characters of the result with index `text`."""

    text: int
    length: int


class Whole(NamedTuple):
    """A non-string value, which is stored whole.  Appending to it is an error."""

    value: Value


NOWHERE = Place(-1, 0)
"""The single state for all strings that are not a prefix of any result."""

type CompactState = Place | Whole


class Store(Protocol):
    """The interface of `KeyValue` that this module needs."""

    @property
    def missing(self) -> Value:
        """The value of an absent key."""
        ...

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a call to the value of one key."""
        ...


class Prefixes(Specification):
    """A compact equivalent of `store` for the given calls on one key.  It is meant for the search, and does not explain its refusals."""

    def __init__(self, store: Store, calls: Sequence[Call]) -> None:
        self._store = store
        results = [call.result for call in calls if call.function == "get" and call.known]
        self._texts = _drop_prefixes({value for value in (store.missing, *results) if isinstance(value, str)})
        self._shared = [_common_prefix_length(left, right) for left, right in pairwise(self._texts)]
        self._result_states = {result: self._encode_state(result) for result in (store.missing, *results)}
        self._last: dict[tuple[Value, Place], int] = {}

    @property
    def initial(self) -> State:
        """The state for the value of an absent key."""
        return self._result_states[self._store.missing]

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a call as `KeyValue.step` does, but on compact states."""
        if call.function == "get":
            if not call.known or state == self._result_states[call.result] or (call.result is None and state == self.initial):
                return state
            return REFUSED
        if call.function == "delete":
            return REFUSED if is_missed_delete(call) and state != self.initial else self.initial
        assert isinstance(call.argument, tuple)
        text: Value = call.argument[1]
        if call.function == "put":
            return self._encode_state(text)
        if isinstance(state, Whole) or not isinstance(text, str):
            return self._store.step(state.value if isinstance(state, Whole) else "", call)  # raises the appropriate error
        assert isinstance(state, Place)
        return state if state == NOWHERE else self._append(state, text)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` may append a missing piece of the value that the get `call` returned, or reset the key to a prefix of it."""
        if call.function != "get" or other.function == "get":
            return call.function != "get"
        awaited = self._result_states[self._store.missing if call.result is None else call.result]
        text = self._store.missing if other.function == "delete" else other.argument[1]
        if isinstance(awaited, Whole) or isinstance(state, Whole) or not isinstance(text, str):
            return True
        assert isinstance(state, Place)
        if other.function in ("delete", "put"):
            return self._texts[awaited.text].startswith(text, 0, awaited.length)
        if state == NOWHERE or state.length > awaited.length or self._first_result_with_prefix(awaited.text, state.length) != state.text:
            return False
        at = (text, awaited)
        if at not in self._last:
            self._last[at] = self._texts[awaited.text].rfind(text, 0, awaited.length)
        return self._last[at] >= state.length

    def pure(self, call: Call) -> bool:
        """Return True for gets, and for deletes that found no key."""
        return call.function == "get" or is_missed_delete(call)

    def _encode_state(self, value: Value) -> CompactState:
        if not isinstance(value, str):
            return Whole(value)
        number = bisect_left(self._texts, value)
        return Place(number, len(value)) if self._texts[number : number + 1] and self._texts[number].startswith(value) else NOWHERE

    def _append(self, state: Place, text: str) -> Place:
        """Return the state after appending `text`, or `NOWHERE` if no result continues that way."""
        number, length = state
        if not length:
            following = self._encode_state(text)
            assert isinstance(following, Place)
            return following
        while not self._texts[number].startswith(text, length):
            if number == len(self._shared) or self._shared[number] < length:
                return NOWHERE
            number += 1
        return Place(number, length + len(text))

    def _first_result_with_prefix(self, number: int, length: int) -> int:
        """Return the index of the first result that shares its first `length` characters with result `number`."""
        if not length:
            return 0
        while number and self._shared[number - 1] >= length:
            number -= 1
        return number


def is_missed_delete(call: Call) -> bool:
    """Return True for a delete that has found no key."""
    return call.function == "delete" and call.result is False and call.known


def _drop_prefixes(texts: Iterable[str]) -> list[str]:
    """Return the strings in sorted order, without those that are prefixes of others."""
    ordered = sorted(texts)
    return [text for text, following in pairwise([*ordered, ""]) if not following or not following.startswith(text)]


def _common_prefix_length(left: str, right: str) -> int:
    """Return the length of the common prefix of two strings."""
    low, high = 0, min(len(left), len(right))
    while low < high:
        middle = (low + high + 1) // 2
        if right.startswith(left[low:middle], low):
            low = middle
        else:
            high = middle - 1
    return low
