"""Collect the verdicts of a run's properties.

Monitors see events as they happen, and the first violation stops the run.  The other properties have then seen only part of a run, without
its final reads.  Finishing them as usual could report a loss that never happened, so they are `unknown`, unless a violation is found
in the events so far.

An unlimited run may damage more hosts for good than the system tolerates.  Whether it owes liveness is known only after its faults have
ended, so those properties get the history afterwards and are not monitored.
"""

from collections.abc import Sequence
from typing import NamedTuple

from ...properties.judged import Judged
from ...properties.verdict import Property, Status, Verdict, is_about_final_state
from ..base.marks import Mark, make_mark
from ..recording.monitoring import (
    check_same_read,
    count_judged,
    finish_monitor,
    property_name,
    replay_events,
    start_monitor,
    verdict_after_stop,
)
from ..world import World
from .adapted_packages import check_private_names
from .recovery_phase import RecoveryPhase

__all__ = ["collect_verdicts"]


class Verdicts(NamedTuple):
    """The fields of a `Record` that its properties decide."""

    verdicts: Sequence[Verdict]
    judged: dict[str, Judged]
    marks: dict[str, Mark]
    may_be_late: bool = False


def collect_verdicts(
    world: World, properties: Sequence[Property], liveness: Sequence[Property], recovery: RecoveryPhase, *, cut_short: bool
) -> Verdicts:
    """Return the verdicts of the run, and what each property judged.

    Args:
        world: The world of the run.
        properties: The properties that were monitored.  A run that is not judged has none.
        liveness: Further properties, which the run has turned out to owe.
        recovery: The run's recovery phase.
        cut_short: Whether the run was stopped before its end.
    """
    log = world.event_log
    check_private_names(world)
    if log.inconclusive is not None and log.verdict is None:
        latest = map(verdict_after_stop, properties, log.monitors, strict=False)
        proved = [verdict for verdict in latest if verdict.status is Status.INVALID]
        marks = dict.fromkeys(map(property_name, properties), make_mark(log.inconclusive))
        return Verdicts([*map(world.errors.doubt, proved), log.inconclusive], {}, marks)
    # A run without properties can still have a verdict, such as for a flood of events or a host that never yields.
    verdicts = [log.verdict] if log.verdict is not None and not properties else []
    monitors = list(zip(properties, log.monitors, strict=True))
    marks = {}  # by the declared names, because a monitor may name its verdict differently
    further = []  # these come last, so that the violation that stopped the run remains its failure
    for prop, monitor in monitors:
        if log.verdict is not None and monitor is log.violated:
            verdicts.append(log.verdict)
        elif (also := check_same_read(prop, log.history, log.verdict)) is not None:
            further.append(also)
            continue
        elif cut_short:
            verdicts.append(verdict_after_stop(prop, monitor))
        else:
            verdicts.append(finish_monitor(prop, monitor, log.history))
        marks[property_name(prop)] = make_mark(verdicts[-1])
    verdicts += further
    if properties and not cut_short:
        for prop in liveness:
            monitor = start_monitor(prop)
            monitors.append((prop, monitor))
            verdicts.append(replay_events(prop, monitor, log.history))
            marks[property_name(prop)] = make_mark(verdicts[-1])
    if properties and not cut_short and recovery.unfinished is not None:
        verdicts.append(recovery.unfinished)
    violations = [verdict for verdict in verdicts if verdict.status is Status.INVALID]
    final = [each for each in violations if any(is_about_final_state(prop, monitor, each) for prop, monitor in monitors)]
    if recovery.is_hurried:
        verdicts = [_doubt_haste(verdict) if verdict in final else verdict for verdict in verdicts]
    if properties:
        verdicts = world.errors.check_refusals(verdicts)
    may_be_late = bool(final) and final == violations
    return Verdicts(verdicts, count_judged(monitors, log.history), marks, may_be_late)


def _doubt_haste(verdict: Verdict) -> Verdict:
    problem = "the time to catch up took too many events to simulate; lower `recovery_time`"
    return Verdict(verdict.name, Status.UNKNOWN, f"{verdict.reason.rstrip('.')}, but {problem}")
