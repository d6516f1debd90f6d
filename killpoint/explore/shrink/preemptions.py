"""Shrinking candidates that replace random preemptions with a `Preemption` fault, which names a place and survives changes of timing."""

from collections.abc import Iterator
from math import floor

from ...sim.faults import Preemption
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, Noise, Place, PreemptNoise, Schedule

__all__ = ["faults_for_preemption", "preempt_one_line"]

LINES = 20
"""The number of places that `preempt_one_line` tries."""

LENGTHS = (0.01, 0.05)
"""The lengths of preemptions that are tried, in virtual seconds."""


def preempt_one_line(record: Record, scenario: type[Scenario]) -> Iterator[Schedule]:
    """Yield schedules without noise in which every thread is preempted at one place.  The places last preempted in `record` come first."""
    latest: dict[tuple[str, Place], PreemptNoise] = {}
    for decision in reversed(record.noise):
        if isinstance(decision, PreemptNoise):
            latest.setdefault((decision.host, decision.place), decision)
    for decision in list(latest.values())[:LINES]:
        for seconds in _list_lengths(scenario):
            fault = Inject(0.0, _create_fault(decision, seconds))
            yield record.schedule.replace(noise=Noise(), overrides=(), actions=(fault, *record.schedule.actions))


def faults_for_preemption(decision: PreemptNoise, scenario: type[Scenario]) -> Iterator[Inject]:
    """Yield faults that may replace one preemption: first for every hit on its place, and last for that hit alone."""
    addresses = [(0.0, 0, 0), (0.0, 0, 1)]  # the time, the thread and the hit
    just_before = floor(decision.time * 10_000) / 10_000
    if decision.thread is None:
        addresses.append((just_before, 0, decision.ordinal + 1))
    else:
        addresses += [(0.0, decision.thread, 0), (0.0, decision.thread, decision.ordinal + 1)]
        # A fault also counts the earlier visits during which all workers were idle, so it may have to start after them.
        addresses += [(just_before, decision.thread, 1), (just_before, decision.thread, decision.ordinal + 1)]
    for at, thread, hit in dict.fromkeys(addresses):
        for seconds in dict.fromkeys((*_list_lengths(scenario), decision.seconds)):
            yield Inject(at, _create_fault(decision, seconds, thread, hit))


def _list_lengths(scenario: type[Scenario]) -> tuple[float, ...]:
    """Return the lengths to try.  A marked test may sleep to wait for a thread, so a long preemption could fail it for another reason."""
    if scenario._kp_private_hooks().brief_preemptions:
        return (0.0,)
    return LENGTHS


def _create_fault(decision: PreemptNoise, seconds: float, thread: int = 0, hit: int = 0) -> Preemption:
    return Preemption(
        target=decision.host,
        file=decision.file,
        line=decision.line,
        seconds=seconds,
        hit=hit,
        call=decision.call,
        store=decision.store,
        thread=thread,
        free_threaded=decision.free_threaded,
        under_lock=decision.under_lock,
    )
