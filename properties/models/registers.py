"""Sequential specifications of registers: read/write, compare-and-set, and several registers with transactions.

`MultiRegister` starts with unknown values by default, because a recording rarely includes the store's earlier contents.  The first read of
a key fixes its value.  This is the only case in which a read changes a register's state.
"""

from collections.abc import Callable, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from typing import Any

from ..history import FAIL, INFO, OK, Operation, Outcome, Value, render
from ..rejections import RETURNS
from ..specification import ArgumentError, Call, Refusal, Specification, SpecificationError, State, UnknownFunctionError
from .attempts import AttemptModel

__all__ = ["CasRegister", "MultiRegister", "Register"]

UNREAD = sentinel("UNREAD")
"""A placeholder for any value that no read returned."""

UNKNOWN: Any = ...
"""A placeholder for an initial value that was not specified."""


@dataclass(frozen=True)
class Register(Specification):
    """A read/write register: `write(value)` and `read() -> value`.

    Attributes:
        initial_value: The value before the first write.

    Example:
        >>> Register().step(None, Call("write", 5))
        5
        >>> Register().step(5, Call("read", None, 7))
        Refusal('the register holds 5, not 7')
    """

    initial_value: Value = None

    @property
    def initial(self) -> State:
        """The value before any write."""
        return self.initial_value

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a write, or check a read against the current value."""
        function, argument, result, outcome = call  # unpacking is much faster than four attribute lookups
        if function == "write":
            return argument
        if function == "read":
            return _step_read(state, result, outcome)
        raise UnknownFunctionError(self.name, function, "read", "write")

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return False if `call` is a read and `other` does not write the value that it returned."""
        return call.function != "read" or (other.function == "write" and other.argument == call.result)

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Replace every value that no read returned with one placeholder."""
        return _make_unread_value_reducer({call.result for call in calls if call.function == "read" and call.known})

    def pure(self, call: Call) -> bool:
        """Return True for reads."""
        return call.function == "read"


@dataclass(frozen=True)
class CasRegister(AttemptModel):
    """A compare-and-set register: `write(value)`, `read() -> value` and `cas((expected, new))`, which is `ok` if it replaced the value.

    A cas that returns false was rejected, so the register did not hold the expected value at that moment.

    Attributes:
        initial_value: The value before the first write.
        failed_cas_observes: If False, a cas that ends `fail` is dropped, as in Knossos.  This never rejects a correct
            history.  If True, the register did not hold the expected value at that moment, as in Porcupine's etcd model.  This finds
            more violations, but is sound only if `fail` always means a failed comparison.  A failed cas with an error, such as
            "not leader", is dropped in both cases.
        cas_returns: The meaning of a cas result, for recorded histories in which a rejected cas also ends `ok`: `changed`, `old`, `new` or
            `nothing`.  By default it is inferred from the results.
    """

    initial_value: Value = None
    failed_cas_observes: bool = False
    cas_returns: str = ""

    def __post_init__(self) -> None:
        """Validate `cas_returns`.

        Raises:
            SpecificationError: `cas_returns` is not a known convention.
        """
        if self.cas_returns and self.cas_returns not in RETURNS:
            raise SpecificationError(f"a cas returns one of {', '.join(RETURNS)}, and not {render(self.cas_returns)}")

    @property
    def initial(self) -> State:
        """The value before any write."""
        return self.initial_value

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a read, a write or a cas.  A cas replaces the value only if it equals the expected one."""
        function, argument, result, outcome = call
        if function == "read":
            return _step_read(state, result, outcome)
        if function == "write":
            return argument
        if function != "cas":
            raise UnknownFunctionError(self.name, function, "read", "write", "cas")
        if not isinstance(argument, tuple) or len(argument) != 2:
            raise ArgumentError(self.name, "cas", "(expected, new)", argument)
        expected, new = argument
        if state == expected:
            return Refusal("the register holds {}, so this cas could not fail", state) if outcome is FAIL else new
        return Refusal("the register holds {}, and it expects {}", state, expected) if outcome is OK else state

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return False if `call` is an ok read or cas, and `other` cannot write the value that `call` needs."""
        if call.outcome is not Outcome.OK or call.function == "write":
            return True
        awaited = call.result if call.function == "read" else _second_last_item(call.argument)
        if other.function == "cas":
            return other.outcome is not Outcome.FAIL and _last_item(other.argument) == awaited
        return other.function == "write" and other.argument == awaited

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Replace every value that no read returned and no cas expected with one placeholder."""
        seen = {call.result for call in calls if call.function == "read" and call.known}
        return _make_unread_value_reducer(seen | {_second_last_item(call.argument) for call in calls if call.function == "cas"})

    def evidence_of_failure(self, operation: Operation) -> bool:
        """Return True for a cas that returned false, or that failed without an error if `failed_cas_observes` is set."""
        if super().evidence_of_failure(operation):
            return True
        return self.failed_cas_observes and operation.function == "cas" and operation.error is None

    def pure(self, call: Call) -> bool:
        """Return True for reads and failed compare-and-sets."""
        return call.function == "read" or call.outcome is Outcome.FAIL


def _make_unread_value_reducer(seen: AbstractSet[Value]) -> Callable[[State], State]:
    return lambda state: state if state in seen else UNREAD


def _last_item(argument: Value) -> Value:
    return argument[-1] if isinstance(argument, tuple) else None


def _second_last_item(argument: Value) -> Value:
    return argument[-2] if isinstance(argument, tuple) else None


def _step_read(state: State, result: Value, outcome: Outcome) -> State | Refusal:
    if outcome is INFO or state == result:
        return state
    return Refusal("the register holds {}, not {}", state, result)


@dataclass(frozen=True)
class MultiRegister(Specification):
    """Several registers that are read and written in atomic transactions, like Knossos's `multi-register`.

    The argument of `txn` is a tuple of micro-operations, `("read", key, value)` or `("write", key, value)`, with `r` and `w` as short
    forms.  The result is the same tuple with the read values filled in.  The functions `read` and `write` take the same tuples.

    Attributes:
        initial_values: The starting values of individual keys, as (key, value) pairs.
        initial_value: The starting value of every other key.  By default it is unknown until the key's first read.
    """

    initial_values: tuple[tuple[Value, Value], ...] = ()
    initial_value: Value = UNKNOWN

    @property
    def initial(self) -> State:
        """The known starting values, as a frozenset of (key, value) pairs."""
        return frozenset(self.initial_values)

    def step(self, state: State, call: Call) -> State | Refusal:
        """Apply a transaction's reads and writes in order."""
        if call.function not in ("txn", "read", "write"):
            raise UnknownFunctionError(self.name, call.function, "txn", "read", "write")
        assert isinstance(state, frozenset)
        values = dict(state)
        changed = False
        for function, key, value in self.parts(call.result if call.outcome is Outcome.OK and call.result else call.argument):
            if function in ("read", "r"):
                if not call.known:
                    continue
                held = values.get(key, self.initial_value)
                if held is not UNKNOWN:
                    if held != value:
                        return Refusal("{} holds {}, not {}", key, held, value)
                    continue
            values[key] = value
            changed = True
        return frozenset(values.items()) if changed else state

    def may_enable(self, state: State, call: Call, other: Call) -> bool:  # noqa: ARG002  # part of the protocol
        """Return True if `other` writes a value that `call` read from the same key."""
        reads = {part[1:] for part in self.parts(call.result or call.argument) if part[0] in ("read", "r")}
        return any(part[0] in ("write", "w") and part[1:] in reads for part in self.parts(other.argument))

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State]:
        """Replace every value that was never read from its key with one placeholder."""
        read = {part[1:] for call in calls if call.known for part in self.parts(call.result or call.argument) if part[0] in ("read", "r")}

        def reduce(state: State) -> State:
            assert isinstance(state, frozenset)
            return frozenset((key, value if (key, value) in read else UNREAD) for key, value in state)

        return reduce

    def pure(self, call: Call) -> bool:
        """Return True for read-only transactions.  They fix each unknown initial value at most once."""
        return all(part[0] in ("read", "r") for part in self.parts(call.argument))

    def parts(self, argument: Value) -> tuple[tuple[Value, Value, Value], ...]:
        """Validate a transaction's argument or result, and return its micro-operations.

        Raises:
            SpecificationError: it is not a tuple of (function, key, value) triples.
        """
        if isinstance(argument, tuple) and all(isinstance(part, tuple) and len(part) == 3 for part in argument):
            parts: tuple[tuple[Value, Value, Value], ...] = argument
            if all(part[0] in ("read", "write", "r", "w") for part in parts):
                return parts
        raise SpecificationError(f"{self.name}: a transaction is a tuple of (read|write, key, value), not {render(argument)}")
