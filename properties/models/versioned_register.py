"""A register that counts its changes, as etcd does for each key, so that every answer says which version it is about.

Versions are an order of the changes that nobody has to search for, and what returned one can be placed in one state only.  So histories
are decided quickly however often values repeat, and a lost update is found though another wrote the same value.  Jepsen's test of etcd
records it so.
"""

from __future__ import annotations

from dataclasses import dataclass

from ..history import Operation, Outcome, Value, render
from ..specification import ArgumentError, Call, Impossible, Refusal, Specification, SpecificationError, State, UnknownFunctionError

__all__ = ["VersionedRegister"]

NOTHING = (0, None)


@dataclass(frozen=True)
class VersionedRegister(Specification):
    """A register that counts its changes: `write(value)`, `cas((expected, new))` and `read()` return (version, value).

    The first change makes version 1; before it a read finds nothing: nil, or (nil, nil).  An answer without a version, or that is the
    argument itself, says nothing of it.
    `begins` is the version that is there first, and its value.
    """

    begins: tuple[int, Value] = NOTHING

    @property
    def initial(self) -> State:
        """The version that is there first, and its value."""
        return self.begins

    def step(self, state: State, call: Call) -> State | Refusal:
        """A read is of the version that is there, a change makes the next."""
        assert isinstance(state, tuple)
        version, value = state
        told, shown = self.answer(call)
        if call.function == "read":
            if not call.known or ((told, shown) == (None, None) and version == 0):
                return state
            if (told, shown) == (None, None):
                return Refusal("the register holds {}, version {}, and not nothing", value, version)
            if told not in (None, version):
                return Refusal("the register is at version {}, not {}", version, told)
            return state if shown == value else Refusal("version {} is {}, not {}", version, value, shown)
        new = call.argument
        if call.function == "cas":
            if not isinstance(new, tuple) or len(new) != 2:
                raise ArgumentError(self.name, "cas", "(expected, new)", new)
            expected, new = new
            if value != expected:
                return Refusal("the register holds {}, and it expects {}", value, expected) if call.known else state
        if told not in (None, version + 1):
            return Refusal("the register is at version {}, so this cannot make version {}", version, told)
        if shown not in (None, call.argument, new):
            return Impossible("it wrote {}, and not {}", new, shown)
        return version + 1, new

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Versions only rise, so who was told one that is past waits in vain."""
        assert isinstance(state, tuple)
        told, shown = self.answer(call)
        if other.function == "read" or (call.function == "read" and (told, shown) == (None, None)):
            return False
        return told is None or state[0] < (told if call.function == "read" else told - 1)

    def pure(self, call: Call) -> bool:
        """Reads are."""
        return call.function == "read"

    def answer(self, call: Call | Operation) -> tuple[int | None, Value]:
        """The version and the value that were returned; None for what nobody said.

        Raises:
            SpecificationError: it has no such function, or a read returned something else.
        """
        if call.function not in ("read", "write", "cas"):
            raise UnknownFunctionError(self.name, call.function, "read", "write", "cas")
        result = call.result if call.outcome is not Outcome.INFO and call.result != call.argument else None  # which some give back
        if isinstance(result, tuple) and len(result) == 2 and (result[0] is None or type(result[0]) is int):
            return result
        if call.function == "read" and result is not None:
            raise SpecificationError(f"{self.name}: read returns (version, value), not {render(result)}")
        return None, None
