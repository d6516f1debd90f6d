"""Start a specification from a given state, to search a suffix or a segment of a history."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ..models.plain.model import PlainModel
from ..specification import Call, Refusal, Specification, State

__all__ = ["SuffixModel", "find_plain_model"]


@dataclass(frozen=True)
class SuffixModel(Specification):
    """The specification `whole`, with `state` as its initial state.

    Hints that need the full history are not used.  States are reduced only if `reduces` is set, because a caller that continues from the
    final state needs its real value.
    """

    whole: Specification
    state: State
    reduces: bool = False

    @property
    def name(self) -> str:
        """The wrapped specification's name."""
        return self.whole.name

    @property
    def initial(self) -> State:
        """The given starting state."""
        return self.state

    def step(self, state: State, call: Call) -> State | Refusal:
        """Delegate to the wrapped specification."""
        return self.whole.step(state, call)

    def may_enable(self, state: State, call: Call, other: Call) -> bool:
        """Delegate to the wrapped specification."""
        return self.whole.may_enable(state, call, other)

    def reducer(self, calls: Sequence[Call]) -> Callable[[State], State] | None:
        """Return the wrapped specification's reducer if `reduces` is set, and None otherwise."""
        return self.whole.reducer(calls) if self.reduces else None

    def pure(self, call: Call) -> bool:
        """Delegate to the wrapped specification."""
        return self.whole.pure(call)


def find_plain_model(specification: Specification) -> PlainModel | None:
    """Return the plain class's model that a specification is or starts from another state, or None."""
    whole = specification.whole if isinstance(specification, SuffixModel) else specification
    return whole if isinstance(whole, PlainModel) else None
