"""A key-value store and a lock as sequential specifications."""

from bisect import bisect_left
from collections.abc import Callable, Hashable, Iterable, Sequence
from copy import copy
from dataclasses import dataclass

from ..history import FAIL, Operation, Value, render
from ..specification import (
    ArgumentError,
    Call,
    NotStringError,
    Refusal,
    Specification,
    State,
    UnknownFunctionError,
    call_of,
)
from .attempts import Lock
lazy from .string_states import Prefixes, is_missed_delete

__all__ = ["KeyValue", "Mutex", "settle_absence"]

ASKED_BY_KEY = frozenset({"delete", "get"})
"""Functions whose argument is the key alone."""


@dataclass(frozen=True)
class KeyValue(Specification):
    """A key-value store: `get(key) -> value`, `put((key, value))`, `append((key, text))` and `delete(key)`.

    Each key is checked separately.  A `delete` that returned false has found the key absent.  A state is the whole value of one key, but
    the search uses a more compact form (`Prefixes`).

    Attributes:
        missing: The value of an absent key.  A `get` of such a key may also return None.  The default is the empty string, so that `append`
            works on new keys, as in MIT 6.824's key-value service and Porcupine's model of it.  One history must show absence in one way:
            once a `get` has shown it as None, this value is legal only if it was written.  If a crash could leave an empty value in a
            history without such a `get`, use `KeyValue(missing=None)`.
    """

    missing: Value = ""

    @property
    def initial(self) -> State:
        """The value of a key before its first write."""
        return self.missing

    def partition(self, operation: Operation) -> Hashable:
        """Return the operation's key.

        Raises:
            SpecificationError: the function is unknown, or the argument has no key.
        """
        if operation.function in ASKED_BY_KEY:
            key: Hashable = operation.argument
            return key
        argument = operation.argument
        if operation.function in ("append", "put") and isinstance(argument, tuple) and len(argument) == 2:
            first: Value = argument[0]
            return first
        return self._kp_extract_key(call_of(operation))  # raises the appropriate error

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a call to the value of one key."""
        if call.function == "get":
            if not call.known or state == call.result or (call.result is None and state == self.missing):
                return state
            return Refusal("key {} holds {}, not {}", self._kp_extract_key(call), state, call.result)
        if call.function == "delete":
            if is_missed_delete(call) and state != self.missing:
                return Refusal("key {} holds {}, so this delete could not miss it", call.argument, state)
            return self.missing
        self._kp_extract_key(call)
        assert isinstance(call.argument, tuple)
        value: Value = call.argument[1]
        if call.function == "put":
            return value
        if isinstance(state, str | None) and isinstance(value, str):
            return (state or "") + value
        raise NotStringError(f"{self.name}: append joins strings, not {render(state)} and {render(value)}")

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` may append a missing piece of the value that the get `call` returned, or reset the key to a prefix of it."""
        awaited = self.missing if call.result is None else call.result
        if call.function != "get" or other.function == "get" or not isinstance(awaited, str) or not isinstance(state, str):
            return call.function != "get" or other.function != "get"
        value = other.argument[1] if isinstance(other.argument, tuple) else None
        if other.function == "delete":
            value = self.missing
        if not isinstance(value, str):
            return True
        if other.function in ("delete", "put"):
            return awaited.startswith(value)
        return awaited.startswith(state) and awaited.find(value, len(state)) >= 0

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Merge all strings that are not a prefix of any get's result.  No append can make such a string readable."""
        values = {call.result for call in calls if call.function == "get" and call.known}
        if None in values or any(map(is_missed_delete, calls)):
            values.add(self.missing)
        texts = sorted(value for value in values if isinstance(value, str))
        # Pick a placeholder that is not a prefix of any result, and so stays unreadable after appends.
        beginnings = {text[:1] for text in texts}
        unread = next(chr(code) for code in range(0xE000, 0xF900) if chr(code) not in beginnings)

        def reduce(state: State) -> State:
            if not isinstance(state, str):
                return state
            place = bisect_left(texts, state)
            if place < len(texts) and texts[place].startswith(state):
                return state
            return unread

        return reduce

    def condensed(self, calls: Sequence[Call]) -> Specification:
        """Return a model whose states are positions in the results of gets.  Subclasses keep their own states."""
        appends_to_none = self.missing is None and any(call.function == "append" for call in calls)
        return Prefixes(self, calls) if type(self) is KeyValue and not appends_to_none else self

    def pure(self, call: Call) -> bool:
        """Return True for gets, and for deletes that found no key."""
        return call.function == "get" or is_missed_delete(call)

    def _kp_extract_key(self, call: Call) -> Value:
        if call.function in ASKED_BY_KEY:
            return call.argument
        if call.function not in ("put", "append"):
            raise UnknownFunctionError(self.name, call.function, "get", "put", "append", "delete")
        if isinstance(call.argument, tuple) and len(call.argument) == 2:
            return call.argument[0]
        raise ArgumentError(self.name, call.function, "(key, value)", call.argument)


def settle_absence(specification: Specification, operations: Iterable[Operation]) -> Specification:
    """Return a `KeyValue` whose absent keys are None if the history shows one so, and also has the value `missing`.  Else return the argument.

    Otherwise a torn, empty value would pass for an absent key, and a lost write of an empty value for a stored one.
    """
    if not isinstance(specification, KeyValue) or specification.missing is None:
        return specification
    missing = specification.missing
    has_missing = has_append = False
    absent: list[Operation] = []
    first_none: dict[Value, int] = {}
    for one in operations:
        if one.function == "get" and one.ok:
            has_missing |= one.result == missing
            if one.result is None:
                absent.append(one)
        elif isinstance(one.argument, tuple) and len(one.argument) == 2 and one.function in ("put", "append"):
            key, value = one.argument
            has_missing |= value == missing
            has_append |= one.function == "append"
            if value is None:
                first_none[key] = min(one.invoked, first_none.get(key, one.invoked))
    if not has_missing or (has_append and missing != ""):  # an append would need `missing` as its prefix
        return specification
    if all(get.argument in first_none and first_none[get.argument] < (get.completed or 0) for get in absent):
        return specification  # each None may be a stored value
    settled = copy(specification)  # a subclass may have another constructor
    object.__setattr__(settled, "missing", None)
    return settled


@dataclass(frozen=True)
class Mutex(Lock):
    """A lock without an owner: `acquire()` and `release()`.

    The lock starts free.  Any process may release it, as in Knossos's `mutex`.  A call that returns false was rejected, which must fit
    the state too.
    """

    @property
    def initial(self) -> State:
        """False, meaning that the lock is free."""
        return False

    def step(self, state: State, call: Call) -> State | Refusal:
        """Acquire a free lock or release a held one.  A call with an unknown outcome is always legal, because it may have had no effect."""
        if call.outcome is FAIL:
            return self._kp_step_rejected(state, call)
        if call.function not in ("acquire", "release"):
            raise UnknownFunctionError(self.name, call.function, "acquire", "release")
        acquire = call.function == "acquire"
        if state is not acquire or not call.known:
            return acquire
        return Refusal("the lock is held already") if acquire else Refusal("the lock is free, so there is nothing to release")

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return True if one call is an acquire and the other a release, or if `call` was rejected."""
        return call.outcome is FAIL or other.function != call.function
