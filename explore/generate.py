"""Generate numbered schedules.  `killpoint explore`, pytest, Hypothesis machines and `killpoint.sample` all use `generate`.

Faults at random times seldom meet the short windows in which bugs hide, such as the time between a write and its sync.  So a scenario is
first measured (`calibration.py`).  The nemeses then aim at its injection points, and scale their faults to its failover time.

`draw_schedule` draws one schedule in three parts:

1. The context draws a swarm configuration (`nemeses/swarm.py`).  It leaves some kinds of fault out, because one kind can mask another.
2. A nemesis draws the actions.  `nemeses/default.py` gives each nemesis its share of the work.
3. `apply_nemesis` fits the actions to the scenario's duration and to the limits of its fault mix, also for a user's nemesis.

Each schedule has its own random streams, keyed by the seed and its number, so after the opening it can be drawn without its
predecessors.  The strings in these keys must not change, or every seed would mean other schedules.

Measuring needs schedules too.  The **opening**, the first `RUNS` schedules of a seed, breaks that cycle: its faults come at fixed times, so
it needs no measurement.  The calibration runs are one such opening.  The shortest schedules come first, so that a shallow bug fails in a
run that is quick to shrink.

A **live** nemesis draws a schedule by running it, and so can react to the system.  The director (`nemeses/director/`), long runs
(`nemeses/long_runs/`) and the nemeses of `nemeses/rehearsed/` are live.  They record ordinary actions, so replaying and shrinking need no
nemesis.  A search begins with single faults (`nemeses/single_faults/`), which are live too.  They and the director take most of the
opening's numbers.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import islice
from random import Random
from typing import NamedTuple
from weakref import WeakKeyDictionary, ref

import msgspec

from ..sim.fault import vary_fault
from ..sim.faults import Flap, Partition, Swizzle
from ..sim.noise import keyed_integer
from ..sim.record import Record, SingleFault
from ..sim.scenario import Scenario
from ..sim.scenario.unique_values import number_in_order
from ..sim.schedule import UNLIMITED, Action, Inject, Schedule
from .calibration import RUNS, Calibration, InjectionPoint, Target
from .inspection.arguments import argument_drawer, draw_argument
from .nemeses.base import MAIN, Nemesis, NemesisLike
from .nemeses.calls import Arguments, drop_placeholders
from .nemeses.context import MAX_ACTIONS, Context, fault_mix, find_contract
from .nemeses.default import DEFAULT, DIRECTED, SHARES, is_directed, is_single
from .nemeses.long_runs.nemesis import can_run_long, long_runs
from .nemeses.selection import is_built_in, requested, select
from .nemeses.shares import Share
from .nemeses.single_faults.nemesis import extend_list
from .nemeses.starts import limit_starts
from .nemeses.window import await_return, fit_to_duration, fit_to_programs
from .support.errors import NemesisRefusedError
from .switches.preemptions import SURVEY_RUNS, find_targets, plan_preemptions

__all__ = [
    "MAX_ACTIONS",
    "Generated",
    "add_return_wait",
    "apply_nemesis",
    "calibrate",
    "check_nemesis",
    "draw_argument",
    "draw_schedule",
    "fault_mix",
    "generate",
    "generate_named",
    "list_single_faults",
    "survey_single_faults",
]

_CALIBRATION_SEED = 0
"""The seed whose opening is measured.  It is the default seed, so most campaigns run those schedules anyway."""

_NEMESIS_TRIALS = 50
"""The schedules that `check_nemesis` draws before it refuses a nemesis.

One is too few, because a nemesis may decline a schedule whose swarm configuration does not suit it.  The value is a judgement: a nemesis
that accepts one schedule in five is wrongly refused for about one scenario in 70,000.  Only a refusal costs all the trials.
"""

# The keys are weak, and so is each calibration's reference to its scenario, so that classes which tests create can be freed.
_calibrations: WeakKeyDictionary[type[Scenario], Calibration] = WeakKeyDictionary()


class Generated(NamedTuple):
    """A schedule and the names of the nemeses that drew it, the main one first.  `record` is its run, if a live nemesis has made one.

    `Context` describes `is_long` and `single_fault`.
    """

    schedule: Schedule
    nemeses: tuple[str, ...]
    record: Record | None = None
    is_long: bool = False
    single_fault: SingleFault | None = None

    def find_run(self, schedule: Schedule) -> Record | None:
        """Return the live nemesis's run if it is a run of `schedule`, which spares a second one."""
        if self.record is None:
            return None
        schedule = schedule.replace(certificates=self.record.schedule.certificates)
        # A search renames the scenario so that a saved file can find it.  That alone does not need another run.
        if self.record.schedule.replace(scenario=schedule.scenario) != schedule:
            return None
        return msgspec.structs.replace(self.record, schedule=schedule)


def calibrate(scenario: type[Scenario]) -> Calibration:
    """Return the cached calibration of a scenario.  Nothing runs until a measurement is read.

    `Calibration` is given the functions that draw its schedules.  It cannot import them, because they depend on it.
    """
    if scenario not in _calibrations:
        _calibrations[scenario] = Calibration(ref(scenario), _draw_calibration_runs, _survey_threads, _draw_usual)
    return _calibrations[scenario]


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

    Cost: one run for a schedule of the director, and up to three for a long run.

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
    may_direct: bool = True,
) -> Generated:
    """Return the same schedule as `generate`, with the names of its nemeses.

    `arguments` replaces the pools of argument values.  Without `may_direct`, the default mix leaves out the nemeses that need a run.
    """
    scenario._kp_private_hooks().check_nemesis(nemesis)
    calibration = calibrate(scenario)
    has_default_nemeses = nemesis is None and scenario.mutant(mutant).nemesis is None
    has_default_inputs = where is None and arguments is None
    is_live = may_direct and (is_directed(scenario, number) or is_single(scenario, number))
    is_opening = 0 <= number < RUNS and not is_live
    if is_opening and has_default_nemeses and has_default_inputs:
        own = scenario._kp_private_hooks().own_schedule(seed, number, budget)
        if own is not None:
            return Generated(own, ())
        # The opening is sorted by length, so one of its schedules cannot be drawn without the others.
        return _draw_opening(calibration, seed, mutant, budget)[number]
    return draw_schedule(
        calibration, seed, number, mutant=mutant, budget=budget, where=where, nemesis=nemesis, arguments=arguments, may_run=may_direct
    )


def draw_schedule(
    calibration: Calibration,
    seed: int,
    number: int,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    where: Sequence[InjectionPoint] | None = None,
    nemesis: str | NemesisLike | None = None,
    arguments: Arguments | None = None,
    may_run: bool = False,
) -> Generated:
    """Draw one schedule like `generate_named`, but never of an opening.  Only with `may_run` does the default mix use live nemeses."""
    scenario = calibration.scenario
    if (own := scenario._kp_private_hooks().own_schedule(seed, number, budget)) is not None:
        return Generated(own, ())
    ctx = _make_context(calibration, seed, number, mutant, budget, where, may_run=may_run)
    ctx.calls.arguments = arguments or ctx.calls.arguments
    # A requested nemesis gets every schedule, so its count is the number itself.
    ctx.earlier = _count_earlier_turns(scenario, mutant, number) if nemesis is None else number
    ctx.turn = seed + ctx.earlier  # short searches with different seeds try different plans
    # Another nemesis could ask for the measurements that these schedules are drawn to provide.  So could the plan of preemptions.
    selected = DEFAULT if ctx.calibrating else select(scenario.mutant(mutant), nemesis)
    schedule = apply_nemesis(ctx, selected)
    if not ctx.calibrating and schedule.noise.threads:
        schedule = plan_preemptions(schedule, calibration.find_targets(mutant), ctx.stream("planned preemptions"))
    if ctx.is_long and ctx.record is not None and ctx.record.failure is None:
        # Only the drawn run is known to need no time to catch up.  Rewrites change it, and so may Hypothesis.  Waiting could hide a failure.
        may_differ = arguments is not None or schedule != ctx.record.schedule.replace(certificates=schedule.certificates)
        schedule = schedule.replace(catch_up=schedule.catch_up or may_differ)
    is_alone = len(ctx.used) == 1
    return Generated(schedule, tuple(ctx.used), ctx.record, ctx.is_long, ctx.single_fault if is_alone else None)


def list_single_faults(scenario: type[Scenario], seed: int, *, mutant: str | None = None, budget: str | None = None) -> list[str]:
    """Return the names of all of a search's single faults, in order."""
    return survey_single_faults(scenario, seed, float("inf"), mutant=mutant, budget=budget)[0]


def survey_single_faults(
    scenario: type[Scenario], seed: int, reached: float, *, mutant: str | None, budget: str | None
) -> tuple[list[str], dict[str, int]]:
    """Return the names of more than `reached` single faults, if there are more, and the counts of omissions.  See `extend_list`."""
    ctx = _make_context(calibrate(scenario), seed, 0, mutant, budget, None)
    ctx.turn, ctx.earlier = seed, 0
    cases, omissions = extend_list(ctx, reached)
    return [case.name for case in cases], dict(+omissions)


def _count_earlier_turns(scenario: type[Scenario], mutant: str | None, number: int) -> int:
    """Return how many earlier schedules went to the counted row of `SHARES` that gets schedule `number`, or `number` if none does."""
    for share in SHARES:
        if _may_be_main(share, scenario.mutant(mutant)):
            earlier = share.count_earlier(scenario, number)
            if earlier is not None:
                return earlier
    return number


def _may_be_main(share: Share, scenario: type[Scenario]) -> bool:
    return share.nemesis.part == MAIN and (share.always or scenario.nemesis is None)


def check_nemesis(scenario: type[Scenario], nemesis: str | None, *, mutant: str | None = None) -> None:
    """Check that each named nemesis exists and applies to the scenario, so that a campaign does not silently explore something else.

    Raises:
        ScenarioError: a name is unknown, or its nemesis drew none of the trial schedules.
    """
    if nemesis is None:
        return
    scenario._kp_private_hooks().check_nemesis(nemesis)
    owner = scenario.mutant(mutant)
    for each in requested(owner, nemesis):
        for number in range(_NEMESIS_TRIALS):
            ctx = _make_context(calibrate(scenario), 0, number, mutant, None, None)
            if each.draw is long_runs.draw and can_run_long(ctx):  # a trial could take minutes
                break
            apply_nemesis(ctx, select(owner, each.name))
            if each.name in ctx.used:
                break
        else:
            why = ctx.refusals.get(each.name) or (f"it needs {each.needs}" if each.needs else "it yields no action")
            raise NemesisRefusedError(f"the nemesis {each.name} does not apply to {scenario.label()}", why)


def _make_context(
    calibration: Calibration,
    seed: int,
    number: int,
    mutant: str | None,
    budget: str | None,
    where: Sequence[InjectionPoint] | None,
    *,
    may_run: bool = False,
) -> Context:
    """Return the context from which the nemeses draw schedule `number`."""

    def selects(key: str, count: int) -> bool:
        """Return True if this schedule is among the one in `count` that the nemesis `key` gets."""
        if where is not None or not count:
            return False
        share = next((each for each in SHARES if each.key == key), None)
        if share is not None:
            needs_run = share.live and share.nemesis.part == MAIN
            if needs_run and not may_run:
                return False
            if share.start is not None:  # a hash could not promise the row these particular numbers
                return share.count_earlier(calibration.scenario, number) is not None
        # Unlike a draw, a hash uses up no randomness.  So changing one share leaves the other schedules alone.
        return keyed_integer(seed, key, number) % count == 0

    return Context(
        calibration,
        Random(keyed_integer(seed, "schedule", calibration.scenario.label(), number)),
        seed=keyed_integer(seed, "noise", number) >> 1,  # a schedule file holds a signed 64-bit seed
        mutant=mutant,
        budget=budget,
        where=where,
        selects=selects,
        arguments=argument_drawer(seed, number),
    )


def apply_nemesis(ctx: Context, nemesis: Nemesis) -> Schedule:
    """Return the schedule with the context's header and the actions that the nemesis draws, within the limits of the mix."""
    drawn = tuple(islice(nemesis(ctx) or (), MAX_ACTIONS))  # a nemesis may yield for ever
    if ctx.record is not None and drawn == ctx.record.schedule.actions:
        return ctx.header.replace(actions=drawn)  # a live nemesis has run these actions, and any change would invalidate its record
    actions = _fit_to_run(ctx, drawn)
    actions = ctx.contract.enforce(actions)
    if ctx.has_calls and all(map(is_built_in, ctx.used)):  # a user's nemesis may choose a value, or use it in another call
        actions = limit_starts(ctx, actions)
        actions = number_in_order(ctx.scenario.mutant(ctx.header.mutant).operations(), actions)
    return ctx.header.replace(actions=actions)


def _fit_to_run(ctx: Context, drawn: tuple[Action, ...]) -> tuple[Action, ...]:
    """Return the actions within the time for which the scenario runs, and record in the header how the run ends."""
    seconds = ctx.scenario.mutant(ctx.header.mutant)._kp_duration()
    if seconds is None and ctx.has_calls:
        return drawn
    actions = drop_placeholders(drawn)
    may_move = all(map(is_built_in, ctx.used))  # a user's nemesis has chosen its times
    if seconds is None:
        ctx.header = add_return_wait(ctx.header, ctx.scenario)
        if may_move:
            actions = fit_to_programs(actions, ctx.calibration.programs.seconds, ctx.stream("window"))
    elif may_move:
        actions = fit_to_duration(actions, seconds, ctx.stream("window"))
    else:
        actions = [action for action in actions if action.at <= seconds]
    return tuple(actions)


def add_return_wait(header: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return the header of a run that lasts until its programs return."""
    return await_return(header, calibrate(scenario).programs)


# -- the opening ------------------------------------------------------------------------------------


def _draw_opening(calibration: Calibration, seed: int, mutant: str | None = None, budget: str | None = None) -> list[Generated]:
    """Return the first `RUNS` schedules of a seed, the shortest first."""
    opening = []
    for number in range(RUNS):
        # `where=None` would start the calibration, which needs an opening itself.
        schedule, nemeses, *_ = draw_schedule(calibration, seed, number, mutant=mutant, budget=budget, where=())
        opening.append(Generated(_adapt_to_calibration(schedule, calibration.scenario), nemeses))
    opening.sort(key=_rank_in_opening)
    if budget is None and not calibration.scenario.mutant(mutant).survives():
        _lift_one_budget(opening)
    return opening


def _lift_one_budget(opening: list[Generated]) -> None:
    """Make the first schedule with faults unlimited, unless another is.  A budget of no host would let a whole opening inject nothing."""
    places = [place for place, each in enumerate(opening) if Inject in map(type, each.schedule.actions)]
    if places and all(opening[place].schedule.budget != UNLIMITED for place in places):
        first = opening[places[0]]
        opening[places[0]] = first._replace(schedule=first.schedule.replace(budget=UNLIMITED))


def _rank_in_opening(generated: Generated) -> tuple[int, int]:
    """Return the sort key of an opening schedule.  One that lacks calls or faults comes last, because it would test little."""
    actions = generated.schedule.actions
    kinds = {type(action) for action in actions}
    return -len(kinds), len(actions)


def _adapt_to_calibration(schedule: Schedule, scenario: type[Scenario]) -> Schedule:
    """Return the schedule without TCP noise, and with cuts only within the system if it has links and the mix allows that.

    The nemeses choose evenly among the injection points, so points that only these disturbances reach would dilute the protocol's own.
    """
    contract = find_contract(scenario, schedule.mutant)
    cast = scenario.cast()
    # Hosts without roles may talk only to their outsiders, as web servers do to a database.
    has_links = len(cast.hosts) > 1 and bool(cast.roles or not cast.outsiders)
    actions: list[Action] = []
    for action in schedule.actions:
        if has_links and isinstance(action, Inject) and isinstance(action.fault, Partition | Flap | Swizzle):
            fault = vary_fault(action.fault, system=True, outsiders=False, clients=False)
            actions.append(Inject(action.at, fault, action.boundary) if contract.allows(fault) else action)
        else:
            actions.append(action)
    return schedule.replace(actions=tuple(actions), noise=msgspec.structs.replace(schedule.noise, tcp=0.0))


def _draw_calibration_runs(calibration: Calibration) -> list[Schedule]:
    return [generated.schedule for generated in _draw_opening(calibration, _CALIBRATION_SEED)]


def _draw_usual(calibration: Calibration) -> Schedule:
    """Return a schedule like the second one of a search, which is the director's if half of them are."""
    if is_directed(calibration.scenario, 1):
        return draw_schedule(calibration, _CALIBRATION_SEED, 1, nemesis=DIRECTED).schedule
    return draw_schedule(calibration, _CALIBRATION_SEED, 1, where=()).schedule


def _survey_threads(calibration: Calibration, mutant: str | None) -> tuple[Target, ...]:
    drawn = (draw_schedule(calibration, _CALIBRATION_SEED, number, mutant=mutant, where=()) for number in range(SURVEY_RUNS))
    return find_targets(calibration.scenario, (generated.schedule for generated in drawn))
