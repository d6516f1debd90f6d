"""Derive the orderings that every sequentially consistent order of reads and writes must respect.

Written values must be unique, so that each read identifies its write.  Given a read R of `x` from write W, and another write V of `x`:

- If V precedes R, then V precedes W.
- If W precedes V, then R precedes V.

Starting from process order and reads-from, the rules are applied to a fixed point.  They find most violations but not all, because the
problem is NP-complete (Gibbons & Korach 1997).  A cycle refutes the history with a few operations.  Without a cycle, a greedy order is
tried.  It places reads as soon as they fit, and writes once the old value has no more readers, earliest invocation first.

Cost: one pass computes forward and backward vector clocks in topological order, which takes operations times processes.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Hashable, Sequence
from heapq import heappop, heappush
from itertools import pairwise

from ..history import Operation, Value, call_text, render
from ..isolation.arbitration import INITIAL_WRITER, Arbitration, Edge, find_shortest_path
from .accesses import Access, RegisterAccesses
from .interleavings import Awaiting, Required

__all__ = ["Saturation"]

PROGRAM, READ, OVERWRITTEN = -1, -2, -3
"""Edge kinds for process order, reads-from, and a read that precedes the write that overwrites its value."""

EFFORT = 30_000_000
"""The maximum number of clock entries to compute before saturation stops early."""


class Saturation:
    """The precedence graph over register accesses whose written values are unique."""

    def __init__(self, found: RegisterAccesses) -> None:
        read = {(one.key, one.value) for one in found.accesses if not one.writes}
        # A pending write that was never read can be omitted.
        self.nodes = [
            one for one in found.accesses if not one.writes or one.operation.completed is not None or (one.key, one.value) in read
        ]
        writers = {(one.key, one.value): number for number, one in enumerate(self.nodes) if one.writes}
        self.unwritten = next(
            (one for one in self.nodes if not one.writes and (one.key, one.value) not in writers and one.value != found.initial), None
        )
        """The first read of a value that was never written, or None."""
        self.writer = [INITIAL_WRITER if one.writes else writers.get((one.key, one.value), INITIAL_WRITER) for one in self.nodes]
        self.before = Arbitration(len(self.nodes))
        self._successors: list[list[int]] = [[] for _ in self.nodes]
        names: dict[str, int] = {}
        self._process: list[int] = []
        self._place: list[int] = []
        last: dict[int, int] = {}
        rows: dict[Value, dict[int, tuple[list[int], list[int]]]] = {}
        for number, one in enumerate(self.nodes):
            process = names.setdefault(one.operation.process, len(names))
            self._process.append(process)
            previous = last.get(process, -1)
            self._place.append(1 if previous < 0 else self._place[previous] + 1)
            last[process] = number
            if previous >= 0:
                self._add_edge(previous, number, PROGRAM)
            if self.writer[number] != INITIAL_WRITER:
                self._add_edge(self.writer[number], number, READ)
            if one.writes:
                places, writes = rows.setdefault(one.key, {}).setdefault(process, ([], []))
                places.append(self._place[number])
                writes.append(number)
        self._width = len(names)
        self._names = [*names]
        self._rows = {key: [(process, *row) for process, row in chains.items()] for key, chains in rows.items()}
        self._clocks: list[list[int]] = []

    def _add_edge(self, source: int, target: int, why: int) -> None:
        self.before.add(source, target, why)
        self._successors[source].append(target)

    def close(self, expired: Callable[[], bool] | None = None) -> bool:
        """Apply the rules to a fixed point or until the budget runs out.  Return False if they give a contradiction."""
        spent = 0
        while spent <= EFFORT and not (expired is not None and expired()):
            order = self._sort_topologically()
            if order is None:
                return False
            self._clocks = self._compute_vector_clocks(order)
            if not self._infer_edges(self._clocks, self._compute_earliest_successors(order)):
                return self.before.vanished is None
            if self.before.vanished is not None:
                return False
            spent += 4 * len(self.nodes) * self._width
        return True

    def _sort_topologically(self) -> list[int] | None:
        waiting = [0] * len(self.nodes)
        for targets in self._successors:
            for target in targets:
                waiting[target] += 1
        ready = [node for node, count in enumerate(waiting) if not count]
        for node in ready:
            for target in self._successors[node]:
                waiting[target] -= 1
                if not waiting[target]:
                    ready.append(target)
        return ready if len(ready) == len(self.nodes) else None

    def _compute_vector_clocks(self, order: Sequence[int]) -> list[list[int]]:
        """Return each node's vector clock: per process, the number of operations at or before the node."""
        clocks = [[0] * self._width for _ in self.nodes]
        for node in order:
            clock = clocks[node]
            clock[self._process[node]] = max(clock[self._process[node]], self._place[node])
            for target in self._successors[node]:
                clocks[target] = [*map(max, clocks[target], clock, strict=False)]
        return clocks

    def _compute_earliest_successors(self, order: Sequence[int]) -> list[list[int]]:
        """Return, for each node and process, the position of the first operation at or after the node."""
        never = len(self.nodes) + 1
        clocks = [[never] * self._width for _ in self.nodes]
        for node in reversed(order):
            clock = clocks[node]
            for target in self._successors[node]:
                clock = [*map(min, clock, clocks[target], strict=False)]
            clock[self._process[node]] = self._place[node]
            clocks[node] = clock
        return clocks

    def _infer_edges(self, latest: list[list[int]], earliest: list[list[int]]) -> bool:
        """Apply both rules once.  Return True if an edge was added."""
        new = False
        nothing, everything = [0] * self._width, [1] * self._width
        for node, one in enumerate(self.nodes):
            if one.writes:
                continue
            writer = self.writer[node]
            before, after = (nothing, everything) if writer == INITIAL_WRITER else (latest[writer], earliest[writer])
            for process, places, writes in self._rows.get(one.key, ()):
                at = bisect_right(places, latest[node][process]) - 1
                if at >= 0 and places[at] > before[process] and writes[at] != writer:
                    self.before.record_overwrite(writes[at], writer, node)
                    if writer != INITIAL_WRITER:
                        self._successors[writes[at]].append(writer)
                    new = True
                at = bisect_left(places, after[process])
                if at < len(writes) and writes[at] == writer:
                    at += 1
                if at < len(writes) and earliest[node][process] > places[at]:
                    self._add_edge(node, writes[at], OVERWRITTEN)
                    new = True
        return new

    def count_required_predecessors(self) -> Required:
        """Return, for each operation, how many operations of each other process are known to precede it."""
        found: dict[int, list[tuple[str, int]]] = {}
        kept = {one.operation.id for one in self.nodes}
        assert len(kept) == len(self.nodes)
        for node, clock in enumerate(self._clocks):
            own = self._process[node]
            needs = [(self._names[process], count) for process, count in enumerate(clock) if count and process != own]
            found[self.nodes[node].operation.id] = needs
        return found

    def count_prerequisites_by_value(self) -> Awaiting:
        """Return, for each key and value, how many operations of each process must be placed before the value is overwritten."""
        found: dict[tuple[Hashable, Value], dict[str, int]] = {}
        for node, one in enumerate(self.nodes):
            if not one.writes:
                found.setdefault((one.part, one.value), {})[one.operation.process] = self._place[node]
        return {place: [*row.items()] for place, row in found.items()}

    def try_greedy_order(self) -> list[Operation] | None:
        """Build an order greedily.  Return it if it explains every read, or else None."""
        waiting = [0] * len(self.nodes)
        for targets in self._successors:
            for target in targets:
                waiting[target] += 1
        readers: dict[tuple[Value, int], int] = {}
        for node, one in enumerate(self.nodes):
            if not one.writes:
                place = one.key, self.writer[node]
                readers[place] = readers.get(place, 0) + 1
        current: dict[Value, int] = {}
        held: dict[Value, list[tuple[int, int]]] = {}  # writes that wait until the current value has no more readers
        ready: list[tuple[bool, int, int]] = []
        order: list[Operation] = []
        for node, count in enumerate(waiting):
            if not count:
                heappush(ready, self._rank(node))
        while ready:
            _writes, called, node = heappop(ready)
            one = self.nodes[node]
            now = one.key, current.get(one.key, INITIAL_WRITER)
            if one.writes:
                if readers.get(now):
                    heappush(held.setdefault(one.key, []), (called, node))
                    continue
                current[one.key] = node
            elif now[1] != self.writer[node]:
                return None
            else:
                readers[now] -= 1
                if not readers[now]:
                    for _called, other in held.pop(one.key, ()):
                        heappush(ready, self._rank(other))
            order.append(one.operation)
            for target in self._successors[node]:
                waiting[target] -= 1
                if not waiting[target]:
                    heappush(ready, self._rank(target))
        return order if len(order) == len(self.nodes) else None

    def _rank(self, node: int) -> tuple[bool, int, int]:
        return self.nodes[node].writes, self.nodes[node].invoked_at, node

    # -- explanations -----------------------------------------------------------------------------------

    def find_cycle(self) -> list[Edge]:
        """Return the edges of a cycle.  Call this after `close` returns False."""
        found = self.before.find_cycle()
        if found is not None:
            return found
        assert self.before.vanished is not None
        write, reader = self.before.vanished
        return [(write, reader, INITIAL_WRITER), (reader, write, OVERWRITTEN)]

    def find_supporting_path(self, edge: Edge) -> list[Edge]:
        """Return the path of process and reads-from edges on which a derived edge rests, or [] if there is none."""
        source, target, why = edge
        start, end = source, target if why < 0 else why
        if why == OVERWRITTEN:  # the path starts at the write that the read returned
            start = self.writer[source]
        if start == INITIAL_WRITER or why == READ or (why == PROGRAM and self._process[source] == self._process[target]):
            return []
        predecessors: list[list[int]] = []
        last: dict[int, int] = {}
        for number, process in enumerate(self._process):
            known = last.get(process, INITIAL_WRITER), self.writer[number]
            predecessors.append([one for one in known if one != INITIAL_WRITER])
            last[process] = number
        edges = pairwise(find_shortest_path(predecessors, start, end))
        return [(one, other, READ if self.writer[other] == one else PROGRAM) for one, other in edges]

    def explain_edge(self, edge: Edge) -> str:
        """Return a sentence that explains an edge."""
        source, target, why = edge
        one, other = self.nodes[source], self.nodes[target]
        if why == READ:
            return f"{_describe_access(other)} saw what {_describe_access(one)} wrote"
        if why == OVERWRITTEN:
            return f"{_describe_access(other)} overwrote what {_describe_access(one)} saw"
        if why == PROGRAM:
            same = one.operation.process == other.operation.process
            return (
                f"{_describe_access(one)}, and then {_describe_access(other)}"
                if same
                else f"{_describe_access(one)} had led to {_describe_access(other)}"
            )
        reader = _describe_access(self.nodes[why])
        return f"{reader} comes after {_describe_access(one)}, but saw what {_describe_access(other)} wrote, which must be newer"


def _describe_access(access: Access) -> str:
    one = access.operation
    return f"{one.process} {call_text(one.function, one.argument)}" + ("" if access.writes else f" -> {render(one.result)}")
