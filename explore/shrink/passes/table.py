"""The order of the passes: by expected gain per run, which depends on the shape of the schedule.

To add a pass, write a function and give it a row in `ROUND`.  `benchmarks/shrinker.py` then measures what it gains.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from enum import Flag, auto
from functools import partial, update_wrapper

from ....sim.schedule import Schedule
from ..ordering import LONG, READABLE, SHORT, has_noise
from ..runner import CandidateRunner, Pass
from . import deletion, details, injection, noise, search


class Shape(Flag):
    """The classes of schedules that get different passes.  Above 10 actions, noise makes no difference."""

    QUIET_TO_4 = auto()
    QUIET_TO_6 = auto()
    QUIET_TO_10 = auto()
    NOISY_TO_4 = auto()
    NOISY_TO_10 = auto()
    UP_TO_20 = auto()
    UP_TO_40 = auto()
    OVER_40 = auto()

    READABLE = QUIET_TO_4 | QUIET_TO_6
    QUIET = READABLE | QUIET_TO_10
    NOISY = NOISY_TO_4 | NOISY_TO_10
    OVER_10 = UP_TO_20 | UP_TO_40 | OVER_40
    UNREADABLE = QUIET_TO_10 | NOISY | OVER_10
    ANY = READABLE | UNREADABLE


def shape_of(schedule: Schedule) -> Shape:
    """Return the narrowest shape that a schedule has."""
    limits = {deletion.HANDFUL: Shape.QUIET_TO_4, READABLE: Shape.QUIET_TO_6, SHORT: Shape.QUIET_TO_10}
    if has_noise(schedule):
        limits = {deletion.HANDFUL: Shape.NOISY_TO_4, SHORT: Shape.NOISY_TO_10}
    limits |= {2 * SHORT: Shape.UP_TO_20, LONG: Shape.UP_TO_40}
    for limit, shape in limits.items():
        if len(schedule.actions) <= limit:
            return shape
    return Shape.OVER_40


class Step:
    """One row of the table: passes that run in order if the schedule has one of the `shapes`."""

    def __init__(self, shapes: Shape, *passes: Pass) -> None:
        self.shapes = shapes
        self.passes = passes


def _batches(shapes: Shape, function: Callable[[CandidateRunner, int], None], numbers: Iterable[int]) -> list[Step]:
    """Return one step for each of these batches of a pass."""
    return [Step(shapes, update_wrapper(partial(function, batch=number), function)) for number in numbers]  # type: ignore[call-arg]


def _searches(number: int) -> list[Step]:
    """Return an evolutionary search, and the long outages that are tried if it makes no progress."""
    return _batches(Shape.UNREADABLE, search.evolve, [number]) + _batches(Shape.UNREADABLE, search.lengthen_outages, [number])


_DELETE = (noise.remove_noise, deletion.delete_idle, deletion.delete_after_arming, deletion.delete_actions)
_REDUCE = (
    noise.remove_noise,
    deletion.delete_idle,
    injection.weaken_power_losses,
    deletion.change_settings,
    deletion.delete_after_arming,
    deletion.delete_actions,
)
_REFINE = (
    noise.replace_noise,
    noise.list_decisions,
    deletion.delete_delays,
    injection.inject_earlier,
    injection.anchor_faults,
    injection.unanchor_faults,
    details.simplify_actions,
    details.simplify_times,
)

OPENING = Step(Shape.OVER_40, search.repeat_last_call, deletion.delete_large_chunks)
"""The step before the first round.  Either pass may save most of the work."""

ROUND = (
    Step(Shape.OVER_40, noise.remove_noise, deletion.delete_idle, deletion.delete_chunks),
    Step(Shape.UNREADABLE & ~Shape.OVER_40, *_DELETE),
    Step(Shape.UNREADABLE, search.isolate_torn_write),
    *_batches(Shape.OVER_40, search.space_faults, [0]),
    *_searches(0),
    Step(Shape.ANY, *_REDUCE),
    Step(Shape.NOISY_TO_10, noise.slow_down_component),
    Step(Shape.NOISY_TO_4, noise.inject_between_events),
    *_batches(Shape.NOISY, search.disturb_hosts, [0]),
    *_batches(Shape.OVER_10, search.space_faults, [0]),
    *_batches(Shape.OVER_10, search.resample_tail, [0]),
    Step(Shape.QUIET, *_REFINE),
    Step(Shape.QUIET, *_REDUCE),
    *_searches(1),
    Step(Shape.QUIET, deletion.reorder_actions),
    Step(Shape.QUIET, deletion.swap_actions),
    Step(Shape.NOISY_TO_10, noise.inject_between_events),  # expensive with many faults, so later than above
    *_batches(Shape.NOISY, search.resample_tail, [0]),
    *_batches(Shape.NOISY | Shape.OVER_10, search.resample_tail, [1]),
    Step(Shape.OVER_10, noise.replace_noise),
    Step(Shape.OVER_10, *_REDUCE),
    *_searches(2),
    Step(Shape.NOISY | Shape.UP_TO_20, *_REFINE),
    Step(Shape.NOISY | Shape.UP_TO_20, *_REDUCE),
    Step(Shape.NOISY, deletion.reorder_actions),
    *_batches(Shape.QUIET | Shape.OVER_10, search.resample, range(3)),
    *_searches(3),
    *_batches(Shape.QUIET | Shape.OVER_10, search.resample, range(3, 6)),
    *_searches(4),
    *_batches(Shape.NOISY | Shape.OVER_10, search.resample_tail, range(2, 8)),
    Step(Shape.UP_TO_40 | Shape.OVER_40, *_REFINE),
    Step(Shape.UP_TO_40 | Shape.OVER_40, *_REDUCE),
    Step(Shape.NOISY, deletion.swap_actions),
    *_batches(Shape.NOISY, search.resample, range(6)),
    *_batches(Shape.ANY, search.resample, range(6, 200)),  # the pass has its own limit, which grows with the number of actions
    Step(Shape.OVER_10, deletion.swap_actions),
    *_batches(Shape.QUIET_TO_6, search.lengthen_outages, range(2)),
    *_batches(Shape.QUIET_TO_6 | Shape.QUIET_TO_10 | Shape.NOISY, search.space_faults, [0]),
    *_batches(Shape.NOISY, search.space_faults, [1]),
    *_batches(Shape.NOISY, search.disturb_hosts, range(1, 4)),
)
"""The steps of one round."""
