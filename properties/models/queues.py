"""Sequential specifications of FIFO queues, priority queues and stacks.

The three differ only in which value is removed next.  Removing from an empty container returns None, so None cannot be inserted.  A removal
with an unknown outcome removes the next value, if there is one.

A state is a tuple of the whole contents, so a step takes time linear in the container's size.  Histories with unique values usually need no
search (see `linearizability/specialized`).

The function names are Jepsen's: `:enqueue`, `:dequeue`, `:push`, `:pop`, `:insert` and `:poll`.  Jepsen's `:drain` is not an atomic
operation, but a series of dequeues at unrecorded times.
"""

from abc import abstractmethod
from bisect import insort
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar

from ..history import Value, render
from ..specification import Call, NotEmpty, Refusal, Specification, SpecificationError, State, UnknownFunctionError

__all__ = ["Container", "FifoQueue", "PriorityQueue", "Stack"]

UNTAKEN = sentinel("UNTAKEN")
"""A placeholder for any value that no removal returned."""


@dataclass(frozen=True)
class Container(Specification):
    """Base class of queues and stacks.  `puts` names the functions that insert a value, and `takes` those that remove the next one."""

    puts: ClassVar[tuple[str, ...]] = ()
    takes: ClassVar[tuple[str, ...]] = ()

    @property
    def initial(self) -> State:
        """The empty container."""
        return ()

    def step(self, state: State, call: Call) -> State | Refusal:
        """Insert a value, or remove the next one and check it against the call's result."""
        assert isinstance(state, tuple)
        if call.function in self.puts:
            if call.argument is None:
                raise SpecificationError(
                    f"{self.name}: {call.function} needs a value other than nil, because {self.takes[0]} returns nil when it is empty"
                )
            return self.put(state, call.argument)
        if call.function not in self.takes:
            raise UnknownFunctionError(self.name, call.function, *self.puts, *self.takes)
        if call.known and call.result is None:
            return NotEmpty(self.next(state)) if state else state
        if not state:
            return Refusal("{} is not in it", call.result) if call.known else state
        if call.known and self.next(state) != call.result:
            return Refusal("{} is next, not {}", self.next(state), call.result)
        return self.rest(state)

    @abstractmethod
    def put(self, state: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
        """Return the state with `value` inserted."""
        ...

    @abstractmethod
    def next(self, state: tuple[Value, ...]) -> Value:
        """Return the value that would be removed next.  `state` must not be empty."""
        ...

    @abstractmethod
    def rest(self, state: tuple[Value, ...]) -> tuple[Value, ...]:
        """Return the state without its next value."""
        ...

    def pure(self, call: Call) -> bool:
        """Return True for a removal that found the container empty."""
        return call.function in self.takes and call.known and call.result is None


class _OrderedContainer(Container):
    """A container in which inserting one value never moves another value closer to being removed."""

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` inserts the absent value that `call` removes, or else removes the value that is currently next.

        The next value blocks all others until it is removed.
        """
        assert isinstance(state, tuple)
        if call.function not in self.takes:
            return True
        if call.known and call.result is not None and call.result not in state:
            return other.function in self.puts and other.argument == call.result
        return other.function in self.takes and bool(state) and (not other.known or other.result == self.next(state))


class _InsertionOrderedContainer(_OrderedContainer):
    """A container whose order does not depend on its values, so values that are never removed are interchangeable."""

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Replace every value that no removal returned with one placeholder."""
        taken = {call.result for call in calls if call.function in self.takes and call.known}

        def reduce(state: State) -> State:
            assert isinstance(state, tuple)
            return tuple([value if value in taken else UNTAKEN for value in state])

        return reduce


@dataclass(frozen=True)
class FifoQueue(_InsertionOrderedContainer):
    """A first-in, first-out queue: `enqueue(value)` and `dequeue() -> value`, which is None if the queue is empty."""

    puts: ClassVar[tuple[str, ...]] = ("enqueue",)
    takes: ClassVar[tuple[str, ...]] = ("dequeue",)

    def put(self, state: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
        """Return the queue with `value` at the back."""
        return (*state, value)

    def next(self, state: tuple[Value, ...]) -> Value:
        """Return the value at the front."""
        return state[0]

    def rest(self, state: tuple[Value, ...]) -> tuple[Value, ...]:
        """Return the queue without its front value."""
        return state[1:]


@dataclass(frozen=True)
class Stack(_InsertionOrderedContainer):
    """A last-in, first-out stack: `push(value)` and `pop() -> value`, which is None if the stack is empty."""

    puts: ClassVar[tuple[str, ...]] = ("push",)
    takes: ClassVar[tuple[str, ...]] = ("pop",)

    def put(self, state: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
        """Return the stack with `value` on top."""
        return (*state, value)

    def next(self, state: tuple[Value, ...]) -> Value:
        """Return the top value."""
        return state[-1]

    def rest(self, state: tuple[Value, ...]) -> tuple[Value, ...]:
        """Return the stack without its top value."""
        return state[:-1]

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Apply the rule for queues.  Pushing another copy of the popped value also enables the pop."""
        again = other.function in self.puts and call.result is not None and other.argument == call.result
        return again or super().may_enable(state, call, other)


@dataclass(frozen=True)
class PriorityQueue(_OrderedContainer):
    """A priority queue: `insert(value)` or `enqueue`, and `poll()` or `dequeue`, which returns the least value, or None if empty.

    The least value has the highest priority, as in Java's `PriorityQueue` and in `heapq`.  Values must be comparable: numbers, strings or
    (priority, item) pairs.  Pairs with equal priority are ordered by item.

    Attributes:
        greatest_first: Remove the greatest value first instead.
    """

    greatest_first: bool = False
    puts: ClassVar[tuple[str, ...]] = ("insert", "enqueue")
    takes: ClassVar[tuple[str, ...]] = ("poll", "dequeue")

    def put(self, state: tuple[Value, ...], value: Value) -> tuple[Value, ...]:
        """Return the state with `value` inserted in ascending order."""
        values: list[Any] = [*state]  # any comparable type
        try:
            insort(values, value)
        except TypeError:
            raise SpecificationError(
                f"{self.name}: {render(value)} and {render(values[0])} do not compare, so neither has the higher priority"
            ) from None
        return tuple(values)

    def next(self, state: tuple[Value, ...]) -> Value:
        """Return the least value, or the greatest if `greatest_first` is set."""
        return state[-1] if self.greatest_first else state[0]

    def rest(self, state: tuple[Value, ...]) -> tuple[Value, ...]:
        """Return the state without its highest-priority value."""
        return state[:-1] if self.greatest_first else state[1:]
