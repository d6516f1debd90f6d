"""The exhaustive search visits every state, finds the shortest path to a violation, and reports its limits."""

from typing import NamedTuple

import pytest

from killpoint.explore.states import StateError, StateSpace, visit
from killpoint.properties.verdict import Status


class Jugs(StateSpace):
    """The puzzle of the three and five litre jugs.  Having `wanted` litres in the larger jug is the violation."""

    def __init__(self, wanted=-1):
        self.wanted = wanted

    def initial(self):
        return (0, 0)

    def steps(self, jugs):
        small, large = jugs
        yield "fill the small one", (3, large)
        yield "fill the large one", (small, 5)
        yield "empty the small one", (0, large)
        yield "empty the large one", (small, 0)
        poured = min(small, 5 - large)
        yield "pour into the large one", (small - poured, large + poured)
        poured = min(large, 3 - small)
        yield "pour into the small one", (small + poured, large - poured)

    def wrong(self, jugs):
        return f"{jugs[1]} litres" if jugs[1] == self.wanted else ""


def test_every_state_is_visited_once():
    seen = []

    class Watched(Jugs):
        def wrong(self, jugs):
            seen.append(jugs)
            return ""

    visited = visit(Watched())
    assert (visited.status, visited.states, visited.steps) == (Status.VALID, 16, 16 * 6)
    assert len(set(seen)) == len(seen) == 16


def test_the_shortest_path_to_a_violation_is_reported():
    visited = visit(Jugs(wanted=4))
    assert (visited.status, visited.wrong, visited.depth) == (Status.INVALID, "4 litres", 6)
    state, space = (0, 0), Jugs()
    for step in visited.path:
        state = dict(space.steps(state))[step]
    assert state[1] == 4
    assert len(visited.path) == 6


def test_a_violation_in_the_initial_state_has_an_empty_path():
    assert visit(Jugs(wanted=0)).path == ()
    assert visit(Jugs(wanted=0)).status is Status.INVALID


class Endless(StateSpace):
    """Counts for ever."""

    def initial(self):
        return 0

    def steps(self, number):
        yield "one more", number + 1

    def wrong(self, number):
        return ""


def test_a_space_exactly_at_the_limit_is_complete():
    assert visit(Jugs(), most=16).status is Status.VALID
    assert visit(Jugs(), most=15).status is Status.UNKNOWN


def test_reaching_a_limit_gives_unknown():
    assert visit(Endless(), most=100).status is Status.UNKNOWN
    told = []
    visited = visit(Endless(), stop=lambda: len(told) == 3, tell=lambda *seen: told.append(seen))
    assert (visited.status, visited.steps) == (Status.UNKNOWN, 3000)
    assert told[0] == (1000, 999)


class Loose(NamedTuple):
    """A state space whose state has an unsupported type."""

    value: object


def test_a_state_of_an_unsupported_type_is_refused():
    class Strange(Endless):
        def initial(self):
            return Loose(object())

    with pytest.raises(StateError, match=r"cannot be compared.*make states of"):
        visit(Strange())
