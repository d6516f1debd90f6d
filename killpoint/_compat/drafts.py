"""Released ways to draw a schedule that the generator no longer uses.  `moved.py` serves them under their old paths."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import NamedTuple

from ..explore.calibration import FailoverMeasurement, InjectionPoint, merge_points
from ..explore.generate import apply_nemesis, calibrate
from ..explore.inspection.arguments import draw_argument
from ..explore.nemeses.base import Nemesis
from ..explore.nemeses.bridge_restart import bridge_restart
from ..explore.nemeses.calls import Arguments
from ..explore.nemeses.context import Context
from ..explore.nemeses.default import UNALLOTTED, add_backgrounds
from ..explore.nemeses.double_crash import double_crash
from ..explore.nemeses.leader_churn import single_failover
from ..explore.nemeses.leader_pause import leader_pause
from ..explore.nemeses.quorum_contention import CONTENTION
from ..sim.noise import keyed_integer
from ..sim.scenario import Scenario
from ..sim.schedule import Action
from .stale_leader import stale_leader

__all__ = ["Draft", "Traits", "find_failover", "find_injection_points"]


class Traits(NamedTuple):
    """Flags that enable optional built-in nemeses for one schedule.  A `Draft` ignores those that do not apply."""

    sleepy: bool = False
    """Use the `leader-pause` nemesis."""
    limping: bool = False
    """Use the `slow-disk` nemesis."""
    straggling: bool = False
    """Use the `late-messages` nemesis."""
    relapses: bool = False
    """Use the `double-crash` nemesis."""
    once: bool = False
    """Use the `single-failover` nemesis."""
    partial: bool = False
    """Use the `partial-broadcasts` and `quorum-contention` nemeses."""
    rivals: bool = False
    """Use the `stale-leader` nemesis."""
    bridged: bool = False
    """Use the `bridge-restart` nemesis."""

    @classmethod
    def of(cls, seed: int, number: int) -> Traits:
        """Return the traits that a seed and a number select for a `Draft`."""
        return cls(**{trait: keyed_integer(seed, key, number) % count == 0 for trait, (key, count) in _RATES.items()})


_RATES = {
    "limping": ("limp", 2),
    "straggling": ("straggle", 6),
    "relapses": ("relapse rounds", 16),
    "partial": ("partial", 6),
    "bridged": ("bridge", 10),
}
"""The hashed key of each trait, and the N for which one number in N has it."""


def _list_mains(traits: Traits) -> list[Nemesis]:
    """Return the main nemeses of the traits in their released order."""
    optional = (
        (traits.partial, CONTENTION),
        (traits.bridged, bridge_restart),
        (traits.rivals, stale_leader),
        (traits.relapses, double_crash),
        (traits.sleepy, leader_pause),
    )
    mains = [nemesis for is_enabled, nemesis in optional if is_enabled] + list(UNALLOTTED)
    if traits.once:
        mains.insert(-2, single_failover)  # before `targeted` and `poisson`
    return mains


class Draft:
    """A schedule of the default nemeses, without rewrites, whose actions are taken one at a time.  `header` holds all other fields."""

    def __init__(
        self,
        scenario: type[Scenario],
        random: Random,
        *,
        seed: int,
        mutant: str | None = None,
        budget: str | None = None,
        where: Sequence[InjectionPoint] | None = None,
        traits: Traits = Traits(),  # noqa: B008  # immutable
    ) -> None:
        selected = {key for trait, (key, _) in _RATES.items() if getattr(traits, trait)}
        nemesis = add_backgrounds(*_list_mains(traits))

        def selects(key: str, _count: int) -> bool:
            return key in selected

        calibration = calibrate(scenario)
        ctx = Context(calibration, random, seed=seed, mutant=mutant, budget=budget, where=where, selects=selects, arguments=draw_argument)
        if ctx.has_calls and scenario.mutant(mutant)._kp_duration() is None:
            self._actions: Iterator[Action] = iter(nemesis(ctx) or ())
        else:  # the times of the actions depend on the last one
            self._actions = iter(apply_nemesis(ctx, nemesis).actions)
        self._ctx, self.header = ctx, ctx.header

    def next(self, random: Random, arguments: Arguments = draw_argument) -> Action | None:
        """Draw the next action, or return None at the end."""
        self._ctx.random, self._ctx.calls.arguments = random, arguments
        return next(self._actions, None)


def find_injection_points(scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> tuple[InjectionPoint, ...]:
    """Return the injection points of the scenario's calibration.  `stop` is called before each run."""
    return merge_points(scenario, calibrate(scenario).observe(stop))


def find_failover(scenario: type[Scenario]) -> FailoverMeasurement | None:
    """Return the failover of the scenario's calibration."""
    return calibrate(scenario).failover
