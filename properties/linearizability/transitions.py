"""Memoize a specification's steps, with states and calls interned as small integers, like Knossos's `memo`.

`step` is pure, and a search reaches the same pair of state and call thousands of times.  The table has one dictionary per call, because a
dense table would be quadratic in size when all values are unique.
"""

from collections.abc import Sequence

from ..history import Operation, Value, call_text, render, safe_repr
from ..specification import Call, Refusal, Specification, SpecificationError, State, call_of
from ..values.kinds import SCALARS, Snapshot
from ..values.parts import list_parts
from .suffix_model import find_plain_model

__all__ = ["TransitionTable", "enumerate_states"]

STATES, ASKED, CELLS = 256, 200_000, 4_000_000
"""The limits for enumerating a model: its states, its states times calls, and its states times the history's returns."""


class TransitionTable:
    """A lazily filled transition table for the calls of some operations.

    States are condensed and reduced (see `Specification`).  State 0 is the initial one.

    Attributes:
        classes: The call number of each operation.
        plain: The model, if it is a plain class.  It is run only in states that the history can reach.
        next: For each call, a map from a state to the next state, or to -1 for a refusal.  `step` fills in missing entries.

    Raises:
        SpecificationError: an operation does not fit the specification.
    """

    def __init__(self, specification: Specification, operations: Sequence[Operation]) -> None:
        self.calls: list[Call] = []
        self.next: list[dict[int, int]] = []
        self.pure: list[bool] = []
        self.demanding: list[bool] = []  # per call: it is a completed read, or was refused in some state
        self.requests: list[int] = []  # per call: an id for its function and argument, ignoring the result
        self.skip = -1
        self._distances: dict[tuple[int, int], float] = {}
        self.specification = specification
        self.plain = find_plain_model(specification)
        self.classes = self._intern_calls(operations)
        self.specification = specification = specification.condensed(self.calls)
        self._reduce = specification.reducer(self.calls)
        initial = specification.initial if self._reduce is None else self._reduce(specification.initial)
        self.states: list[State] = [initial]
        self._numbers: dict[State, int] = {initial: 0}

    def _intern_calls(self, operations: Sequence[Operation]) -> list[int]:
        # Include the types in the keys, because True equals 1 but a specification may treat them differently.
        numbers: dict[tuple[Call, Value, Value], int] = {}
        requests: dict[tuple[str, Value, Value], int] = {}
        classes = []
        for operation in operations:
            call = call_of(operation)
            if self.plain is None:
                seen = call
                argument_type = _type_signature(call.argument)
            else:
                # Calls of a plain class are equal if they differ only in arguments that it ignores, such as request ids.
                seen = call._replace(argument=self.plain.make_request(call).argument)
                argument_type = _describe_exactly(seen.argument)
            number = numbers.setdefault((seen, argument_type, _type_signature(call.result)), len(numbers))
            if number == len(self.calls):
                # Validate the call now, because the search may end without ever reaching it.
                if self.plain is None:
                    self._call_step(self.specification.initial, call)
                pure = self.specification.pure(call)
                self.calls.append(call)
                self.next.append({})
                self.pure.append(pure)
                self.demanding.append(pure and call.known)
                self.requests.append(requests.setdefault((call.function, seen.argument, argument_type), len(requests)))
            classes.append(number)
        return classes

    def add_skip(self) -> int:
        """Add a no-op call that belongs to no operation, and return its number."""
        self.skip = len(self.next)
        self.next.append({})
        self.requests.append(-1)
        return self.skip

    def step(self, call: int, state: int) -> int:
        """Return the next state's number, or -1 if the specification refuses the call."""
        if call == self.skip:
            return state
        known = self.next[call].get(state)
        if known is not None:
            return known
        following = self._call_step(self.states[state], self.calls[call])
        if isinstance(following, Refusal):
            number = -1
            self.demanding[call] = True
        else:
            if self._reduce is not None:
                following = self._reduce(following)
            number = self._numbers.setdefault(following, len(self.states))
            if number == len(self.states):
                self.states.append(following)
        self.next[call][state] = number
        return number

    def measure(self, call: int, state: int) -> float:
        """Estimate how far a plain class's result is from that of a call."""
        assert self.plain is not None
        if (call, state) not in self._distances:
            self._distances[call, state] = self.plain.measure(self.states[state], self.calls[call])
        return self._distances[call, state]

    def _call_step(self, state: State, call: Call) -> State | Refusal:
        try:
            return self.specification.step(state, call)
        except Exception as error:
            if not isinstance(error, SpecificationError):  # that error has its own context
                shown = f"{call_text(call.function, call.argument)} -> {render(call.result)} in the state {safe_repr(state):.200}"
                error.add_note(f"{self.specification.name}.step was asked for {shown}")
            raise


def enumerate_states(steps: TransitionTable, returns: int) -> TransitionTable | None:
    """Fill in the table for every reachable state, and return it.  Return None if it is too large, or a pure call changes a state."""
    calls = range(len(steps.calls))
    state = 0
    while state < len(steps.states):
        for call in calls:
            following = steps.step(call, state)
            if following >= 0 and following != state and steps.pure[call]:
                return None
        state += 1
        known = len(steps.states)
        if known > STATES or known * max(len(calls) ** 2, 1) > ASKED * 10 or known * len(calls) > ASKED or known * returns > CELLS:
            return None
    return steps


def _type_signature(value: Value) -> Value:
    """Return the type of a value, recursing into tuples and snapshots."""
    if type(value) is tuple:
        return tuple(map(_type_signature, value))
    if isinstance(value, Snapshot):
        return type(value), *map(_type_signature, list_parts(value) or ())
    return type(value)


def _describe_exactly(value: Value) -> Value:
    """Return a key that also has what `==` ignores and a method can read, such as a dict's order or a field with `compare=False`."""
    kind = type(value)
    if kind in SCALARS:
        return kind, value
    parts = list_parts(value)
    if parts is None:
        return kind, safe_repr(value)
    return kind, *map(_describe_exactly, parts)
