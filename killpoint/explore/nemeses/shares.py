"""Give each schedule number to a main nemesis by stride scheduling (Waldspurger and Weihl 1995).  `default.py` has the table.

The next number goes to the row that has spent the least work in relation to its share.  Costs are estimates from the calibration, not
the work of earlier schedules, so a worker can draw schedule n without running the others.

Every row that applies dilutes the others, and most rows apply to the systems with the deepest bugs.  So a row can have a **floor**, a
fraction of the work that it keeps however many rows apply.

Changing a share reorders all schedules but the reserved first ones.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from functools import cache
from math import ceil, inf
from typing import NamedTuple

from .base import Nemesis
from .context import Context

__all__ = ["UNMEASURED", "Allocator", "Share", "Turn", "put_ahead"]

UNMEASURED = 32
"""The schedules before the first estimate of a cost, which takes runs of its own.  Reserved turns among them are free."""

_AHEAD, _ROUNDS = 3, 60
"""The numbers of `put_ahead`.  Their product is about the length of a list of short runs."""


@dataclass(eq=False)
class Share:
    """A nemesis and its share.  A share of 0 disables it.

    Attributes:
        applies: Returns a true value if the row suits a scenario.  Without it, one trial draw decides for the whole search,
            so a nemesis that declines only some schedules needs it.
        cost: Estimates the work of the turn after `ctx.earlier` others, in ordinary runs.  It returns 0 at the end of a list.
        is_list: Whether the turns differ in cost and come to an end.
        floor: The least fraction of the work that the row gets.  The floors of a search must add up to less than 1.
        floor_turns: The number of turns after which the floor ends.
        tier: If positive, `share` is a fraction of the work that the higher tiers leave.  The rows of a tier state the same fraction,
            and those that apply divide it equally.  The rows without a tier divide the rest, and their floors refer to that.
    """

    nemesis: Nemesis
    share: float
    applies: Callable[[Context], object] | None = None
    cost: Callable[[Context], float] = lambda _ctx: 1.0
    is_list: bool = False
    floor: float = 0.0
    floor_turns: float = inf
    tier: int = 0


class Turn(NamedTuple):
    """The name of a schedule's main nemesis, and the number of turns that it has had before."""

    name: str
    earlier: int


class Allocator:
    """The turns of one search.

    Args:
        rows: The main nemeses.  The earlier row wins a tie.
        reserved: The numbers that are promised to a nemesis, by its name.
        make_context: Returns a new context of the search, for a nemesis that has had this many turns.
    """

    def __init__(self, rows: Sequence[Share], reserved: Mapping[int, str], make_context: Callable[[int], Context]) -> None:
        self._reserved = reserved
        self._spent = dict.fromkeys(rows, Fraction())
        """The work of each row, divided by its share."""
        self._counts: Counter[str] = Counter()
        self._turns: list[Turn] = []
        self._applies = cache(lambda row: bool((row.applies or row.nemesis)(make_context(0))))
        self._find_cost = cache(lambda row, earlier: row.cost(make_context(earlier)))

    def find_turn(self, number: int) -> Turn:
        """Return the turn of a schedule.  Once the lists have ended, the cost does not grow with the number."""
        if number < UNMEASURED and number in self._reserved:  # the turns before it could cost a calibration
            name = self._reserved[number]
            return Turn(name, sum(self._reserved.get(each) == name for each in range(number)))
        while len(self._turns) <= number:
            if self._has_constant_strides():
                return self._skip(number - len(self._turns))
            name = self._charge_next(len(self._turns))
            self._turns.append(Turn(name, self._counts[name]))
            self._counts[name] += 1
        return self._turns[number]

    def correct(self, row: Share, cost: float) -> None:
        """Charge a row of a list the difference between the real cost of a turn and its estimate.  Later turns then depend on that run."""
        self._spent[row] += Fraction(cost / self._find_share(row))

    def _charge_next(self, number: int) -> str:
        """Choose the row of the next number, charge it and return its name."""
        name = self._reserved.get(number)
        if name is not None and number < UNMEASURED:
            return name
        for row in sorted(self._spent, key=self._spent.__getitem__):
            if not self._may_take(row.nemesis.name, number):
                continue
            if self._applies(row) and (stride := self._find_stride(row)):
                self._spent[row] += stride
                return row.nemesis.name
            del self._spent[row]
        return ""

    def _may_take(self, name: str, number: int) -> bool:
        if number in self._reserved:
            return name == self._reserved[number]
        if name not in self._reserved.values():
            return True
        return number >= UNMEASURED and name in self._counts  # its share begins after its first reserved turn

    def _has_constant_strides(self) -> bool:
        if len(self._turns) <= max([UNMEASURED, *self._reserved]):
            return False
        if any(row.is_list for row in self._spent):
            return False
        return not any(self._find_floor(row) for row in self._spent if row.floor_turns < inf)

    def _find_stride(self, row: Share) -> Fraction:
        earlier = self._counts[row.nemesis.name] if row.is_list else 0
        return Fraction(self._find_cost(row, earlier) / self._find_share(row))

    def _find_floor(self, row: Share) -> float:
        return row.floor if self._counts[row.nemesis.name] < row.floor_turns else 0.0

    def _find_share(self, row: Share) -> float:
        """Return the share of a row, raised as far as its floor needs."""
        if row.tier:
            lower = sum(self._find_share(each) for each in self._spent if each.tier < row.tier and self._applies(each))
            peers = sum(each.tier == row.tier and self._applies(each) for each in self._spent)
            return (lower * row.share / (1 - row.share) or row.share) / peers
        if not self._find_floor(row):  # asking which rows apply could cost a calibration
            return row.share
        floors = {each: self._find_floor(each) for each in self._spent if not each.tier and self._applies(each)}
        total = sum(each.share for each in floors)
        for _ in filter(None, floors.values()):  # raising one row can push another below its floor
            raised = [each for each in floors if each.share < floors[each] * total]
            others = sum(each.share for each in floors if each not in raised)
            total = others / (1 - sum(floors[each] for each in raised))
        return max(row.share, floors[row] * total)

    def _skip(self, count: int) -> Turn:
        """Return the turn after `count` further ones.  The strides are constant, so all but the last few turns need only be counted."""
        strides = {row: self._find_stride(row) for row in self._spent if self._applies(row)}
        spent, counts = {row: self._spent[row] for row in strides}, self._counts.copy()
        rate = sum(1 / stride for stride in strides.values())
        # Raise every row to one level.  Rounding up adds at most one turn for each row, so this never takes more than `count` turns.
        level = min(spent.values()) + (count - len(spent)) / rate
        steps = {row: max(ceil((level - spent[row]) / strides[row]), 0) for row in spent}
        while True:
            for row, turns in steps.items():
                spent[row] += turns * strides[row]
                counts[row.nemesis.name] += turns
                count -= turns
            row = min(spent, key=spent.__getitem__)
            if not count:
                return Turn(row.nemesis.name, counts[row.nemesis.name])
            steps = {row: 1}


def put_ahead(name: str, number: int, find_turn: Callable[[int], Turn]) -> Turn:
    """Return the turn of a number if one nemesis gets `_AHEAD` further turns after each of the first `_ROUNDS` that `find_turn` gives."""
    rounds, place = divmod(number, _AHEAD + 1)
    if rounds < _ROUNDS and place:
        return Turn(name, rounds * _AHEAD + place - 1)
    turn = find_turn(rounds if rounds < _ROUNDS else number - _ROUNDS * _AHEAD)
    return Turn(name, turn.earlier + _ROUNDS * _AHEAD) if turn.name == name else turn
