"""A queue that delivers each value once, in any order (Knossos's `unordered-queue`, Jepsen's `queue`).

A dequeue with an unknown outcome may have removed any value, so it has several possible next states.  `UnorderedQueue` tracks all of them:
its state is a set of multisets, and each known result keeps those that fit.  If no dequeue found the queue empty, unknown dequeues can be
ignored.  Histories with unique values need no search (see `linearizability/specialized/unordered_queue.py`).
"""

from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from typing import ClassVar

from ..history import Operation, Value, render
from ..specification import Call, NotEmpty, Refusal, Specification, SpecificationError, State, UnknownFunctionError

__all__ = ["UnorderedQueue"]

type Bag = "frozenset[tuple[Value, int]]"
"""A multiset, as (value, count) pairs."""

EMPTY: Bag = frozenset()

UNTAKEN = sentinel("UNTAKEN")
"""A placeholder for any value that no dequeue returned."""


@dataclass(frozen=True)
class UnorderedQueue(Specification):
    """An unordered queue: `enqueue(value)`, and `dequeue()`, which returns any value in the queue, or None if it is empty.

    Attributes:
        forgetful: Treat dequeues with unknown outcomes as no-ops.  This is exact if no dequeue returned None.
    """

    forgetful: bool = False
    puts: ClassVar[tuple[str, ...]] = ("enqueue",)
    takes: ClassVar[tuple[str, ...]] = ("dequeue",)

    @property
    def initial(self) -> State:
        """The state whose only possible content is the empty multiset."""
        return frozenset((EMPTY,))

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply an enqueue or a dequeue to each possible content of the queue."""
        assert isinstance(state, frozenset)
        if call.function in self.puts:
            if call.argument is None:
                raise SpecificationError(
                    f"{self.name}: {call.function} needs a value other than nil, because {self.takes[0]} returns nil when it is empty"
                )
            return frozenset(_adjust_count(bag, call.argument, 1) for bag in state)
        if call.function not in self.takes:
            raise UnknownFunctionError(self.name, call.function, *self.puts, *self.takes)
        if not call.known:
            taken = (_adjust_count(bag, value, -1) for bag in state for value, _times in bag)
            return state if self.forgetful else state.union(taken)
        if call.result is None:
            return frozenset((EMPTY,)) if EMPTY in state else NotEmpty(_example_value(state))
        left = frozenset(_adjust_count(bag, call.result, -1) for bag in state if any(value == call.result for value, _times in bag))
        return left or Refusal("{} is not in it", call.result)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return True if `other` enqueues the value that `call` dequeued, or is a dequeue when `call` found the queue empty."""
        if call.function not in self.takes or not call.known:
            return True
        return other.function in self.takes if call.result is None else other.function in self.puts and other.argument == call.result

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Replace every value that no dequeue returned with one placeholder."""
        taken = {call.result for call in calls if call.function in self.takes and call.known}

        def reduce(state: State) -> State:
            assert isinstance(state, frozenset)
            return frozenset(_merge_untaken(bag, taken) for bag in state)

        return reduce

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """Return a copy that ignores unknown dequeues, unless some dequeue found the queue empty."""
        found = any(one.function in self.takes and one.ok and one.result is None for one in operations)
        if found:
            return self
        other = copy(self)
        object.__setattr__(other, "forgetful", True)  # `replace` would fail for a subclass with a different constructor
        return other


def _adjust_count(bag: Bag, value: Value, by: int) -> Bag:
    times = by + next((times for held, times in bag if held == value), 0)
    others = [pair for pair in bag if pair[0] != value]
    return frozenset([*others, (value, times)] if times else others)


def _example_value(state: frozenset[Bag]) -> Value:
    """Pick, deterministically, a value that may be in the queue."""
    return min(_possible_values(state), key=render)


def _possible_values(state: frozenset[Bag]) -> Iterator[Value]:
    return (value for bag in state for value, _times in bag)


def _merge_untaken(bag: Bag, taken: set[Value]) -> Bag:
    kept = [pair for pair in bag if pair[0] in taken]
    others = sum(times for value, times in bag if value not in taken)
    return frozenset([*kept, (UNTAKEN, others)] if others else kept)
