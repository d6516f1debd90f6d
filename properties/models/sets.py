"""Sequential specifications of sets: one with per-element operations, and a grow-only set that is read as a whole.

They are separate models because the first can be checked element by element.  A read of the whole set relates all elements.
"""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass

from ..history import Operation, Value, equal_with_types, render, safe_repr
from ..specification import Call, Impossible, Refusal, Specification, SpecificationError, State, UnknownFunctionError

__all__ = ["GrowSet", "Set", "answer_of", "elements_of", "first_repeated_element"]


@dataclass(frozen=True)
class Set(Specification):
    """A set: `add(element)`, `remove(element)` and `contains(element) -> bool`.

    The set starts empty, and each element is checked separately.  `add` and `remove` may return whether they changed the set, as a bool or
    as 1 or 0.  Any other result is ignored, such as the element itself, which Jepsen returns.
    """

    @property
    def initial(self) -> State:
        """False, meaning that the element is absent."""
        return False

    def partition(self, operation: Operation) -> Hashable:
        """Return the operation's element."""
        element: Hashable = operation.argument
        return element

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a call to one element.  The state is whether the element is present."""
        if call.function not in ("add", "remove", "contains"):
            raise UnknownFunctionError(self.name, call.function, "add", "remove", "contains")
        answer = answer_of(call)
        if call.function == "contains":
            if answer is None:
                if call.known:
                    raise SpecificationError(f"{self.name}: contains returns true or false, not {render(call.result)}")
                return state
            return state if answer is state else _explain_refusal(state, call)
        adding = call.function == "add"
        # The element was present before an add that returned false, and before a remove that returned true.
        if answer is not None and (answer is adding) is state:
            return _explain_refusal(state, call)
        return adding

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return False unless `other` may add the element that `call` found present, or remove the one that it found absent.

        A call without a boolean result always gives True.
        """
        answer = answer_of(call)
        if answer is None:
            return True
        found = answer is (call.function != "add")
        return other.function == ("add" if found else "remove") and answer_of(other) is not False

    def pure(self, call: Call) -> bool:
        """Return True for `contains`, and for an add or a remove that reported no change."""
        return call.function == "contains" or answer_of(call) is False


def answer_of(call: Call | Operation) -> bool | None:
    """Return a call's boolean result, or None if it has none.  1 and 0 count as True and False, as in Redis.

    An `add` or `remove` that echoes its argument has no boolean result.  `contains` may return (element, answer), and a call on (key,
    element) may return (key, answer).
    """
    result, argument = call.result, call.argument
    if isinstance(result, tuple) and len(result) == 2:
        keyed = isinstance(argument, tuple) and len(argument) == 2
        if keyed and type(result[1]) is bool:
            if result[0] != argument[0] or equal_with_types(result, argument):
                return None
            return result[1]
        if call.function != "contains":
            return None
        result = result[1]
    elif call.function != "contains" and equal_with_types(result, argument):
        return None
    if isinstance(result, int) and result in (0, 1):
        return bool(result)
    return None


def _explain_refusal(state: State, call: Call) -> Refusal:
    """Explain why a call is illegal, given whether its element is present."""
    there = "is there already" if call.function == "add" else "is there"
    return Refusal("{} " + (there if state else "is not there"), call.argument)


@dataclass(frozen=True)
class GrowSet(Specification):
    """A grow-only set, as in Jepsen's set test: `add(element)`, and `read()`, which returns all elements.

    The set starts empty.  A read may list the elements in any order, but must not list one twice.

    Attributes:
        within: If given, ignore all other elements.  A linearizable history stays linearizable under this restriction.
    """

    within: frozenset[Value] | None = None

    @property
    def initial(self) -> State:
        """The empty set."""
        return frozenset()

    def step(self, state: State, call: Call) -> State | Refusal:
        """Add an element, or check that a read returned exactly the current elements."""
        assert isinstance(state, frozenset)
        if call.function == "add":
            return state if self.within is not None and call.argument not in self.within else state | {call.argument}
        if call.function != "read":
            raise UnknownFunctionError(self.name, call.function, "add", "read")
        if not call.known:
            return state
        shown = elements_of(call.result)
        seen = frozenset(shown)
        if len(seen) != len(shown):
            return Impossible("the read shows {} twice", first_repeated_element(shown))
        if self.within is not None:
            seen &= self.within
        if seen == state:
            return state
        missing = sorted(state - seen, key=safe_repr)
        if missing:
            return Refusal("{} is in the set, and the read does not show it", missing[0])
        return Refusal("{} is not in the set, and the read shows it", min(seen - state, key=safe_repr))

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` adds an element that the read `call` still needs.  Nothing helps once the set has an element too many."""
        assert isinstance(state, frozenset)
        if call.function != "read" or not call.known:
            return True
        shown = elements_of(call.result)
        seen = frozenset(shown) if self.within is None else frozenset(shown) & self.within
        return other.function == "add" and other.argument in seen and other.argument not in state and state <= seen

    def pure(self, call: Call) -> bool:
        """Return True for reads."""
        return call.function == "read"


def first_repeated_element(shown: Iterable[Value]) -> Value:
    """Return the first element that repeats an earlier one, or None."""
    seen = set()
    for element in shown:
        if element in seen:
            return element
        seen.add(element)
    return None


def elements_of(result: Value) -> Sequence[Value]:
    """Return the elements in the result of a whole-set read.

    Raises:
        SpecificationError: the result is neither a tuple nor a frozenset.
    """
    if isinstance(result, tuple):
        return result
    if isinstance(result, frozenset) and isinstance(result, Iterable):
        return sorted(result, key=safe_repr)
    raise SpecificationError(f"GrowSet: read returns all elements of the set, not {render(result)}")
