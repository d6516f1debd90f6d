"""Released generators of shrinking candidates that no pass uses.  `moved.py` serves them under their old paths."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import pairwise, product
from random import Random

from ..explore.shrink.denoise import slow_faults, without_noise
from ..explore.shrink.ordering import DIGITS
from ..explore.shrink.resample import CROSSED, Clues, draw_from_template
from ..explore.shrink.simplify import move_action, time_of
from ..sim.fault import AT_ONCE
from ..sim.faults import Kill, PowerLoss
from ..sim.injecting.targeting import UNSYNCED
from ..sim.noise import keyed_integer
from ..sim.recording.trace import TraceEvent
from ..sim.scenario import Scenario
from ..sim.schedule import Boundary, Inject, Schedule

CALLS_BEFORE, CALLS_AFTER = 4, 2
"""The numbers of calls that `torn_write_candidates` keeps before and after the power loss."""

GAP, SHORTEST_LULL = 0.1, 0.0002
"""The gap between two evenly spaced actions, and the shortest gap that `gaps_between_events` reports, in virtual seconds."""

repeat_decisive_call = partial(draw_from_template, template="train")
draw_spaced_faults = partial(draw_from_template, template="apart")


def torn_write_candidates(clues: Clues) -> Iterator[Schedule]:
    """Yield short, noise-free schedules that try to reproduce the last power loss that hit unsynced data."""
    torn = next((fault for fault in reversed(clues.injected) if not fault.idle), None)
    if torn is None or not isinstance(torn.action.fault, PowerLoss):
        return
    before = [call for call in clues.calls if call.at <= torn.action.at][-CALLS_BEFORE:]
    after = [call for call in clues.calls if call.at > torn.action.at][:CALLS_AFTER]
    calls = [move_action(call, round(GAP * number, 3)) for number, call in enumerate(before + after, 1)]
    kills = [Inject(round(call.at + GAP / 10, 3), Kill(target=torn.host, duration=AT_ONCE)) for call in calls]
    keeps = dict.fromkeys([torn.action.fault.keep, "prefix:1", "none"])
    quiet = without_noise(clues.schedule)
    for keep, index in product(keeps, reversed(range(len(calls)))):
        fault = PowerLoss(target=torn.host, keep=keep, duration=AT_ONCE)
        ordinals = range(1, CROSSED + 1) if keep == "none" else [1]
        losses = [Inject(calls[index].at, fault, Boundary(torn.host, UNSYNCED, ordinal)) for ordinal in ordinals]
        for kill in reversed(kills[index:]):
            yield quiet.replace(actions=tuple(sorted([*calls, losses[0], kill], key=time_of)))
        for loss in losses:
            yield quiet.replace(actions=tuple(sorted([*calls, loss], key=time_of)))


def gaps_between_events(trace: Sequence[TraceEvent], host: str, since: float) -> Iterator[float]:
    """Yield the midpoints between consecutive events of a host, from the time `since` on."""
    times = sorted({event.time for event in trace if event.host == host and event.time >= since})
    return (round((time + later) / 2, 4) for time, later in pairwise(times) if later - time > SHORTEST_LULL)


def add_slow_component(drawn: Schedule, noisy: Schedule, scenario: type[Scenario], number: int) -> Schedule:
    """Return the resampled schedule `drawn` without noise, plus a fault that imitates the noise of `noisy`."""
    random = Random(keyed_integer(noisy.seed, "slowed", number))
    faults = list(slow_faults(noisy, scenario))
    start = random.choice([0.0, *(action.at for action in drawn.actions[:1])])
    slow = (Inject(start, random.choice(faults)),) if faults else ()  # noise that only reorders tasks has no fault
    return without_noise(drawn).replace(actions=(*slow, *drawn.actions))


def reorderings(schedule: Schedule) -> Iterator[Schedule]:
    """Yield evenly spaced schedules in which one action is deleted and another changes its position."""
    actions = schedule.actions
    for gone in range(len(actions)):
        rest = actions[:gone] + actions[gone + 1 :]
        for place, action in enumerate(rest):
            others = rest[:place] + rest[place + 1 :]
            for to in range(len(rest)):
                if to not in (place, place - 1):  # swapping two neighbours needs only one of the two moves
                    order = (*others[:to], action, *others[to:])
                    yield schedule.replace(
                        actions=tuple(move_action(one, round(GAP * number, DIGITS)) for number, one in enumerate(order, 1))
                    )
