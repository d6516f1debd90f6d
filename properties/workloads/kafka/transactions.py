"""Transactions that would each have to come before the next, in a circle: Adya's G0 and G1c, as Jepsen looks for them in logs.

==== =================================================================================================
wr   from who sent a message to everybody who polled it
ww   from who sent a message to who sent the next one of that log; only if sends are to be isolated
==== =================================================================================================

G1c is a cycle that has a `wr` edge, G0 one of `ww` edges only; each with `-process` if it needs the order of a process as well, with
`-realtime` if it needs that of real time.  The graph, the search and the words are those of `isolation`.

**Which of them Kafka forbids.**  Whoever polls a message does so after the transaction that sent it has committed, and before its own
does.  So `wr` edges lead forward in time, as both orders do, and no cycle of these can be.  With `ww` edges it can: transactions write
as they go, so that each of two may be the first in one log.  That is why Jepsen, asked for `ww` edges (`--ww-deps`), shows cycles and
calls none of them an error.  Here `ww` edges are drawn only for who says that cycles of them are errors.

The same argument shows where there is nothing to look for.  If no operation both polls and sends, a cycle without `ww` edges passes
through a poll that had ended before what it shows was sent, and that is `unexpected` already.

What polls of unknown outcome showed counts as what others showed.  A message that several sends may have sent orders nothing; nor do
offsets of which one has two values.  Cost: linear in what was sent and polled.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice
from operator import attrgetter

from ...history import FAIL, Operation, Value
from ...isolation.anomalies import Why
from ...isolation.cycles import cycles
from ...isolation.dependencies import NEVER, WR, WW, Dependencies
from ...isolation.explain_cycle import in_words, summary
from ...isolation.explain_transactions import in_history, introduced, named, shown
from ..findings import Findings
from .logs import Logs
from .messages import Polled, Sending

__all__ = ["CYCLES", "note_cycles"]

CYCLES = ("G0", "G1c", "G0-process", "G1c-process", "G0-realtime", "G1c-realtime")
"""The kinds there are, the gravest first."""


def note_cycles(logs: Logs, findings: Findings, isolated_sends: bool) -> None:
    """Note one cycle of each kind, but for those that follow from others."""
    if not isolated_sends and not logs.mixed:
        return
    graph = _Transactions(logs)
    if isolated_sends and not findings.counts["inconsistent-offsets"] + findings.counts["duplicate"]:
        graph.order_sends()
    if graph.dependencies.consistent():
        return
    by_id = {one.id: one for one in graph.operations}
    for kind, cycle in cycles(graph.dependencies, [one.process for one in graph.operations]):
        told = in_words(kind, cycle, graph.operations, graph.why)
        involved = [by_id[number] for number in told.operations]
        findings.note(kind, partial(summary, told), *involved, lines=(*graph.legend(involved), *told.lines))


class _Transactions:
    """All operations that sent or polled and did not fail, with `wr` edges between them."""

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
            for source in dict.fromkeys(sender for _key, _value, sender in self._polled(one)):
                self.dependencies.add(source, place, WR)

    def order_sends(self) -> None:
        """Add the `ww` edges."""
        for key, log in self._logs.by_key.items():
            last = None
            for offset in log.order:
                sender = self._sender(key, log.values[offset])
                if sender is not None:
                    if last is not None:
                        self.dependencies.add(last, sender, WW)
                    last = sender

    def why(self, source: int, target: int, kind: int) -> Why:
        """Why there is an edge between two of them."""
        one, other = (f"T{self.operations[place].id}" for place in (source, target))
        if kind == WR:
            key, value = next((key, value) for key, value, sender in self._polled(self.operations[target]) if sender == source)
            return Why(f"{one} sent {shown(value)} to {shown(key)} before {other} polled it", shown(key))
        key, value, later = next(self._followed(source, target))
        return Why(f"{one} sent {shown(value)} to {shown(key)} before {other} sent {shown(later)}", shown(key))

    def legend(self, operations: Sequence[Operation]) -> Iterator[str]:
        """A line on each transaction: `T3 (c1, event 8): send 1 to k, poll l = [2 3] -> ok`."""
        for operation, place in zip(operations, in_history(operations), strict=True):
            did = [f"send {shown(value)} to {shown(key)}" for key, _offset, value in self._sends.get(operation.id, ())]
            for key, messages in self._polls.get(operation.id, ()):
                did.append(f"poll {shown(key)} = {shown(tuple(message[1] for message in messages))}")
            yield introduced(named(operation, place), operation, did)

    def _polled(self, one: Operation) -> Iterator[tuple[Value, Value, int]]:
        """What a transaction polled of which it is known who sent it: key, value and sender."""
        for key, messages in self._polls.get(one.id, ()):
            for _offset, value in messages:
                sender = self._sender(key, value)
                if sender is not None:
                    yield key, value, sender

    def _followed(self, source: int, target: int) -> Iterator[tuple[Value, Value, Value]]:
        """The keys in which the target's message is the next after one of the source, with the two values."""
        for key, offset, value in self._sends[self.operations[source].id]:
            log = self._logs.by_key[key]
            place = log.place((offset, value))
            if place is None or self._sender(key, value) is None:
                continue
            after = (log.values[offset] for offset in islice(log.order, place + 1, None))
            later, sender = next(((value, sender) for value in after if (sender := self._sender(key, value)) is not None), (None, None))
            if sender == target:
                yield key, value, later

    def _sender(self, key: Value, value: Value) -> int | None:
        """Who sent this, if only one can have."""
        sender = self._logs.by_key[key].sender(value)
        return None if sender is None else self._places[sender.id]
