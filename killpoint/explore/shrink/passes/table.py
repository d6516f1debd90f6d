"""The order of the passes: by expected gain per run, which depends on the shape of the schedule.

To add a pass, write a function and give it a row in `ROUND`.  `benchmarks/search/shrinker.py` then measures what it gains.

Most runs of `ROUND` go into the random search.  `SHORT_ROUND` limits it, for scenarios that cannot afford it or gain nothing from it.
While a schedule has loads or long outages, the passes of `long_runs.py` come first.
"""

from collections.abc import Callable, Iterable
from enum import Flag, auto
from functools import partial, update_wrapper

from ....sim.scenario import Scenario
from ....sim.schedule import Inject, Schedule
from ...inspection.cost import is_expensive
from ..ordering import LONG, READABLE, SHORT, has_noise, load
from ..runner import CandidateRunner, Pass
from . import arguments, deletion, details, gil, idle_time, injection, large_cuts, long_runs, noise, process_delays, search, single_fault


class Shape(Flag):
    """The classes of schedules that get different passes.  Above 10 actions, noise makes no difference."""

    READABLE = auto()
    QUIET_TO_10 = auto()
    NOISY_TO_10 = auto()
    UP_TO_20 = auto()
    UP_TO_40 = auto()
    OVER_40 = auto()

    QUIET = READABLE | QUIET_TO_10
    NOISY_OR_LONG = NOISY_TO_10 | UP_TO_20 | UP_TO_40 | OVER_40
    UNREADABLE = QUIET_TO_10 | NOISY_OR_LONG
    ANY = READABLE | UNREADABLE


def shape_of(schedule: Schedule) -> Shape:
    """Return the narrowest shape that a schedule has."""
    length = len(schedule.actions)
    if length > LONG:
        return Shape.OVER_40
    if length > 2 * SHORT:
        return Shape.UP_TO_40
    if length > SHORT:
        return Shape.UP_TO_20
    if has_noise(schedule):
        return Shape.NOISY_TO_10
    if length > READABLE:
        return Shape.QUIET_TO_10
    return Shape.READABLE


class PassGroup:
    """One row of the table: passes that run in order if the schedule has one of the `shapes`."""

    def __init__(self, shapes: Shape, *passes: Pass) -> None:
        self.shapes = shapes
        self.passes = passes


def _batches(shapes: Shape, function: Callable[[CandidateRunner, int], None], numbers: Iterable[int]) -> list[PassGroup]:
    """Return one group for each of these batches of a pass."""
    return [PassGroup(shapes, update_wrapper(partial(function, batch=number), function)) for number in numbers]  # type: ignore[call-arg]


def _searches(number: int) -> list[PassGroup]:
    """Return an evolutionary search, and the long outages that are tried if it makes no progress."""
    return _batches(Shape.UNREADABLE, search.evolve, [number]) + _batches(Shape.UNREADABLE, search.lengthen_outages, [number])


_DELETE = (noise.remove_noise, deletion.delete_idle, deletion.delete_after_arming, deletion.delete_actions)
_REDUCE = (noise.remove_noise, deletion.delete_idle, deletion.change_settings, deletion.delete_after_arming, deletion.delete_actions)
_REFINE_ACTIONS = (
    noise.list_decisions,
    gil.move_to_gil_switches,
    deletion.delete_delays,
    injection.anchor_faults,
    injection.unanchor_faults,
    arguments.shorten_arguments,
    details.simplify_actions,
)
_REFINE = (*_REFINE_ACTIONS, idle_time.remove_idle_time, details.simplify_times)

ROUND = (
    PassGroup(Shape.OVER_40, noise.remove_noise, deletion.delete_idle, deletion.delete_chunks),
    PassGroup(Shape.UNREADABLE & ~Shape.OVER_40, *_DELETE, deletion.keep_last_actions, details.replace_harmless_power_losses),
    *_searches(0),
    PassGroup(Shape.ANY, *_REDUCE, details.replace_harmless_power_losses),
    PassGroup(Shape.NOISY_OR_LONG, noise.replace_noise, idle_time.remove_idle_time),
    PassGroup(Shape.QUIET, *_REFINE, *_REDUCE),
    *_searches(1),
    PassGroup(Shape.QUIET, deletion.swap_actions),
    PassGroup(Shape.NOISY_TO_10 | Shape.UP_TO_20, *_REFINE, *_REDUCE),
    *_searches(2),
    *_searches(3),
    *_searches(4),
    PassGroup(Shape.UP_TO_40 | Shape.OVER_40, *_REFINE, *_REDUCE),
    PassGroup(Shape.NOISY_OR_LONG, deletion.swap_actions),
    *_batches(Shape.READABLE, search.evolve, [1]),
    *_batches(Shape.READABLE, search.lengthen_outages, range(2)),
)
"""The groups of one round."""


def _limit_search(runs: int, function: Pass) -> Pass:
    """Return a pass that ends after this many runs.  It is skipped for a schedule without actions, which a search cannot rearrange."""

    def limited(runner: CandidateRunner) -> None:
        if runner.schedule.actions and load(runner.schedule) > _MINIMAL:
            runner.run_limited(function, runs)

    return update_wrapper(limited, getattr(function, "func", function))


_MINIMAL = 2
"""The load up to which `SHORT_ROUND` does not search: one call and one fault, or two calls."""

_REMOVE_NOISE_BRIEFLY = update_wrapper(partial(noise.remove_noise, seeds=2), noise.remove_noise)
_ISOLATE_DELAY_BRIEFLY = update_wrapper(partial(process_delays.isolate_delay, runs=25), process_delays.isolate_delay)


def _refine_times(runner: CandidateRunner) -> None:
    """Simplify the times.  Simultaneous actions have no gaps to shorten, so they only move together."""
    has_gaps = len({action.at for action in runner.schedule.actions}) > 1
    if has_gaps or runner.schedule.overrides or has_noise(runner.schedule):
        idle_time.remove_idle_time(runner)
    details.simplify_times(runner, singly=has_gaps)


SHORT_ROUND = (
    PassGroup(Shape.ANY, _limit_search(14, single_fault.try_single_fault)),
    PassGroup(Shape.ANY, _limit_search(8, noise.keep_two_calls)),
    PassGroup(Shape.ANY, noise.remove_all_noise, _ISOLATE_DELAY_BRIEFLY, process_delays.delete_around_delay),
    PassGroup(Shape.ANY, deletion.delete_idle, deletion.delete_actions, details.replace_harmless_power_losses),
    PassGroup(Shape.ANY, _limit_search(40, deletion.delete_after_arming)),
    PassGroup(Shape.ANY, _limit_search(5, noise.align_calls), _REMOVE_NOISE_BRIEFLY),
    PassGroup(Shape.ANY, process_delays.isolate_delay),
    PassGroup(Shape.NOISY_OR_LONG, _limit_search(15, noise.replace_noise)),
    PassGroup(Shape.ANY, _limit_search(10, deletion.change_settings), *_REFINE_ACTIONS, _refine_times, process_delays.update_delay_times),
    PassGroup(Shape.ANY, _limit_search(10, partial(search.evolve, batch=1))),
    PassGroup(Shape.UNREADABLE, _limit_search(20, partial(search.evolve, batch=0))),
    PassGroup(Shape.ANY, _limit_search(10, deletion.swap_actions)),
)
"""The groups of a round that takes a few dozen runs."""

_ROUND_TIMES = update_wrapper(partial(details.simplify_times, singly=False), details.simplify_times)

_TRY_ONE_CALL = _limit_search(7, single_fault.try_single_fault)
_TIDY = (deletion.delete_delays, gil.move_to_gil_switches, arguments.shorten_arguments, details.simplify_actions, _ROUND_TIMES)

ONE_FAULT_ROUND = (
    PassGroup(Shape.ANY, deletion.delete_idle, deletion.delete_actions, _TRY_ONE_CALL, details.replace_harmless_power_losses),
    PassGroup(Shape.ANY, _limit_search(6, deletion.delete_after_arming), _limit_search(10, deletion.change_settings)),
    PassGroup(Shape.ANY, *_TIDY, idle_time.remove_idle_time),
)
"""Replaces `SHORT_ROUND` once a schedule `has_one_fault`.  A search would take most of the time, and save an action at best."""

LONG_OPENING = (
    noise.remove_all_noise,
    long_runs.try_one_action,
    long_runs.delete_classes,
    long_runs.delete_keeping_outages,
    long_runs.bisect_roughly,
)
"""The passes that make the runs of a long schedule cheaper.  They run once, before its rounds."""

_REFINE_LOADS = (
    long_runs.delete_early_turns,
    long_runs.simplify_patterns,
    long_runs.round_gaps,
    long_runs.bisect_counts,
    long_runs.unroll_loads,
)
_LONG_GROUPS = (
    PassGroup(Shape.ANY, noise.remove_all_noise, deletion.delete_idle, long_runs.absorb_calls, long_runs.delete_keeping_outages),
    PassGroup(Shape.ANY, *_REFINE_LOADS, long_runs.bisect_waits, long_runs.bisect_durations, details.replace_harmless_power_losses),
)


def list_large_cuts(schedule: Schedule) -> list[Pass]:
    """Return the passes that run once, before the rounds, if runs are costly.  Guesses of two actions come first, because they are short."""
    guesses = []
    if not long_runs.is_long_run(schedule):
        guesses.append(_TRY_ONE_CALL)
        if has_noise(schedule):
            guesses.append(_limit_search(4, noise.keep_two_calls))
    return [*guesses, noise.remove_all_noise, large_cuts.keep_last_faults, large_cuts.keep_one_fault, large_cuts.keep_few_calls]


def has_one_fault(schedule: Schedule) -> bool:
    """Return True for a readable schedule with exactly one fault, and without any noise."""
    if shape_of(schedule) is not Shape.READABLE or schedule.overrides:
        return False
    return sum(isinstance(action, Inject) for action in schedule.actions) == 1


def add_long_groups(groups: tuple[PassGroup, ...], schedule: Schedule) -> tuple[PassGroup, ...]:
    """Return the round for a long schedule.  Once that is readable, the random searches of `ROUND` are not worth their runs."""
    if groups is ROUND and shape_of(schedule) is Shape.READABLE:
        return (*_LONG_GROUPS, *SHORT_ROUND)
    return (*_LONG_GROUPS, *groups)


def choose_round(scenario: type[Scenario]) -> tuple[PassGroup, ...]:
    """Return `SHORT_ROUND` if runs are expensive or if schedules have only noise, as in a marked test, and otherwise `ROUND`."""
    has_actions = bool(scenario.faults or scenario.operations() or scenario.mutants or scenario._kp_private_hooks().script_source())
    if is_expensive(scenario) or not has_actions:
        return SHORT_ROUND
    return ROUND
