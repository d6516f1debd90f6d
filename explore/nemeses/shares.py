"""Turn a table of nemeses and their shares into one nemesis.  `default.py` has the table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import ceil

from ...sim.scenario import Scenario
from ..inspection.cost import is_protocol
from .base import BACKGROUND, MAIN, REWRITE, Nemesis, NemesisLike, first_of, when, with_background, with_rewrites
from .context import Context

__all__ = ["ROUND", "Share", "combine", "combine_mains", "combine_timed", "surround"]

_FROZEN_KEYS = {
    "bridge-restart": "bridge",
    "bursts": "burst",
    "double-crash": "relapse rounds",
    "late-messages": "straggle",
    "partial-broadcasts": "partial",
    "slow-disk": "limp",
}
"""The strings that are hashed in place of these names.  Changing one would change the schedules of every seed.  New nemeses need none."""

ROUND = 4
"""Rows that take turns avoid each other by keeping their place in each round of this many numbers."""
_PLAN_FACTOR = 5
"""The factor by which a share grows until each plan has had a turn.  Repeating a plan gains less."""


@dataclass
class Share:
    """A nemesis and its share of the work.  The unit of cost is an ordinary run (`Calibration.usual_work`).

    Attributes:
        share: A fraction of the whole search for a row with a `start`, and otherwise of the schedules that reach the row.  0 disables it.
        app_share: The share in a scenario that is not a protocol, if it differs.
        cost: The cost of one schedule.
        start: If given, the row takes turns from this number on, so that a short search has its share.  Other rows hash the number.
        plans: The number of plans that the nemesis takes in turn.
        drawn: Whether the schedule's own randomness selects the row, as in the opening.  Adding such a row changes all schedules.
        always: Whether the row applies beside a scenario's own nemesis too, because no other nemesis does its work.
        only_if: A further condition.
        also_if: Selects a schedule whatever the other conditions are.
        live: For a main nemesis, whether it draws a schedule by running it.  It then comes first, and gets no rewrites, which would undo
            its aim.  For a background, whether it joins those schedules too.
        alone: Whether a live main nemesis gets no backgrounds.
    """

    nemesis: Nemesis
    share: float = 1.0
    app_share: float | None = None
    cost: float = 1.0
    start: int | None = None
    plans: int = 1
    drawn: bool = False
    always: bool = False
    only_if: Callable[[Context], object] | None = None
    also_if: Callable[[Context], object] | None = None
    live: bool = False
    alone: bool = False

    @property
    def key(self) -> str:
        """The string that `Context.selects` hashes for this row."""
        return _FROZEN_KEYS.get(self.nemesis.name, self.nemesis.name)

    def find_period(self, scenario: type[Scenario]) -> int:
        """Return the N for which one schedule in N spends the share, or 0 if the row is disabled."""
        if not self.share:
            return 0
        share = self.share if self.app_share is None or is_protocol(scenario) else self.app_share
        return round(self.cost / share)

    def count_earlier(self, scenario: type[Scenario], number: int) -> int | None:
        """Return how many turns the row has before schedule `number`, or None if that schedule is not its turn."""
        period = self.find_period(scenario)
        if self.start is None or not period:
            return None
        gap = ROUND * ceil(period / _PLAN_FACTOR / ROUND)
        planned = range(self.start, self.start + gap * self.plans, gap)
        if number in planned:
            return planned.index(number)
        later, rest = divmod(number - planned[-1], period)
        return self.plans + later - 1 if later > 0 and not rest else None

    def selects(self, ctx: Context) -> bool:
        """Return True if the nemesis should be tried for this schedule."""
        if self._meets_conditions(ctx):
            return True
        return self.also_if is not None and bool(self.also_if(ctx))

    def _meets_conditions(self, ctx: Context) -> bool:
        # The hash comes first, because `only_if` may cost a calibration.
        is_by_number = self.share < 1 and not self.drawn
        if is_by_number and not ctx.selects(self.key, self.find_period(ctx.scenario)):
            return False
        if self.only_if is not None and not self.only_if(ctx):
            return False
        return not self.drawn or ctx.random.random() < self.share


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
