"""Turn a table of nemeses and their shares into one nemesis.  `default.py` has the table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from ...sim.scenario import Scenario
from .base import BACKGROUND, MAIN, REWRITE, Nemesis, NemesisLike, first_of, when, with_background, with_rewrites
from .context import Context

__all__ = ["Share", "combine", "combine_mains", "combine_timed", "surround"]

_FROZEN_KEYS = {
    "bridge-restart": "bridge",
    "bursts": "burst",
    "double-crash": "relapse rounds",
    "late-messages": "straggle",
    "partial-broadcasts": "partial",
    "slow-disk": "limp",
}
"""The strings that are hashed in place of these names.  Changing one would change the schedules of every seed.  New nemeses need none."""


@dataclass
class Share:
    """A nemesis and the schedules that it gets.  Without any condition, it gets every schedule that reaches its row.

    Attributes:
        one_in: Selects one schedule in N by a hash of its number, or none with 0.  Changing it leaves the other schedules alone.
        first: If given, the schedules are counted instead of hashed, so that a short search has its share.  The row gets these numbers,
            and then every Nth.
        count: If given, it takes the place of `count_earlier`, for a row whose numbers depend on the scenario.
        alone: Whether a live main nemesis gets no backgrounds.
        rarity: Returns a scenario's factor for N in such a row.
        always: Whether the row applies beside a scenario's own nemesis too, because no other nemesis does its work.
        only_if: A further condition.
        probability: Selects with the schedule's own randomness.  Adding such a row changes all schedules, so prefer `one_in`.
        also_if: Selects a schedule whatever the other conditions are.
        live: For a main nemesis, whether it draws a schedule by running it.  It then comes first, and gets no rewrites, which would undo
            its aim.  For a background, whether it joins those schedules too.
    """

    nemesis: Nemesis
    one_in: int | None = None
    first: tuple[int, ...] | None = None
    rarity: Callable[[type[Scenario]], int] = lambda _scenario: 1
    always: bool = False
    only_if: Callable[[Context], object] | None = None
    probability: float | None = None
    also_if: Callable[[Context], object] | None = None
    live: bool = False
    count: Callable[[type[Scenario], int], int | None] | None = None
    alone: bool = False

    @property
    def key(self) -> str:
        """The string that `Context.selects` hashes for this row."""
        return _FROZEN_KEYS.get(self.nemesis.name, self.nemesis.name)

    def count_earlier(self, scenario: type[Scenario], number: int) -> int | None:
        """Return how many schedules a counted row gets before `number`, or None if it does not get that one."""
        period = (self.one_in or 0) * self.rarity(scenario)
        if self.first is None or not period:
            return None
        if self.count is not None:
            return self.count(scenario, number)
        if number in self.first:
            return self.first.index(number)
        later, rest = divmod(number - max(self.first, default=-1), period)
        return len(self.first) + later - 1 if later > 0 and not rest else None

    def selects(self, ctx: Context) -> bool:
        """Return True if the nemesis should be tried for this schedule."""
        if self._meets_conditions(ctx):
            return True
        return self.also_if is not None and bool(self.also_if(ctx))

    def _meets_conditions(self, ctx: Context) -> bool:
        # The hash comes first, because `only_if` may cost a calibration.
        if self.one_in is not None and not ctx.selects(self.key, self.one_in):
            return False
        if self.only_if is not None and not self.only_if(ctx):
            return False
        return self.probability is None or ctx.random.random() < self.probability


def combine(shares: Sequence[Share]) -> Nemesis:
    """Return the nemesis of a whole table."""
    live = [share for share in shares if share.live and not share.alone]
    return first_of(
        combine_mains([share for share in shares if share.alone]),
        with_background(combine_mains(live), *_list_part(live, BACKGROUND)),
        with_rewrites(combine_timed(shares), *_list_part(shares, REWRITE)),
    )


def surround(nemesis: NemesisLike, shares: Sequence[Share]) -> Nemesis:
    """Return a nemesis with the rows that always apply."""
    always = [share for share in shares if share.always]
    return with_rewrites(first_of(*_list_part(always, MAIN), nemesis), *_list_part(always, REWRITE))


def combine_mains(shares: Sequence[Share]) -> Nemesis:
    """Return the main nemeses alone.  The first that is selected and applies draws the schedule."""
    return first_of(*_list_part(shares, MAIN))


def combine_timed(shares: Sequence[Share]) -> Nemesis:
    """Return the main nemeses that need no run, with the backgrounds and without the rewrites."""
    timed = [share for share in shares if not share.live and not share.always]
    return with_background(combine_mains(timed), *_list_part(shares, BACKGROUND))


def _list_part(shares: Sequence[Share], part: str) -> list[Nemesis]:
    return [when(share.selects, share.nemesis) for share in shares if share.nemesis.part == part]
