"""Exhaustive model checking: visit every state of a small system.

Random schedules rarely hit a bug that needs, say, a read within two milliseconds of an election.  A component without clocks, sockets or
disks, such as the core of a protocol, can instead be stepped through every possible transition.  With few hosts and bounded behaviour, all
states can be visited.

The search is breadth first, so the path to a violation is as short as possible.  It stores a 16-byte hash of each visited state, and keeps
whole states only for the frontier.
"""

from array import array
from collections.abc import Callable, Iterable
from itertools import islice

import msgspec

from ..properties.values import SUPPORTED
from ..properties.values.fingerprints import Fingerprints
from ..properties.verdict import Status

__all__ = ["MOST", "StateError", "StateSpace", "Visited", "visit"]


MOST = 1_000_000
"""The default limit on the number of states.  Reaching it takes a minute or two and a few hundred MB."""

EVERY = 1000
"""The number of transitions between two calls of `stop`."""


class StateError(ValueError):
    """A state contains a value that cannot be hashed for comparison."""


class StateSpace[State]:
    """Base class for a system whose states can be enumerated.

    A state is an immutable value, such as a tuple, a frozen set or a frozen dataclass.  All methods must be pure and
    deterministic, including the order of their results.
    """

    def initial(self) -> State:
        """Return the initial state."""
        raise NotImplementedError

    def steps(self, state: State) -> Iterable[tuple[str, State]]:
        """Yield a description and the next state for each transition that is possible in `state`."""
        raise NotImplementedError

    def wrong(self, state: State) -> str:
        """Return a sentence that describes the invariant that `state` violates, or an empty string."""
        raise NotImplementedError


class Visited(msgspec.Struct, frozen=True):
    """The result of an exhaustive search.

    Attributes:
        states: The number of distinct states visited.
        steps: The number of transitions taken.
        depth: The greatest distance of a visited state from the initial state.
        complete: True if all reachable states were visited.
        wrong: The violation that was found, or an empty string.
        path: The descriptions of the transitions that lead to the violation.
    """

    states: int
    steps: int
    depth: int
    complete: bool
    wrong: str = ""
    path: tuple[str, ...] = ()

    @property
    def status(self) -> Status:
        """Invalid if a violation was found, valid if the search was complete, and unknown otherwise."""
        return Status.INVALID if self.wrong else Status.VALID if self.complete else Status.UNKNOWN


def visit[State](
    space: StateSpace[State],
    *,
    most: int = MOST,
    stop: Callable[[], bool] = lambda: False,
    tell: Callable[[int, int], object] = lambda _states, _depth: None,
) -> Visited:
    """Search a state space breadth first, up to the first violation.

    Cost, besides the space's own methods: 120 bytes per state, and a few microseconds per transition.  States with instances of
    classes take about ten times as long.

    Args:
        space: The system to check.
        most: The maximum number of states to visit.
        stop: Called periodically.  The search ends if it returns True.
        tell: Called periodically with the number of states and the current depth.

    Raises:
        StateError: A state contains a value of an unsupported type.
    """
    first = space.initial()
    fingerprint = Fingerprints().compute
    try:
        seen = {fingerprint(first)}
    except (TypeError, ValueError, RecursionError) as error:
        raise _refuse(first, error) from None
    before, places = array("q", [-1]), array("L", [0])
    steps = depth = number = 0
    wrong = space.wrong(first)
    level = [first]
    while level and not wrong:
        following: list[State] = []
        for state in level:
            for place, (_, after) in enumerate(space.steps(state)):
                steps += 1
                if steps % EVERY == 0:
                    tell(len(seen), depth)
                    if stop():
                        return Visited(len(seen), steps, depth, complete=False)
                try:
                    key = fingerprint(after)
                except (TypeError, ValueError, RecursionError) as error:
                    raise _refuse(after, error) from None
                if key in seen:
                    continue
                if len(seen) >= most:
                    return Visited(len(seen), steps, depth + bool(following), complete=False)
                seen.add(key)
                before.append(number)
                places.append(place)
                if wrong := space.wrong(after):
                    return Visited(len(seen), steps, depth + 1, complete=False, wrong=wrong, path=_path(space, before, places))
                following.append(after)
            number += 1
        level = following
        depth += bool(level)
    return Visited(len(seen), steps, depth, complete=not wrong, wrong=wrong)


def _refuse(state: object, error: Exception) -> StateError:
    return StateError(f"the state {state!r:.200} cannot be compared with others ({error}): make states of {SUPPORTED}")


def _path[State](space: StateSpace[State], before: array[int], places: array[int]) -> tuple[str, ...]:
    """Return the path to the last visited state.  Its transitions are replayed, because storing all descriptions takes too much memory."""
    turns: list[int] = []
    number = len(before) - 1
    while number > 0:
        turns.append(places[number])
        number = before[number]
    state, path = space.initial(), []
    for place in reversed(turns):
        description, state = next(islice(space.steps(state), place, None))
        path.append(description)
    return tuple(path)
