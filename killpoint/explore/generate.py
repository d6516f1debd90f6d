"""Generate numbered schedules.  `killpoint explore`, pytest, Hypothesis machines and `killpoint.sample` all use `generate`.

Faults at random times seldom meet the short windows in which bugs hide, such as the time between a write and its sync.  So a scenario is
first measured (`calibration.py`).  The nemeses then aim at its injection points, and scale their faults to its failover time.

`draw_schedule` draws one schedule in three parts:

1. The context draws a swarm configuration (`nemeses/swarm.py`).  It leaves some kinds of fault out, because one kind can mask another.
2. A nemesis draws the actions.  `nemeses/default.py` gives each nemesis its share of the work.
3. `apply_nemesis` fits the actions to the scenario's duration and to the limits of its fault mix, also for a user's nemesis.

Each schedule has its own random streams, keyed by the seed and its number, so after the opening it can be drawn without its
predecessors.  The strings in these keys must not change, or every seed would mean other schedules.  Arguments that come from
strategies also depend on Hypothesis.  No schedule depends on whether the calibration was cached.

Measuring needs schedules too.  The **opening**, the first `RUNS` schedules of a seed, breaks that cycle: its faults come at fixed times, so
it needs no measurement.  The calibration runs are one such opening.  The shortest schedules come first, so that a shallow bug fails in a
run that is quick to shrink.

A **live** nemesis draws a schedule by running it, and so can react to the system.  The director (`nemeses/director/`), long runs
(`nemeses/long_runs/`) and the nemeses of `nemeses/rehearsed/` are live.  They record ordinary actions, so replaying and shrinking need no
nemesis.  A search begins with single faults (`nemeses/single_faults/`) and short runs (`nemeses/short_runs/`), which are live too.  They and
the director take most of the opening's numbers.  A search with a time limit may stop a live nemesis early (`support/shortening.py`).
"""

from collections.abc import Collection, Sequence
from functools import cache, partial
from itertools import islice
from random import Random
from typing import NamedTuple
from weakref import WeakKeyDictionary, ref

import msgspec

from ..sim.base.run_options import FULL, UNPROBED, RunOptions
from ..sim.fault import vary_fault
from ..sim.faults import Flap, Partition, Swizzle
from ..sim.noise import keyed_integer
from ..sim.record import HeldSteps, Record, ShortRun, SingleFault
from ..sim.scenario import Scenario
from ..sim.scenario.unique_values import number_in_order
from ..sim.scenario.validation import first_scenario_problem
from ..sim.schedule import UNLIMITED, Action, Inject, Schedule
from .calibration import RUNS, Calibration, InjectionPoint, Target, measure_work
from .inspection.arguments import argument_drawer, draw_argument
from .inspection.cost import is_expensive
from .inspection.reactions import Reactions
from .nemeses.base import Nemesis, NemesisLike
from .nemeses.calls import Arguments, drop_placeholders
from .nemeses.context import MAX_ACTIONS, Context, fault_mix, find_contract
from .nemeses.default import DEFAULT, DIRECTED, LIVE, SHARES, SHORT, find_share, is_slow_service, reserve_numbers
from .nemeses.lasting_fault import lasting_fault
from .nemeses.long_runs.nemesis import can_run_long, long_runs
from .nemeses.poisson import poisson
from .nemeses.selection import is_built_in, requested, select
from .nemeses.shares import Allocator, Share, Turn, put_ahead
from .nemeses.short_runs.measurement import measure_reactions
from .nemeses.single_faults.nemesis import extend_list, single_faults
from .nemeses.starts import limit_starts
from .nemeses.window import await_return, fit_to_duration, fit_to_programs
from .support.errors import NemesisRefusedError
from .support.shortening import draw_in_time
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
    "find_turn",
    "generate",
    "generate_named",
    "prefers_short_runs",
    "survey_single_faults",
]

_CALIBRATION_SEED = 0
"""The seed whose opening is measured.  It is the default seed, so most campaigns run those schedules anyway."""

_NEMESIS_TRIALS = 50
"""The schedules that `check_nemesis` draws before it refuses a nemesis.

One is too few, because a nemesis may decline a schedule whose swarm configuration does not suit it.  The value is a judgement: a nemesis
that accepts one schedule in five is wrongly refused for about one scenario in 70,000.  Only a refusal costs all the trials.
"""

_LIVE_NAMES = tuple(each.name for each in LIVE)

_OWN = Share(poisson, 7 * find_share(lasting_fault.name).share, applies=lambda _ctx: True)
"""The row that stands for a scenario's own nemesis, which leaves one schedule in eight to `lasting-fault`."""

# The keys are weak, and so is each calibration's reference to its scenario, so that classes which tests create can be freed.
_calibrations: WeakKeyDictionary[type[Scenario], Calibration] = WeakKeyDictionary()
_allocators: WeakKeyDictionary[type[Scenario], tuple[object, dict[object, Allocator]]] = WeakKeyDictionary()
"""The options of each scenario's latest search, and its allocators by their rows."""
_preferences: WeakKeyDictionary[type[Scenario], dict[str | None, bool]] = WeakKeyDictionary()


class Generated(NamedTuple):
    """A schedule and the names of the nemeses that drew it, the main one first.  `record` is its run, if a live nemesis has made one.

    `Context` describes `is_long`, `single_fault`, `held_steps` and `short_run`.
    """

    schedule: Schedule
    nemeses: tuple[str, ...]
    record: Record | None = None
    is_long: bool = False
    single_fault: SingleFault | None = None
    held_steps: HeldSteps = HeldSteps()
    short_run: ShortRun | None = None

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
        measures = _draw_calibration_runs, _survey_threads, _measure_sample, _measure_turn, _measure_reactions
        _calibrations[scenario] = Calibration(ref(scenario), *measures)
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
    without: Collection[str] = (),
    options: RunOptions = FULL,
) -> Generated:
    """Return the same schedule as `generate`, with the names of its nemeses.

    `arguments` replaces the pools of argument values.  Without `may_direct`, the default mix leaves out the nemeses that need a run.
    It also leaves out the main nemeses named in `without`.  A live nemesis runs with `options`.
    """
    scenario._kp_private_hooks().check_nemesis(nemesis)
    calibration = calibrate(scenario)
    has_default_nemeses = nemesis is None and scenario.mutant(mutant).nemesis is None
    has_default_inputs = where is None and arguments is None
    if has_default_nemeses and has_default_inputs and 0 <= number < RUNS:
        own = scenario._kp_private_hooks().own_schedule(seed, number, budget)
        if own is not None:
            return Generated(own, ())
        is_live = may_direct and first_scenario_problem(scenario) is None
        if not is_live or not find_turn(scenario, seed, number, mutant=mutant, budget=budget, without=without).name:
            # The opening is sorted by length, so one of its schedules cannot be drawn without the others.
            return _draw_opening(calibration, seed, mutant, budget)[number]
    without = without if may_direct else (*without, *_LIVE_NAMES)
    draw = partial(draw_schedule, calibration, seed, number, mutant=mutant, budget=budget, where=where, nemesis=nemesis, without=without)
    return draw_in_time(partial(draw, arguments=arguments, options=options))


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
    without: Collection[str] = _LIVE_NAMES,
    options: RunOptions = FULL,
) -> Generated:
    """Draw one schedule like `generate_named`, but never of an opening.  Live nemeses are left out by default."""
    scenario = calibration.scenario
    if (own := scenario._kp_private_hooks().own_schedule(seed, number, budget)) is not None:
        return Generated(own, ())
    ctx = _make_context(calibration, seed, number, mutant, budget, where)
    ctx.calls.arguments = arguments or ctx.calls.arguments
    ctx.options = options
    schedule = _draw_numbered(ctx, seed, number, budget, nemesis, without)
    if ctx.is_long and ctx.record is not None and ctx.record.failure is None:
        # Only the drawn run is known to need no time to catch up.  Rewrites change it, and so may Hypothesis.  Waiting could hide a failure.
        may_differ = arguments is not None or schedule != ctx.record.schedule.replace(certificates=schedule.certificates)
        schedule = schedule.replace(catch_up=schedule.catch_up or may_differ)
    is_alone = len(ctx.used) == 1
    single_fault = ctx.single_fault if is_alone else None
    return Generated(schedule, tuple(ctx.used), ctx.record, ctx.is_long, single_fault, ctx.held_steps, ctx.short_run)


def _draw_numbered(
    ctx: Context, seed: int, number: int, budget: str | None, nemesis: str | NemesisLike | None, without: Collection[str]
) -> Schedule:
    """Return the schedule of a new context, with its planned preemptions."""
    mutant = ctx.header.mutant
    _count_turns(ctx, seed, number)  # a requested nemesis gets every schedule
    if not ctx.calibrating and number >= 0:
        ctx.number = number
        _offer_turn(ctx, seed, budget, nemesis, without)
    # Another nemesis could ask for the measurements that these schedules are drawn to provide.  So could the plan of preemptions.
    selected = DEFAULT if ctx.calibrating else select(ctx.scenario.mutant(mutant), nemesis)
    schedule = apply_nemesis(ctx, selected)
    if not ctx.calibrating and schedule.noise.threads:
        schedule = plan_preemptions(schedule, ctx.calibration.find_targets(mutant), ctx.stream("planned preemptions"))
    return schedule


def survey_single_faults(
    scenario: type[Scenario], seed: int, reached: float, *, mutant: str | None, budget: str | None
) -> tuple[list[str], dict[str, int], bool]:
    """Return the names of more than `reached` single faults if there are more, the omissions, and whether a load may add further ones."""
    ctx = _make_context(calibrate(scenario), seed, 0, mutant, budget, None)
    _count_turns(ctx, seed, 0)
    cases, omissions, is_partial = extend_list(ctx, reached)
    return [case.name for case in cases], dict(+omissions), is_partial


def find_turn(
    scenario: type[Scenario], seed: int, number: int, *, mutant: str | None = None, budget: str | None = None, without: Collection[str] = ()
) -> Turn:
    """Return the turn that schedule `number` is in the default search.  This may calibrate the scenario, and survey its single faults."""
    rows = [row for row in SHARES if row.nemesis.name not in without]
    allocator = _find_allocator(scenario, seed, mutant, budget, rows)
    if number and SHORT not in without and prefers_short_runs(scenario, mutant):
        return put_ahead(SHORT, number, allocator.find_turn)
    return allocator.find_turn(number)


def prefers_short_runs(scenario: type[Scenario], mutant: str | None) -> bool:
    """Return True if most of the first schedules are short runs.  This may calibrate the scenario."""
    known = _preferences.setdefault(scenario, {})
    if mutant not in known:
        known[mutant] = is_slow_service(_make_context(calibrate(scenario), _CALIBRATION_SEED, 0, mutant, None, None))
    return known[mutant]


def _offer_turn(ctx: Context, seed: int, budget: str | None, nemesis: str | NemesisLike | None, without: Collection[str]) -> None:
    """Set `ctx.takes_turn`.  The turn is found only if a default nemesis asks, so a user's nemesis pays for no measurement."""
    scenario, mutant, number = ctx.scenario, ctx.header.mutant, ctx.number
    has_own = scenario.mutant(mutant).nemesis is not None
    left_out = set(without) - {lasting_fault.name}  # its numbers go to timed nemeses, so that the other turns keep theirs
    if has_own or nemesis is not None:
        left_out.add(lasting_fault.name)
    if has_own or isinstance(nemesis, str):
        left_out |= {single_faults.name, SHORT}
    find = cache(lambda: find_turn(scenario, seed, number, mutant=mutant, budget=budget, without=left_out))

    def takes_turn(ctx: Context, name: str) -> bool:
        if name in without:
            return False
        if has_own and name == lasting_fault.name:
            turn = _find_allocator(scenario, seed, mutant, budget, (find_share(name), _OWN)).find_turn(number)
        else:
            turn = find()
        if turn.name == name:
            _count_turns(ctx, seed, turn.earlier)
        return turn.name == name

    ctx.takes_turn = takes_turn


def _find_allocator(scenario: type[Scenario], seed: int, mutant: str | None, budget: str | None, rows: Sequence[Share]) -> Allocator:
    calibration, options = calibrate(scenario), (seed, mutant, budget)
    if scenario not in _allocators or _allocators[scenario][0] != options:
        _allocators[scenario] = options, {}

    def make_context(earlier: int) -> Context:
        ctx = _make_context(calibration, seed, 0, mutant, budget, None)
        ctx.is_sample = True
        _count_turns(ctx, seed, earlier)
        return ctx

    rows = [row for row in rows if row.share]
    known, key = _allocators[scenario][1], tuple((row, row.share) for row in rows)
    if key not in known:
        known[key] = Allocator(rows, reserve_numbers(scenario, [row.nemesis.name for row in rows]), make_context)
    return known[key]


def _count_turns(ctx: Context, seed: int, earlier: int) -> None:
    ctx.earlier = earlier
    ctx.turn = seed + earlier  # short searches with different seeds try different plans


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
) -> Context:
    """Return the context from which the nemeses draw schedule `number`."""

    def selects(key: str, count: int) -> bool:
        """Return True if this schedule is among the one in `count` that the nemesis `key` gets."""
        if where is not None or not count:
            return False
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
    seconds = ctx.scenario.mutant(ctx.header.mutant).run_for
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


def _measure_sample(calibration: Calibration, is_directed: bool) -> int:
    """Draw a schedule, and return its work.  The director's schedule is repeated only if a violation has cut its run short."""
    if not is_directed:
        return measure_work(draw_schedule(calibration, _CALIBRATION_SEED, 1, where=()).schedule, calibration.scenario)
    ctx = _make_context(calibration, _CALIBRATION_SEED, 1, None, None, None)
    ctx.is_sample = True
    ctx.options = UNPROBED  # the verdicts of this run are never read
    schedule = _draw_numbered(ctx, _CALIBRATION_SEED, 1, None, DIRECTED, _LIVE_NAMES)
    return ctx.directed_work or measure_work(schedule, calibration.scenario)


def _measure_turn(calibration: Calibration, nemesis: str) -> int:
    """Return the mean work of a few schedules of a nemesis.  One would say little, because their lengths vary."""
    numbers = range(1 if is_expensive(calibration.scenario) else 3)
    schedules = [draw_schedule(calibration, _CALIBRATION_SEED, number, nemesis=nemesis).schedule for number in numbers]
    return sum(measure_work(schedule, calibration.scenario) for schedule in schedules) // len(schedules)


def _measure_reactions(calibration: Calibration) -> Reactions:
    return measure_reactions(_make_context(calibration, _CALIBRATION_SEED, 0, None, None, None))


def _survey_threads(calibration: Calibration, mutant: str | None) -> tuple[Target, ...]:
    drawn = (draw_schedule(calibration, _CALIBRATION_SEED, number, mutant=mutant, where=()) for number in range(SURVEY_RUNS))
    return find_targets(calibration.scenario, (generated.schedule for generated in drawn))
