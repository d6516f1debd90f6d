"""Shrinking candidates that replace random preemptions with a `Preemption` fault, which names a line and survives changes of timing."""

from __future__ import annotations

from collections.abc import Iterator
from math import floor

from ...sim.faults import Preemption
from ...sim.record import Record
from ...sim.schedule import Inject, Noise, PreemptNoise, Schedule

__all__ = ["faults_for_preemption", "preempt_one_line"]

LINES = 20
"""The number of lines that `preempt_one_line` tries."""

LENGTHS = (0.01, 0.05)
"""The lengths of preemptions that are tried, in virtual seconds."""


def preempt_one_line(record: Record) -> Iterator[Schedule]:
    """Yield schedules without noise in which every thread is preempted at one line.  The lines last preempted in `record` come first."""
    lines = dict.fromkeys((one.host, one.file, one.line) for one in reversed(record.noise) if isinstance(one, PreemptNoise))
    for host, file, line in list(lines)[:LINES]:
        for seconds in LENGTHS:
            fault = Inject(0.0, Preemption(target=host, file=file, line=line, seconds=seconds))
            yield record.schedule.replace(noise=Noise(), overrides=(), actions=(fault, *record.schedule.actions))


def faults_for_preemption(decision: PreemptNoise) -> Iterator[Inject]:
    """Yield faults that may replace one preemption: first for every hit on its line, and then for that hit alone."""
    just_before = floor(decision.time * 10_000) / 10_000
    for at, hit in ((0.0, 0), (0.0, 1), (just_before, decision.ordinal + 1)):
        for seconds in dict.fromkeys((*LENGTHS, decision.seconds)):
            yield Inject(at, Preemption(target=decision.host, file=decision.file, line=decision.line, seconds=seconds, hit=hit))
