"""Generate numbered schedules.  `killpoint explore`, pytest and `killpoint.sample` all use `generate`.

A schedule first draws its swarm configuration (`nemeses/swarm.py`).  Then a nemesis draws its actions.  The nemeses aim at the injection
points and use the failover time that a few calibration runs have measured (`calibration.py`).

The first `RUNS` schedules of a seed are its **opening**.  They need no measurement, because their faults come at fixed times, and they are
numbered from the shortest to the longest.  The opening of seed 0 is also the calibration.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from random import Random
from typing import NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from ..sim.faults import Flap, Partition, Swizzle
from ..sim.noise import keyed_integer
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.schedule import Action, Inject, Schedule
from ..sim.session import LINGER, run
from .arguments import argument_drawer, draw_argument
from .calibration import (
    RUNS,
    FailoverMeasurement,
    InjectionPoint,
    ProgramMeasurement,
    RunObservation,
    event_budget,
    measure_failover,
    measure_programs,
    merge_points,
    observe_checked_run,
    observe_run,
)
from .errors import NemesisRefusedError
from .nemeses.base import Nemesis, NemesisLike
from .nemeses.calls import Arguments, drop_placeholders
from .nemeses.context import MAX_ACTIONS, Context, fault_mix
from .nemeses.default import DEFAULT, DEFAULT_WITHOUT_REWRITES, ONE_IN
from .nemeses.kinds import with_tag
from .nemeses.preemptions import SURVEY_RUNS, Target, find_targets, plan_preemptions
from .nemeses.selection import THEFT, is_built_in, requested, select
from .nemeses.window import fit_to_duration, fit_to_programs

__all__ = [
    "MAX_ACTIONS",
    "Draft",
    "Generated",
    "Traits",
    "add_return_wait",
    "cached_failover",
    "check_nemesis",
    "draw_argument",
    "fault_mix",
    "find_injection_points",
    "generate",
    "generate_calibrated",
    "generate_contention",
    "generate_named",
    "has_quorum_contention",
    "run_numbered",
]


class Generated(NamedTuple):
    """A schedule and the names of the nemeses that drew it, the main one first."""

    schedule: Schedule
    nemeses: tuple[str, ...]


def generate(
    scenario: type[Scenario],
    seed: int,
    number: int,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    where: Sequence[InjectionPoint] | None = None,
    nemesis: str | NemesisLike | None = None,
) -> Schedule:
    """Return schedule `number` of a seed.  It depends only on the arguments and on the scenario's code.

    Args:
        scenario: The scenario class.
        seed: The campaign's seed.
        number: Counts from 0.
        mutant: The name of a planted bug.
        budget: `"quorum-safe"` or `"unlimited"`.  Each schedule draws one if this is None.
        where: Injection points to use instead of calibrating.  Only the nemeses that need no calibration are used then.
        nemesis: A nemesis, or names separated by commas, to use instead of the scenario's.

    Raises:
        ScenarioError: the scenario is malformed, or has no such mutant or nemesis.
        AuthorError: a user's nemesis or fault mix raised an exception.
    """
    return generate_named(scenario, seed, number, mutant=mutant, budget=budget, where=where, nemesis=nemesis).schedule


def generate_named(
    scenario: type[Scenario],
    seed: int,
    number: int,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    where: Sequence[InjectionPoint] | None = None,
    nemesis: str | NemesisLike | None = None,
    arguments: Arguments | None = None,
) -> Generated:
    """Return the same schedule as `generate`, with the names of its nemeses.  `arguments` replaces the pools of argument values."""
    scenario._check_nemesis(nemesis)
    has_default_nemeses = nemesis is None and scenario.mutant(mutant).nemesis is None
    if 0 <= number < RUNS and has_default_nemeses and where is None and arguments is None:
        own = scenario._own_schedule(seed, number, budget)
        if own is not None:
            return Generated(own, ())
        return _draw_opening(scenario, seed, mutant, budget)[number]
    return generate_calibrated(scenario, seed, number, mutant=mutant, budget=budget, where=where, nemesis=nemesis, arguments=arguments)


def generate_calibrated(
    scenario: type[Scenario],
    seed: int,
    number: int,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    where: Sequence[InjectionPoint] | None = None,
    nemesis: str | NemesisLike | None = None,
    arguments: Arguments | None = None,
) -> Generated:
    """Return a schedule like `generate_named`, but draw the numbers of the opening like all later ones."""
    if (own := scenario._own_schedule(seed, number, budget)) is not None:
        return Generated(own, ())
    ctx = _make_context(scenario, seed, number, mutant, budget, where)
    ctx.calls.arguments = arguments or ctx.calls.arguments
    schedule = _complete(ctx, DEFAULT if where is not None else select(scenario.mutant(mutant), nemesis))
    if where is None and schedule.noise.threads:
        schedule = plan_preemptions(schedule, _cached_targets(scenario, mutant), ctx.stream("planned preemptions"))
    return Generated(schedule, tuple(ctx.used))


def _draw_opening(scenario: type[Scenario], seed: int, mutant: str | None = None, budget: str | None = None) -> list[Generated]:
    """Return the first `RUNS` schedules of a seed, the shortest first."""
    opening = []
    for number in range(RUNS):
        schedule, nemeses = generate_calibrated(scenario, seed, number, mutant=mutant, budget=budget, where=())
        opening.append(Generated(_for_calibration(schedule), nemeses))
    return sorted(opening, key=_rank_in_opening)


def _rank_in_opening(generated: Generated) -> tuple[int, int]:
    """Return the sort key of an opening schedule.  One that lacks calls or faults comes last, because it would test little."""
    actions = generated.schedule.actions
    return -len({type(action) for action in actions}), len(actions)


def check_nemesis(scenario: type[Scenario], nemesis: str | None, *, mutant: str | None = None) -> None:
    """Check that each named nemesis exists and applies to the scenario, so that a campaign does not silently explore something else.

    Raises:
        ScenarioError: a name is unknown, or its nemesis drew none of 50 trial schedules.
    """
    if nemesis is None:
        return
    scenario._check_nemesis(nemesis)
    owner = scenario.mutant(mutant)
    for each in requested(owner, nemesis):
        for number in range(50):
            ctx = _make_context(scenario, 0, number, mutant, None, None)
            _complete(ctx, select(owner, each.name))
            if each.name in ctx.used:
                break
        else:
            why = ctx.refusals.get(each.name) or (f"it needs {each.needs}" if each.needs else "it yields no action")
            raise NemesisRefusedError(f"the nemesis {each.name} does not apply to {scenario.label()}", why)


def _make_context(
    scenario: type[Scenario], seed: int, number: int, mutant: str | None, budget: str | None, where: Sequence[InjectionPoint] | None
) -> Context:
    def selects(key: str, count: int) -> bool:
        return where is None and (number + 1 if key == THEFT else keyed_integer(seed, key, number)) % count == 0

    return Context(
        scenario,
        Random(keyed_integer(seed, "schedule", scenario.label(), number)),
        seed=keyed_integer(seed, "noise", number) >> 1,
        mutant=mutant,
        budget=budget,
        points=lambda: find_injection_points(scenario) if where is None else where,
        failover=(lambda: cached_failover(scenario)) if where is None else None,
        selects=selects,
        arguments=argument_drawer(seed, number),
    )


def _complete(ctx: Context, nemesis: Nemesis) -> Schedule:
    actions = _fit(ctx, tuple(islice(nemesis(ctx) or (), MAX_ACTIONS)))
    return ctx.header.replace(actions=actions)


def _fit(ctx: Context, drawn: tuple[Action, ...]) -> tuple[Action, ...]:
    """Return the actions within the time for which the scenario runs, and record in the header how the run ends."""
    seconds = ctx.scenario.mutant(ctx.header.mutant)._duration()
    if seconds is None and ctx.has_calls:
        return drawn
    actions = drop_placeholders(drawn)
    may_move = all(map(is_built_in, ctx.used))  # a user's nemesis has chosen its times
    if seconds is None:
        ctx.header = add_return_wait(ctx.header, ctx.scenario)
        if may_move:
            actions = fit_to_programs(actions, _cached_programs(ctx.scenario).seconds, ctx.stream("window"))
    elif may_move:
        actions = fit_to_duration(actions, seconds, ctx.stream("window"))
    else:
        actions = [action for action in actions if action.at <= seconds]
    return tuple(actions)


def add_return_wait(header: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return the header of a run that lasts until its programs return.  Faults and noise may last twice as long as they usually run."""
    programs = _cached_programs(scenario)
    calm_at = round(2 * programs.seconds, 4)
    return header.replace(until_return=True, servers=programs.servers, calm_at=calm_at if calm_at > LINGER else 0.0)


# -- drawing step by step ---------------------------------------------------------------------------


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
        """Return the traits of a numbered schedule."""
        return cls(*(keyed_integer(seed, key, number) % ONE_IN[key] == 0 for key in _TRAIT_KEYS))


_TRAIT_KEYS = ("sleep", "limp", "straggle", "relapse rounds", "once", "partial", "rivals", "bridge")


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
        selected = dict(zip(_TRAIT_KEYS, traits, strict=True))
        self._ctx = Context(
            scenario,
            random,
            seed=seed,
            mutant=mutant,
            budget=budget,
            points=lambda: find_injection_points(scenario) if where is None else where,
            failover=(lambda: cached_failover(scenario)) if where is None else None,
            selects=lambda key, _count: selected.get(key, False),
            arguments=draw_argument,
        )
        self._actions: Iterator[Action] = iter(DEFAULT_WITHOUT_REWRITES(self._ctx) or ())
        if not self._ctx.has_calls or scenario.mutant(mutant)._duration() is not None:
            self._actions = iter(_fit(self._ctx, tuple(islice(self._actions, MAX_ACTIONS))))  # their times depend on the last one
        self.header = self._ctx.header

    def next(self, random: Random, arguments: Arguments = draw_argument) -> Action | None:
        """Draw the next action, or return None at the end."""
        self._ctx.random, self._ctx.calls.arguments = random, arguments
        return next(self._actions, None)


def has_quorum_contention(scenario: type[Scenario]) -> bool:
    """Return True if clients can contend for quorums: a majority leaves a host out, and no leader orders their requests."""
    return scenario._draws_calls() and scenario.clients > 1 and len(scenario.hosts) > 2 and cached_failover(scenario) is None


def generate_contention(scenario: type[Scenario], seed: int, *, mutant: str | None = None, bridged: bool = False) -> Schedule:
    """Return a schedule with partial broadcasts, usually from `quorum-contention`.  If `bridged`, prefer `bridge-restart`."""
    random = Random(keyed_integer(seed, "contended"))
    mix = fault_mix(scenario, mutant)
    bridged = bridged and "partition" in mix.names() and bool(with_tag(mix, scenario.cast(), "crash")) and has_quorum_contention(scenario)
    draft = Draft(scenario, random, seed=seed, mutant=mutant, traits=Traits(partial=not bridged, bridged=bridged))
    return draft.header.replace(actions=tuple(islice(iter(lambda: draft.next(random), None), MAX_ACTIONS)))


# -- calibration, cached per scenario ---------------------------------------------------------------

_injection_points: WeakKeyDictionary[type[Scenario], tuple[InjectionPoint, ...]] = WeakKeyDictionary()
_calibration_runs: WeakKeyDictionary[type[Scenario], dict[int, RunObservation]] = WeakKeyDictionary()
"""By number.  It has only the runs that a campaign has made."""
_replacements: WeakKeyDictionary[type[Scenario], FailoverMeasurement | None] = WeakKeyDictionary()
_programs: WeakKeyDictionary[type[Scenario], ProgramMeasurement] = WeakKeyDictionary()
_targets: WeakKeyDictionary[type[Scenario], dict[str | None, tuple[Target, ...]]] = WeakKeyDictionary()
"""By mutant.  Only the scenarios whose hosts had several threads during the calibration have an entry."""


def run_numbered(schedule: Schedule, scenario: type[Scenario], seed: int, number: int) -> Record:
    """Run and check schedule `number` of a campaign.  If it is a calibration run, keep its observations, so that it need not run again."""
    if seed != 0 or not 0 <= number < RUNS or schedule.mutant is not None:
        return run(schedule, scenario)
    if schedule != _draw_opening(scenario, 0)[number].schedule.replace(scenario=schedule.scenario):
        return run(schedule, scenario)
    record, observation = observe_checked_run(schedule, scenario)
    if observation is not None:
        _calibration_runs.setdefault(scenario, {})[number] = observation
    return record


def find_injection_points(scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> tuple[InjectionPoint, ...]:
    """Return the injection points that the scenario's hosts reach in a few calibration runs.

    `stop` is called before each run.  The result is cached unless it was stopped.
    """
    found = _injection_points.get(scenario)
    if found is None:
        observations = list(_calibrate(scenario, stop))
        found = merge_points(scenario, observations)
        if any(observation.has_threads for observation in observations):
            _targets.setdefault(scenario, {})
        if not stop():
            _injection_points[scenario] = found
    return found


def _calibrate(scenario: type[Scenario], stop: Callable[[], bool]) -> Iterator[RunObservation]:
    """Yield the observations of the calibration runs, until the budget of events is spent."""
    known = _calibration_runs.get(scenario, {})
    remaining = event_budget(scenario)
    for number, (schedule, _nemeses) in enumerate(_draw_opening(scenario, 0)):
        if remaining <= 0 or stop():
            return
        observation = known.get(number) or observe_run(schedule, scenario)
        yield observation
        if observation.aborted:  # every further run might also wait for the watchdog
            return
        remaining -= observation.events


def _for_calibration(schedule: Schedule) -> Schedule:
    """Return the schedule without TCP noise, and with cuts only within the system.

    The nemeses choose evenly among the injection points, so points that only these disturbances reach would dilute the protocol's own.
    """
    actions: list[Action] = []
    for action in schedule.actions:
        if isinstance(action, Inject) and isinstance(action.fault, Partition | Flap | Swizzle):
            fault = msgspec.structs.replace(action.fault, system=True, outsiders=False, clients=False)
            actions.append(Inject(action.at, fault, action.boundary))
        else:
            actions.append(action)
    return schedule.replace(actions=tuple(actions), noise=msgspec.structs.replace(schedule.noise, tcp=0.0))


def cached_failover(scenario: type[Scenario]) -> FailoverMeasurement | None:
    """Return how the scenario replaces its leader, or None if it has no single leader.  The result is cached."""
    if scenario not in _replacements:
        _replacements[scenario] = measure_failover(scenario)
    return _replacements[scenario]


def _cached_targets(scenario: type[Scenario], mutant: str | None) -> tuple[Target, ...]:
    """Return the places for planned preemptions.  A scenario without threads needs no runs beyond its calibration."""
    find_injection_points(scenario)
    known = _targets.get(scenario)
    if known is None:
        return ()
    if mutant not in known:
        known[mutant] = find_targets(scenario, (generate(scenario, 0, number, mutant=mutant, where=()) for number in range(SURVEY_RUNS)))
    return known[mutant]


def _cached_programs(scenario: type[Scenario]) -> ProgramMeasurement:
    if scenario not in _programs:
        _programs[scenario] = measure_programs(scenario)
    return _programs[scenario]
