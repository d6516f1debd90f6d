"""Session guarantees, and causal consistency, which is all of them together.

Terry, Demers, Petersen, Spreitzer, Theimer & Welch 1994, "Session guarantees for weakly consistent replicated data".  Every read sees some
set of writes, and returns the newest of its key in it, in one **order of writes** that all agree on.  A guarantee says what must be
in that set, because of the order of a session; each keeps some of the steps from one operation of a session to a later one:

=======================  ==========================================  ====================================================
`read-your-writes`       write, then read                            a read sees its session's earlier writes
`monotonic-reads`        read, then read                             a read sees what the session's earlier reads saw
`monotonic-writes`       write, then write (and monotonic reads)     who sees a write sees its session's earlier writes
`writes-follow-reads`    read, then write (and monotonic reads)      who sees a write sees what its session had read before it
`causal`                 all four
=======================  ==========================================  ====================================================

A write is visible to a read if such steps, and steps from a write to who read it, lead from one to the other.  Then the guarantee holds if
and only if what is visible and of the same key, but not what was read, can come earlier in the order of writes (see
`isolation/arbitration.py`).  Two things are taken for granted, since without them hardly anything could ever be wrong:

- The writes of one session to one key are in the order in which they were made.
- A single read of one key shows a single write, so that neither of the last two guarantees could be broken by it; they are judged by
  those who read twice, and so together with monotonic reads.

Causal consistency is the one with an agreed order (causal convergence; Bouajjani, Enea, Guerraoui & Hamza 2017); transactions that are
to be atomic as well are the business of `isolation/weak.py`.  Values must be unique (each key's by themselves): otherwise the verdict
is `unknown`.  Of lists (`list-append`) what was read shows the order of versions, which is respected too; the micro-operations of a
transaction follow one another in its session.

A session is a process.  A client whose operation ended `info` goes on as another process, and so in a new session: it may not
remember what it had asked for.  A pending write counts once somebody read it.

Cost: operations times sessions.  The evidence's kind is the guarantee's name, `never-written`, or `future-read`; an anomaly's for lists.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from .._support.batch_monitor import Collecting
from ..history import Operation, Value
from ..isolation.anomalies import meaning
from ..isolation.arbitration import BEGINNING, Arbitration, Edge, Visibility, path
from ..isolation.explain_cycle import explained
from ..isolation.explain_transactions import Places, in_history, legend, shown
from ..isolation.list_append import Lists
from ..isolation.rw_register import Registers as Transactional
from ..isolation.transactions import AmbiguityError, Transactions
from ..isolation.version_nodes import Layers
from ..models.registers import Register
from ..specification import Specification, SpecificationError
from ..verdict import Evidence, Monitor, Status, Verdict
from .accesses import Registers, registers, told
from .nodes import List, Node, appended, of_registers, of_transactions

__all__ = ["GUARANTEES", "SessionGuarantee"]

PROGRAM, SAW, VERSION = -1, -2, -3
"""Why one comes before another, where no reader is to be named."""

GUARANTEES: dict[str, tuple[str, ...]] = {
    "read-your-writes": ("wr",),
    "monotonic-reads": ("rr",),
    "monotonic-writes": ("rr", "ww"),
    "writes-follow-reads": ("rr", "rw"),
    "causal": ("wr", "rr", "ww", "rw"),
}
"""Which steps of a session each guarantee keeps: from a read or write to a later read or write."""

BROKEN = ("garbage-read", "duplicate-elements", "incompatible-order", "G1a")
"""What is wrong with lists, or registers, whatever a session is promised."""


@dataclass(frozen=True)
class SessionGuarantee:
    """What a session may rely on: `SessionGuarantee("monotonic-reads", Register())`.

    `guarantee` is one of `GUARANTEES`.  With a `workload` (`list-append` or `rw-register`) the operations are transactions, and `places`
    says where they stand (see `Isolation`).  Formula, cost and sources: see the module.
    """

    guarantee: str = "causal"
    specification: Specification = field(default_factory=Register)
    workload: str = ""
    functions: frozenset[str] | None = None
    places: Places = field(default=in_history, repr=False, compare=False)

    def __post_init__(self) -> None:
        """Refuses guarantees and workloads that there are not.

        Raises:
            SpecificationError: says which ones there are.
        """
        if self.guarantee not in GUARANTEES:
            raise SpecificationError(f"there is no session guarantee {self.guarantee!r}: there are {', '.join(GUARANTEES)}")
        if self.workload not in ("", "list-append", "rw-register"):
            raise SpecificationError(f"there is no workload {self.workload!r}: there are list-append and rw-register")

    @property
    def name(self) -> str:
        """For example `SessionGuarantee(monotonic-reads, Register)`."""
        return f"SessionGuarantee({self.guarantee}, {self.workload or self.specification.name})"

    def start(self) -> Monitor:
        """A fresh monitor, which looks at the end: a value that nobody wrote yet may be written later."""
        return Collecting(self)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """The verdict on these operations.

        Raises:
            SpecificationError: one of them is no read or write, or no transaction.
        """
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        if self.workload:
            try:
                history: Transactions = Lists(chosen) if self.workload == "list-append" else Transactional(chosen)
            except AmbiguityError as error:
                return Verdict(self.name, Status.UNKNOWN, str(error))
            wrong = next((anomaly for anomaly in history.findings.anomalies() if anomaly.kind in BROKEN), None)
            if wrong is not None:
                evidence = Evidence(wrong.kind, (*explained(wrong, chosen, self.places),), wrong.operations)
                return Verdict(self.name, Status.INVALID, f"{wrong.kind}: {meaning(wrong.kind)}", evidence)
            nodes = of_transactions(history)
            lists = appended(history, nodes)
            early = self._too_early(nodes, lists)
            return self._decided(nodes, lists) if early is None else early
        found = registers(self.specification, chosen, f"the guarantee of {self.guarantee}")
        repeated = found.repeated()
        if repeated:
            return Verdict(self.name, Status.UNKNOWN, f"{repeated}, so it is not known whose write some reads saw")
        nodes = of_registers(found)
        unreadable = self._never_written(found, nodes)
        unreadable = self._too_early(nodes, {}) if unreadable is None else unreadable
        return self._decided(nodes, {}) if unreadable is None else unreadable

    def _never_written(self, found: Registers, nodes: Sequence[Node]) -> Verdict | None:
        """A read of what nobody wrote."""
        for node in nodes:
            if not node.writes and node.writer == BEGINNING and node.value != found.initial:
                why = f"{node.operation.describe()}: nobody wrote that"
                lines = told((node.operation, "nobody wrote that"))
                return Verdict(self.name, Status.INVALID, why, Evidence("never-written", lines, (node.operation.id,)))
        return None

    def _too_early(self, nodes: Sequence[Node], lists: Mapping[Value, List]) -> Verdict | None:
        """A read of what nobody had written when it returned."""
        latest = {write: other for row in lists.values() for write, other in row.latest(nodes)}
        for number, node in enumerate(nodes):
            if node.writer == BEGINNING:
                continue
            write = nodes[node.writer].operation
            if write is node.operation and node.writer > number:
                why = f"{node.operation.describe()}: that was written after it had been read"
                rows = told((node.operation, "read what it wrote later"))
                return Verdict(self.name, Status.INVALID, why, Evidence("future-read", rows, (write.id,)))
            if write is not node.operation:
                write = nodes[latest.get(node.writer, node.writer)].operation
            if write.invoked > (node.operation.completed or 0):
                why = f"{node.operation.describe()}: that was written after it had returned"
                rows = told((write, "was called after the read had returned"), (node.operation, ""))
                return Verdict(self.name, Status.INVALID, why, Evidence("future-read", rows, (write.id, node.operation.id)))
        return None

    def _decided(self, nodes: Sequence[Node], lists: Mapping[Value, List]) -> Verdict:
        sessions = Sessions(nodes, GUARANTEES[self.guarantee], lists)
        edges = sessions.circle()
        if edges is None:
            reads = sum(not node.writes and not node.own for node in nodes)
            sentence = f"what {reads} reads of {sessions.count} sessions returned goes with {self.guarantee}"
            return Verdict(self.name, Status.VALID, sentence if reads else "nothing was read")
        steps = [step for edge in edges for step in (*sessions.way(edge), edge)]
        numbers = dict.fromkeys([source for source, _target, _why in steps] + [why for *_ends, why in edges if why >= 0])
        numbers.update(dict.fromkeys(sessions.witness(source, target) for source, target, why in edges if why == VERSION))
        operations = [*{nodes[number].operation.id: nodes[number].operation for number in numbers}.values()]
        reasons = [sessions.why(edge) for edge in edges]
        decisive = next((reason for reason, edge in zip(reasons, edges, strict=True) if edge[2] >= 0), reasons[-1])
        who: Iterable[str] = told(*((one, "") for one in operations))
        if self.workload:
            decisive, who = "a transaction missed a write that it had to see", legend(operations, self.places(operations))
        lines = (*who, *dict.fromkeys(map(sessions.why, steps)), "So each of these would have to come before itself.")
        events = tuple(event for one in operations for event in (one.invoked, one.completed) if event is not None)
        evidence = Evidence(self.guarantee, lines, tuple(one.id for one in operations), events)
        # Two guarantees are asked for together with monotonic reads, and it may be these that are missing.
        broken = self.guarantee if sessions.needs(edges) else f"{self.guarantee} is broken, as monotonic-reads"
        return Verdict(self.name, Status.INVALID, f"{broken} is broken: {decisive}", evidence)


class Sessions:
    """Reads and writes by session, and the steps of a session that count; of keys that are lists, who appended to them."""

    def __init__(self, nodes: Sequence[Node], steps: tuple[str, ...], lists: Mapping[Value, List]) -> None:
        self.nodes = nodes
        self._steps = steps
        self._lists = lists
        read = ((node.key, node.writer) for node in nodes if not node.writes)
        self._layers = Layers({key: row.known for key, row in lists.items() if row.known}, read, len(nodes))
        names: dict[str, int] = {}
        self._session = [names.setdefault(node.operation.process, len(names)) for node in nodes]
        self.count = len(names)
        # Of each session the last read and the last write; whoever counts steps knows all earlier ones through them.
        self.predecessors: list[list[int]] = []
        last: dict[tuple[int, str], int] = {}
        for number, node in enumerate(nodes):
            session, kind = self._session[number], "w" if node.writes else "r"
            row = [last[session, one] for one in "wr" if f"{one}{kind}" in steps and (session, one) in last]
            # Only where a write knows its session's earlier ones is the last enough; reads need not know of each other's.
            row += [seen for seen in (self._seen(node), *node.own[-1:]) if seen != BEGINNING and seen not in row]
            self.predecessors.append(row)
            last[session, kind] = number
        self.predecessors += self._layers.predecessors

    def _seen(self, node: Node) -> int:
        """By what a read knows of what it saw: who reads its own append knows nothing of what will stand before it in the end."""
        return node.writer if self._owns(node) else self._layers.node(node.key, node.writer)

    def _owns(self, node: Node) -> bool:
        """True if a read returned what its own transaction wrote."""
        return node.writer != BEGINNING and self.nodes[node.writer].operation is node.operation

    def circle(self) -> list[Edge] | None:
        """Edges that go round; None if the guarantee holds."""
        found = Arbitration(len(self.nodes))
        for known, unread in self._lists.values():
            for one, other in [*pairwise(known), *((known[-1], number) for number in unread if known)]:
                found.add(one, other, VERSION)
        own: dict[tuple[int, Value], int] = {}
        for number, node in enumerate(self.nodes):
            for other in self.predecessors[number]:
                if other < len(self.nodes) and other != node.writer:
                    found.add(other, number, PROGRAM)
            if node.writer != BEGINNING:
                found.add(node.writer, number, SAW)
            if node.writes:
                place = self._session[number], node.key
                if place in own:
                    found.add(own[place], number, PROGRAM)
                own[place] = number
        if self._steps == ("wr",):
            self._read_your_writes(found)
        else:
            self._visible(found)
        edges = found.circle()
        if edges is not None:
            return edges
        if found.vanished is None:
            return None
        write, reader = found.vanished
        return [*self._steps_to(reader, write), (reader, write, reader)]

    def way(self, edge: Edge) -> list[Edge]:
        """Where an edge speaks of a reader that had to see the source: the steps by which it did."""
        source, _target, reader = edge
        return self._steps_to(reader, source) if reader >= 0 and reader != source else []

    def needs(self, edges: Sequence[Edge]) -> bool:
        """True if what a reader had to see, by this circle, follows from other steps of sessions than from read to read."""
        if "rr" not in self._steps or "wr" in self._steps or len(self._steps) == 1:
            return True
        # Where a read saw nothing the circle itself is the way to it.
        ways = [step for edge in edges for step in (edges if edge[0] == edge[2] else self.way(edge))]
        return any(why == PROGRAM and self.nodes[target].writes for _source, target, why in ways)

    def _steps_to(self, reader: int, write: int) -> list[Edge]:
        way = [number for number in path(self.predecessors, write, reader) if number < len(self.nodes)]
        return [(one, other, SAW if self._saw(other, one) else PROGRAM) for one, other in pairwise(way)]

    def _saw(self, reader: int, write: int) -> bool:
        node = self.nodes[reader]
        seen = self._layers.seen(node.key, node.writer) if self._seen(node) >= len(self.nodes) else (node.writer,)
        return write in seen

    def _read_your_writes(self, found: Arbitration) -> None:
        """A session's own last write of a key: others of its writes need not be visible to whoever sees one."""
        own: dict[tuple[int, Value], list[int]] = {}
        for number, node in enumerate(self.nodes):
            written = own.setdefault((self._session[number], node.key), [])
            if node.writes:
                written.append(number)
                continue
            latest = next((write for write in reversed(written) if write not in node.own), node.writer)
            if latest != node.writer:
                found.overwritten(latest, node.writer, number)
                if node.writer == BEGINNING and latest not in self.predecessors[number]:
                    self.predecessors[number].append(latest)

    def _visible(self, found: Arbitration) -> None:
        """Where a session's writes know of each other they stand in chains; else its reads do, each with the write that it saw."""
        by_write = "ww" in self._steps
        chains = [session if node.writes is by_write else -1 for session, node in zip(self._session, self.nodes, strict=True)]
        marks: Iterator[tuple[int, Value, int]] = (
            (number, node.key, number if by_write else node.writer)
            for number, node in enumerate(self.nodes)
            if node.writes is by_write and (by_write or node.writer != BEGINNING)
        )
        reads = [[] if node.writes else [(node.key, node.writer, self._seen(node))] for node in self.nodes]
        own = {number: node.own for number, node in enumerate(self.nodes) if node.own}
        Visibility(self.predecessors, chains).edges(reads, marks, found, own)

    # -- words ------------------------------------------------------------------------------------------

    def why(self, edge: Edge) -> str:
        """An edge in words."""
        source, target, why = edge
        one, other = self._named(source), self._named(target)
        if why == SAW:
            return f"{other} saw what {one} wrote"
        if why == PROGRAM:
            return f"{one} came before {other} in {self.nodes[source].operation.who}"
        if why == VERSION:
            return f"{other} comes after {one}, as {self._named(self.witness(source, target))} shows"
        if why == source:
            return f"{one} saw none of what was written, so not {other}, which it had to see"
        return f"{self._named(why)} returned {other}, and had to see {one} as well, which must then be older"

    def witness(self, write: int, later: int) -> int:
        """Whose read of a list shows that one append came before another: a short one of both, or the longest without the later."""
        key, first, second = self.nodes[write].key, self.nodes[write].value, self.nodes[later].value
        lengths: dict[int, int] = {}
        for number, node in enumerate(self.nodes):
            if node.key == key and isinstance(node.value, tuple) and not (node.writes or self._owns(node)):
                own = {self.nodes[other].value for other in node.own}
                value = [item for item in node.value if item not in own]
                if first in value:
                    lengths[number] = -len(value) if second in value else len(value)
        return max(lengths, key=lambda number: (lengths[number] < 0, lengths[number]))

    def _named(self, number: int) -> str:
        node = self.nodes[number]
        who = f"T{node.operation.id}" if node.operation.function == "txn" else node.operation.who
        if node.writes:
            return f"{who}'s write of {shown(node.value)}{'' if node.key is None else f' to {shown(node.key)}'}"
        value = None if node.operation.result is None else node.value  # as the history has it: a missing key may have read as nil
        return f"{who}'s read of {'' if node.key is None else f'{shown(node.key)} = '}{shown(value)}"
