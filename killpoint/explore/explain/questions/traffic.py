"""Answer `traffic`: the messages and bytes between two hosts, or of one.  No function is traced, so it works for any program."""

from dataclasses import replace

from ....report.answers.rows import Answer, TrafficRow
from ....report.run_secrets import note_run_secrets
from ....sim.rerun import find_limit
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ....sim.world import World
from ..changes.tracer import Tracer
from ..table.recorder import Recorder
from ..table.transfers import Transfer, list_transfers
from ..transfer_rows import Burst, TransferDecoder, find_bursts_to_record
from .question import Question

__all__ = ["answer_traffic"]

_FIRST_REPLAY_BYTES = 4_000_000
"""The most bytes that are kept before the rows of the answer are known."""
_LONGEST = 400
"""The most characters of a text that is not asked for in full."""


class _Traffic(Recorder):
    """Keeps the bytes of `bursts`, or without any, the first bytes between the question's hosts."""

    def __init__(self, question: Question, bursts: set[Burst]) -> None:
        super().__init__(question, Tracer(functions=False))
        self._bursts = bursts
        self._room = _FIRST_REPLAY_BYTES
        self._hosts = (*question.subjects, *filter(None, [question.host]))

    def begin(self, world: World) -> None:
        super().begin(world)
        world.network.trace_uncut(lambda sender, receiver, size: self._keeps(world.now, sender, receiver, size))

    def trace_processes(self, _machine: object) -> None:
        """Leave a process host untraced."""

    def _keeps(self, now: float, sender: str, receiver: str, size: int) -> bool:
        if self._bursts:
            return (now, sender, receiver) in self._bursts
        if not self._includes(sender, receiver):
            return False
        self._room -= size
        return self._room >= 0

    def _includes(self, sender: str, receiver: str) -> bool:
        return self._hosts in ((), (sender,), (receiver,), (sender, receiver), (receiver, sender))

    def select_transfers(self) -> list[Transfer]:
        """Return the transfers that the question asks about."""
        return [transfer for transfer in list_transfers(self.table) if self._covers(transfer)]

    def _covers(self, transfer: Transfer) -> bool:
        if not self.question.covers(self.question.host, transfer.time):
            return False
        return self._includes(transfer.host, transfer.receiver) or (not transfer.receiver and transfer.host in self._hosts)


def answer_traffic(question: Question, schedule: Schedule, scenario: type[Scenario]) -> Answer:
    """List what was sent in the question's period, with the deaths, restarts and pauses of its hosts.

    It costs a second replay if the rows need bytes that the first did not keep.
    """
    recorder = _Traffic(question, set())
    record = recorder.replay(schedule, scenario)
    transfers = recorder.select_transfers()
    if bursts := find_bursts_to_record(transfers[: recorder.limit]):
        notes = []
        if find_limit(record) and question.covers(question.host, record.ended):  # the later bursts are unknown
            question = replace(question, until=record.ended)
            notes.append(f"A limit stopped the first replay, so the rows end at {record.ended:.6f} s.")
        del record, transfers  # frees the first trace
        recorder = _Traffic(question, bursts)
        recorder.notes += notes
        record = recorder.replay(schedule, scenario)
        transfers = recorder.select_transfers()
    note_run_secrets(record)
    decoder = TransferDecoder(recorder.table.list_trace(), full=question.full)
    rows = [decoder.decode(transfer) for transfer in transfers[: recorder.limit]]
    if recorder.table.probes:
        recorder.notes.append(f"After {record.ended:.6f} s, Killpoint probed whether the system had recovered.")
    return recorder.answer(rows if question.full else list(map(_cut, rows)), record, len(transfers) - len(rows))


def _cut(row: TrafficRow) -> TrafficRow:
    return replace(row, text=row.text[:_LONGEST] + "\u2026") if len(row.text) > _LONGEST else row
