"""A register that numbers its changes, as etcd does for each key.  Jepsen's etcd test records such histories.

The versions give the order of the changes, and an operation that returns a version fits only one state.  So histories are decided quickly
even if values repeat.  A lost update is found even if another client wrote the same value.
"""

from __future__ import annotations

from dataclasses import dataclass

from ..history import Operation, Outcome, Value, render
from ..specification import ArgumentError, Call, Impossible, Refusal, SpecificationError, State, UnknownFunctionError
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
