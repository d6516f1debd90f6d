"""Answer `traffic`: the messages and bytes between two hosts, or of one.  It needs no tracer, so it works for any program."""

from __future__ import annotations

from dataclasses import replace

from ....report.answers.rows import Answer, TrafficRow
from ....report.answers.traffic import Burst, find_bursts_to_record, read_traffic
from ....report.run_secrets import note_run_secrets
from ....sim.engines.debugging import ignoring_breakpoints
from ....sim.recording.trace import TraceEvent
from ....sim.rerun import Observer, find_limit, rerun
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from .question import Question

__all__ = ["answer_traffic"]

_FIRST_REPLAY_BYTES = 4_000_000
"""The most bytes that are kept before the rows of the answer are known."""


class _Links(Observer):
    """Keeps the bytes of `bursts`, or without any, the first bytes between the question's hosts."""

    def __init__(self, question: Question, bursts: set[Burst]) -> None:
        self._bursts = bursts
        self._room = _FIRST_REPLAY_BYTES
        self.probes: list[TraceEvent] = []
        self._question = question
        self._hosts = (*question.subjects, *filter(None, [question.host]))

    def begin(self, world: World) -> None:
        world.network.trace_uncut(lambda sender, receiver, size: self._keeps(world.now, sender, receiver, size))
        world.event_log.trace_probes_to(self.probes)

    def _keeps(self, now: float, sender: str, receiver: str, size: int) -> bool:
        if self._bursts:
            return (now, sender, receiver) in self._bursts
        if not self._includes(sender, receiver):
            return False
        self._room -= size
        return self._room >= 0

    def _includes(self, sender: str, receiver: str) -> bool:
        return self._hosts in ((), (sender,), (receiver,), (sender, receiver), (receiver, sender))

    def covers(self, row: TrafficRow) -> bool:
        if not self._question.covers(self._question.host, row.time):
            return False
        return self._includes(row.sender, row.receiver) or (not row.receiver and row.sender in self._hosts)


def answer_traffic(question: Question, schedule: Schedule, scenario: type[Scenario]) -> Answer:
    """List what was sent in the question's period, with the deaths, restarts and pauses of its hosts.

    It costs a second replay if the rows need bytes that the first did not keep.
    """
    links = _Links(question, set())
    notes: tuple[str, ...] = ()
    with ignoring_breakpoints():
        record = rerun(schedule, scenario, links, question.options)
        if bursts := find_bursts_to_record([*(record.trace or ()), *links.probes], links.covers, question.limit):
            if find_limit(record) and question.covers(question.host, record.ended):  # the later bursts are unknown
                question = replace(question, until=record.ended)
                notes = (f"A limit stopped the first replay, so the rows end at {record.ended:.6f} s.",)
            del record  # frees the first trace
            links = _Links(question, bursts)
            record = rerun(schedule, scenario, links, question.options)
    note_run_secrets(record)
    rows, omitted = read_traffic([*(record.trace or ()), *links.probes], links.covers, question.limit, full=question.full)
    if links.probes:
        notes += (f"After {record.ended:.6f} s, Killpoint probed whether the system had recovered.",)
    return Answer(tuple(rows), record, omitted, notes)
