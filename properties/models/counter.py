"""A counter as a sequential specification."""

from dataclasses import dataclass

from ..history import Value, render
from ..specification import ArgumentError, Call, Refusal, Specification, SpecificationError, State, UnknownFunctionError

__all__ = ["CHANGES", "SIGNS", "Counter"]

SIGNS = {"add": 1, "inc": 1, "incr": 1, "increment": 1, "dec": -1, "decr": -1, "decrement": -1}
"""The functions that add to a counter, each with the sign of its amount."""

CHANGES = frozenset({"cas", "reset", "set", "write", *(name for one in SIGNS for name in (f"{one}-and-get", f"get-and-{one}"))})
"""Other functions that change a counter.  Filtering them out of a history can make the verdict wrong."""


@dataclass(frozen=True)
class Counter(Specification):
    """A counter: `add(n)`, `inc()`, `dec()` and `read() -> n`.

    `inc` and `dec` take an optional amount, 1 by default.  They can also be spelled `incr`, `decr`, `increment` and `decrement`.

    Attributes:
        initial_value: The starting value.  A read of this value may also return None.
    """

    initial_value: int = 0

    @property
    def initial(self) -> State:
        """The counter's starting value."""
        return self.initial_value

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply an addition, or check a read against the current value."""
        if call.function == "read":
            if not call.known or state == call.result or (call.result is None and state == self.initial_value):
                return state
            if not isinstance(call.result, int | float | None):
                raise SpecificationError(f"{self.name}: read returns a number, not {render(call.result)}")
            return Refusal("the counter is {}, while the read returned {}", state, call.result)
        assert isinstance(state, int | float)
        return state + self.amount(call.function, call.argument)

    def amount(self, function: str, argument: Value) -> int | float:
        """Return the signed amount that a call adds to the counter.

        Raises:
            SpecificationError: the function is unknown, or the argument is not a number.
        """
        sign = SIGNS.get(function)
        if sign is None:
            raise UnknownFunctionError(self.name, function, *SIGNS, "read")
        if argument is None and function != "add":
            return sign
        if isinstance(argument, bool) or not isinstance(argument, int | float):
            raise ArgumentError(self.name, function, "a number", argument)
        return sign * argument

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return True if `other` moves the counter towards the value that the read `call` returned."""
        if call.function != "read" or not isinstance(call.result, int | float) or not isinstance(state, int | float):
            return True
        if other.function == "read":
            return False
        amount = self.amount(other.function, other.argument)
        return amount > 0 if call.result > state else amount < 0

    def pure(self, call: Call) -> bool:
        """Return True for reads."""
        return call.function == "read"
