"""Find G0 and G1c cycles among Kafka transactions, as Jepsen does.

A `wr` edge leads from a message's sender to each operation that polled it.  With `isolated_sends`, a `ww` edge leads to the sender of the
next message in the log.  G1c is a cycle with a `wr` edge, and G0 has only `ww` edges.  The suffixes `-process` and `-realtime` mark cycles
that need those orders.  The `isolation` package provides the graph, the search and the explanations.

Kafka forbids cycles without `ww` edges.  A message is polled after its sender commits and before the poller does, so `wr` edges always lead
forward in time.  Kafka allows cycles with `ww` edges, because transactions write as they run.  Jepsen's `--ww-deps` shows such cycles but
does not count them as errors.  Here `ww` edges are added only if the user wants them to be errors.

If no operation both polls and sends, the search without `ww` edges is skipped.  Any cycle would contain a poll that completed before the
send began, which is already reported as `unexpected`.

Polls of unknown outcome count like other polls.  A message with several possible senders adds no edge, and inconsistent offsets or
duplicates disable the `ww` edges.  Cost: linear in the messages sent and polled.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice
from operator import attrgetter

from ...history import FAIL, Operation, Value
from ...isolation.anomalies import EdgeExplanation
from ...isolation.cycles import classify_cycles
from ...isolation.dependencies import NEVER, WR, WW, Dependencies
from ...isolation.explain_cycle import build_cycle_anomaly, summarize_anomaly
from ...isolation.explain_transactions import format_legend_line, format_txn_name, format_txn_value, in_history
from ..findings import Findings
from .logs import Logs
from .messages import Polled, Sending

__all__ = ["CYCLES", "note_cycles"]

CYCLES = ("G0", "G1c", "G0-process", "G1c-process", "G0-realtime", "G1c-realtime")
"""The kinds of cycle, most severe first."""


def note_cycles(logs: Logs, findings: Findings, isolated_sends: bool) -> None:
    """Record one cycle of each kind, except kinds that are implied by one already found."""
    if not isolated_sends and not logs.mixed:
        return
    graph = _TransactionGraph(logs)
    if isolated_sends and not findings.counts["inconsistent-offsets"] + findings.counts["duplicate"]:
        graph.add_send_order_edges()
    if graph.dependencies.is_acyclic():
        return
    by_id = {one.id: one for one in graph.operations}
    for kind, cycle in classify_cycles(graph.dependencies, [one.process for one in graph.operations]):
        anomaly = build_cycle_anomaly(kind, cycle, graph.operations, graph.explain_edge)
        involved = [by_id[number] for number in anomaly.operations]
        findings.record_violation(
            kind, partial(summarize_anomaly, anomaly), *involved, lines=(*graph.format_legend(involved), *anomaly.lines)
        )


class _TransactionGraph:
    """The dependency graph of all sending or polling operations that did not fail.  It starts with the `wr` edges."""

    def __init__(self, logs: Logs) -> None:
        self._logs = logs
        self._sends: dict[int, list[Sending]] = {}
        self._polls: dict[int, list[Polled]] = {}
        involved: dict[int, Operation] = {}
        for one, key, offset, value in logs.sends():
            involved[one.id] = one
            self._sends.setdefault(one.id, []).append((key, offset, value))
        for one, key, messages in logs.polls():
            if messages is not None and one.outcome is not FAIL:
                involved[one.id] = one
                self._polls.setdefault(one.id, []).append((key, messages))
        self.operations = sorted(involved.values(), key=attrgetter("invoked"))
        self._places = {one.id: place for place, one in enumerate(self.operations)}
        completed = [NEVER if one.completed is None else one.completed for one in self.operations]
        self.dependencies = Dependencies([one.invoked for one in self.operations], completed)
        for place, one in enumerate(self.operations):
            for source in dict.fromkeys(sender for _key, _value, sender in self._iter_polled(one)):
                self.dependencies.add(source, place, WR)

    def add_send_order_edges(self) -> None:
        """Add the `ww` edges."""
        for key, log in self._logs.by_key.items():
            last = None
            for offset in log.order:
                sender = self._find_sender(key, log.values[offset])
                if sender is not None:
                    if last is not None:
                        self.dependencies.add(last, sender, WW)
                    last = sender

    def explain_edge(self, source: int, target: int, kind: int) -> EdgeExplanation:
        """Explain the edge from `source` to `target`."""
        one, other = (f"T{self.operations[place].id}" for place in (source, target))
        if kind == WR:
            key, value = next((key, value) for key, value, sender in self._iter_polled(self.operations[target]) if sender == source)
            return EdgeExplanation(
                f"{one} sent {format_txn_value(value)} to {format_txn_value(key)} before {other} polled it", format_txn_value(key)
            )
        key, value, later = next(self._adjacent_sends(source, target))
        return EdgeExplanation(
            f"{one} sent {format_txn_value(value)} to {format_txn_value(key)} before {other} sent {format_txn_value(later)}",
            format_txn_value(key),
        )

    def format_legend(self, operations: Sequence[Operation]) -> Iterator[str]:
        """Yield one line per transaction, such as `T3 (c1, event 8): send 1 to k, poll l = [2 3] -> ok`."""
        for operation, place in zip(operations, in_history(operations), strict=True):
            did = [
                f"send {format_txn_value(value)} to {format_txn_value(key)}" for key, _offset, value in self._sends.get(operation.id, ())
            ]
            for key, messages in self._polls.get(operation.id, ()):
                did.append(f"poll {format_txn_value(key)} = {format_txn_value(tuple(message[1] for message in messages))}")
            yield format_legend_line(format_txn_name(operation, place), operation, did)

    def _iter_polled(self, one: Operation) -> Iterator[tuple[Value, Value, int]]:
        """Yield (key, value, sender) for each polled message whose sender is known."""
        for key, messages in self._polls.get(one.id, ()):
            for _offset, value in messages:
                sender = self._find_sender(key, value)
                if sender is not None:
                    yield key, value, sender

    def _adjacent_sends(self, source: int, target: int) -> Iterator[tuple[Value, Value, Value]]:
        """Yield (key, value, next value) wherever a message of `target` directly follows one of `source`."""
        for key, offset, value in self._sends[self.operations[source].id]:
            log = self._logs.by_key[key]
            place = log.find_position((offset, value))
            if place is None or self._find_sender(key, value) is None:
                continue
            after = (log.values[offset] for offset in islice(log.order, place + 1, None))
            later, sender = next(
                ((value, sender) for value in after if (sender := self._find_sender(key, value)) is not None), (None, None)
            )
            if sender == target:
                yield key, value, later

    def _find_sender(self, key: Value, value: Value) -> int | None:
        """Return the node that sent `value`, or None if there is not exactly one candidate."""
        sender = self._logs.by_key[key].find_sender(value)
        return None if sender is None else self._places[sender.id]
