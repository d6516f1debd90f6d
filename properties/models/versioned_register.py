"""A register that numbers its changes, as etcd does for each key.  Jepsen's etcd test records such histories.

The versions give the order of the changes, and an operation that returns a version fits only one state.  So histories are decided quickly
even if values repeat.  A lost update is found even if another client wrote the same value.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import cast

from ..history import Operation, Outcome, Value, render
from ..specification import ArgumentError, Call, Impossible, Refusal, Specification, SpecificationError, State, UnknownFunctionError
from .attempts import AttemptModel

__all__ = ["VersionedRegister"]

NOTHING = (0, None)


@dataclass(frozen=True)
class VersionedRegister(AttemptModel):
    """A register with version numbers: `write(value)`, `cas((expected, new))` and `read()` return (version, value).

    The first change creates version 1.  Before it, a read returns None or (None, None).  A result without a version, or one that echoes the
    argument, leaves the version unknown.  A cas that returns false has found another value.

    Attributes:
        begins: The initial (version, value).
    """

    begins: tuple[int, Value] = NOTHING

    @property
    def initial(self) -> State:
        """The initial (version, value)."""
        return self.begins

    def step(self, state: State, call: Call) -> State | Refusal:
        """Check a read against the current version, or apply a change and increment the version."""
        assert isinstance(state, tuple)
        version, value = state
        returned_version, returned_value = self.answer(call)
        if call.function == "read":
            if not call.known or ((returned_version, returned_value) == (None, None) and version == 0):
                return state
            if (returned_version, returned_value) == (None, None):
                return Refusal("the register holds {}, version {}, and not nothing", value, version)
            if returned_version not in (None, version):
                return Refusal("the register is at version {}, not {}", version, returned_version)
            return state if returned_value == value else Refusal("version {} is {}, not {}", version, value, returned_value)
        new = call.argument
        if call.function == "cas":
            if not isinstance(new, tuple) or len(new) != 2:
                raise ArgumentError(self.name, "cas", "(expected, new)", new)
            expected, new = new
            if call.outcome is Outcome.FAIL:
                return Refusal("the register holds {}, so this cas could not fail", value) if value == expected else state
            if value != expected:
                return Refusal("the register holds {}, and it expects {}", value, expected) if call.known else state
        if returned_version not in (None, version + 1):
            return Refusal("the register is at version {}, so this cannot make version {}", version, returned_version)
        if returned_value not in (None, call.argument, new):
            return Impossible("it wrote {}, and not {}", new, returned_value)
        return version + 1, new

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Return False if `other` is a read, or if the register has already reached the version that `call` needs.  Versions only increase."""
        assert isinstance(state, tuple)
        returned_version, returned_value = self.answer(call)
        if other.function == "read" or (call.function == "read" and (returned_version, returned_value) == (None, None)):
            return False
        return returned_version is None or state[0] < (returned_version if call.function == "read" else returned_version - 1)

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:
        """Return a register that knows which writes the reads have seen.  A subclass may have other rules, so it gets no such help."""
        return _foresee(self, operations) if type(self) is VersionedRegister else self

    def pure(self, call: Call) -> bool:
        """Return True for reads and rejected compare-and-sets."""
        return call.function == "read" or call.outcome is Outcome.FAIL

    def answer(self, call: Call | Operation) -> tuple[int | None, Value]:
        """Return the (version, value) of a call's result, with None for each unknown part.

        Raises:
            SpecificationError: the function is unknown, or a read's result has another shape.
        """
        if call.function not in ("read", "write", "cas"):
            raise UnknownFunctionError(self.name, call.function, "read", "write", "cas")
        # some clients echo the argument
        result = call.result if call.outcome is Outcome.OK and call.result != call.argument else None
        if isinstance(result, tuple) and len(result) == 2 and (result[0] is None or type(result[0]) is int):
            return result
        if call.function == "read" and result is not None:
            raise SpecificationError(f"{self.name}: read returns (version, value), not {render(result)}")
        return None, None


@dataclass(frozen=True)
class _ForeseenRegister(VersionedRegister):
    """A register for one history.  If its changes return no version, a search would otherwise try each subset of the pending writes.

    Its state is the register's, with the number of `fillers` that have taken effect.

    Attributes:
        values: The value that a read has shown for a version.
        versions: The version at which a read has shown a value that only one change wrote.
        fillers: The values of the pending writes that no call observes, in order of invocation.  Such a write only raises the version,
            so an earlier one can always take the place of a later one.
        observed: The values that a read returns or a cas expects.
    """

    values: Mapping[int, Value] = field(default_factory=dict, compare=False)
    versions: Mapping[Value, int] = field(default_factory=dict, compare=False)
    fillers: tuple[Value, ...] = ()
    observed: frozenset[Value] = frozenset()

    @property
    def initial(self) -> State:
        return self.begins, 0

    def step(self, state: State, call: Call) -> State | Refusal:
        register, used = cast("tuple[tuple[int, Value], int]", state)
        following = super().step(register, call)
        if isinstance(following, Refusal):
            return following
        if following == register:
            return state
        version, value = cast("tuple[int, Value]", following)
        if self.values.get(version, value) != value or self.versions.get(value, version) != version:
            return Refusal("a read contradicts {} as version {}", value, version)
        if call.function != "write" or call.known or value in self.observed:
            return following, used
        if self.fillers[used : used + 1] != (value,):
            return Refusal("an earlier write can take the place of {}", value)
        return following, used + 1

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        register, _ = cast("tuple[State, int]", state)
        return super().may_enable(register, call, other)

    def in_hindsight(self, operations: Sequence[Operation]) -> Specification:  # noqa: ARG002  # part of the protocol
        return self


def _foresee(register: VersionedRegister, operations: Sequence[Operation]) -> VersionedRegister:
    """Return the register for a history, or `register` itself if the history has a malformed cas."""
    swaps = [one.argument for one in operations if one.function == "cas"]
    if not all(isinstance(pair, tuple) and len(pair) == 2 for pair in swaps):
        return register
    writes = [one for one in operations if one.function == "write"]
    reads = [register.answer(one) for one in operations if one.function == "read" and one.ok]
    observed = frozenset([*(value for _, value in reads), *(expected for expected, _ in swaps)])
    writers = Counter([register.begins[1], *(one.argument for one in writes), *(new for _, new in swaps)])
    values = {version: value for version, value in reads if version is not None}
    versions = {value: version for version, value in values.items() if writers[value] == 1}
    fillers = tuple(one.argument for one in writes if one.pending and one.argument not in observed)
    return _ForeseenRegister(register.begins, values, versions, fillers, observed)
