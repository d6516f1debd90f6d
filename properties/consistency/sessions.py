"""Session guarantees, and causal consistency, which combines all four.

Source: Terry, Demers, Petersen, Spreitzer, Theimer & Welch 1994, "Session guarantees for weakly consistent replicated data".  Each read
sees a set of writes and returns the newest write to its key, by one agreed order of writes.  Each guarantee adds some session edges to the
visibility relation:

=======================  ======================================  ===========================================================
Guarantee                Session edges                           Meaning
=======================  ======================================  ===========================================================
`read-your-writes`       write to read                           A read sees its session's earlier writes.
`monotonic-reads`        read to read                            A read sees every write that the session's earlier reads saw.
`monotonic-writes`       write to write, and read to read        Seeing a write implies seeing its session's earlier writes.
`writes-follow-reads`    read to write, and read to read         Seeing a write implies seeing what its session had read.
`causal`                 all four                                All of the above.
=======================  ======================================  ===========================================================

A write is visible to a read if a path of these edges and reads-from edges leads to the read.  The guarantee holds if and only if every
other visible write to the key can be ordered before the write that was read (`isolation/arbitration.py`).  Two assumptions are needed to
make violations observable:

- A session's writes to one key take effect in program order.
- Monotonic writes and writes-follow-reads include monotonic reads, because one read of one key can violate neither.

Causal consistency here means causal convergence (Bouajjani, Enea, Guerraoui & Hamza 2017).  `isolation/weak.py` checks it together with
transaction atomicity.  For lists, the observed version order is also respected.  A transaction's micro-operations are consecutive parts of
its session.

A session is a process.  After an `info` outcome a client continues as a new process, and so starts a new session.  A pending write counts
once it is read.  Cost: operations times sessions.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from ..batch_monitor import BatchMonitor
from ..history import Operation, Value
from ..isolation.anomalies import describe_anomaly_kind
from ..isolation.arbitration import INITIAL_WRITER, Arbitration, Edge, Visibility, find_shortest_path
from ..isolation.explain_cycle import explained
from ..isolation.explain_transactions import Places, format_legend, format_txn_value, in_history
from ..isolation.list_append import ListAppendHistory
from ..isolation.rw_register import RegisterHistory as Transactional
from ..isolation.transactions import AmbiguityError, Transactions
from ..isolation.version_nodes import VersionNodes
from ..models.registers import Register
from ..models.revealing import READING_TRANSACTIONS, RevealingOperations, find_revealing
from ..specification import Specification, SpecificationError
from ..verdict import Evidence, Monitor, Status, Verdict
from .accesses import RegisterAccesses, build_evidence, extract_accesses, format_noted_operations
from .nodes import ListOrder, SessionNode, build_transaction_nodes, infer_list_orders, register_nodes

__all__ = ["GUARANTEES", "SessionGuarantee"]

PROGRAM, SAW, VERSION = -1, -2, -3
"""Edge kinds for session order, reads-from and list version order."""

GUARANTEES: dict[str, tuple[str, ...]] = {
    "read-your-writes": ("wr",),
    "monotonic-reads": ("rr",),
    "monotonic-writes": ("rr", "ww"),
    "writes-follow-reads": ("rr", "rw"),
    "causal": ("wr", "rr", "ww", "rw"),
}
"""The session edges of each guarantee.  For example, "wr" is an edge from a write to a later read of the same session."""

ALWAYS_INVALID = ("garbage-read", "duplicate-elements", "incompatible-order", "G1a")
"""Transaction anomalies that violate every session guarantee."""


@dataclass(frozen=True)
class SessionGuarantee:
    """A session guarantee (Terry et al. 1994) or causal consistency, which limits the stale values that one process may read.

    Written values must be unique per key, or the verdict is `unknown`.

    Evidence kinds: the guarantee's name, `never-written`, `future-read` or, for transactions, an anomaly such as `G1a`.  Cost: operations
    times sessions.

    Args:
        guarantee: "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads" or "causal".
        specification: A register or key-value specification.  It is not used with a `workload`.
        workload: "list-append" or "rw-register" if the operations are transactions.
        functions: Check only operations with these function names.  None checks all.
        places: A function that describes where transactions are, for example by line number.

    Raises:
        SpecificationError: The guarantee or workload is unknown.

    Example:
        >>> SessionGuarantee("monotonic-reads").name
        'SessionGuarantee(monotonic-reads, Register)'
    """

    guarantee: str = "causal"
    specification: Specification = field(default_factory=Register)
    workload: str = ""
    functions: frozenset[str] | None = None
    places: Places = field(default=in_history, repr=False, compare=False)

    def __post_init__(self) -> None:
        if self.guarantee not in GUARANTEES:
            raise SpecificationError(f"unknown session guarantee {self.guarantee!r}: choose one of {', '.join(GUARANTEES)}")
        if self.workload not in ("", "list-append", "rw-register"):
            raise SpecificationError(f"unknown workload {self.workload!r}: choose list-append or rw-register")

    @property
    def name(self) -> str:
        """The name shown in verdicts, such as `SessionGuarantee(monotonic-reads, Register)`."""
        return f"SessionGuarantee({self.guarantee}, {self.workload or self.specification.name})"

    def start(self) -> Monitor:
        """Return a new monitor that checks at the end of the run, because a value may be read before its write is recorded."""
        return BatchMonitor(self, revealing=self._kp_find_revealing())

    def _kp_find_revealing(self) -> RevealingOperations:
        return READING_TRANSACTIONS if self.workload else find_revealing(self.specification)

    def judge(self, operations: Iterable[Operation]) -> Verdict:
        """Check `operations` and return the verdict.

        Raises:
            SpecificationError: An operation is not a read or write, or not a transaction of the workload.
        """
        chosen = [one for one in operations if self.functions is None or one.function in self.functions]
        if self.workload:
            try:
                history: Transactions = ListAppendHistory(chosen) if self.workload == "list-append" else Transactional(chosen)
            except AmbiguityError as error:
                return Verdict(self.name, Status.UNKNOWN, str(error))
            wrong = next((anomaly for anomaly in history.findings.anomalies() if anomaly.kind in ALWAYS_INVALID), None)
            if wrong is not None:
                evidence = Evidence(wrong.kind, (*explained(wrong, chosen, self.places),), wrong.operations)
                return Verdict(self.name, Status.INVALID, f"{wrong.kind}: {describe_anomaly_kind(wrong.kind)}", evidence)
            nodes = build_transaction_nodes(history)
            lists = infer_list_orders(history, nodes)
            early = self._kp_find_future_read(nodes, lists)
            return self._kp_check_sessions(nodes, lists) if early is None else early
        found = extract_accesses(self.specification, chosen, f"the guarantee of {self.guarantee}")
        repeated = found.describe_repeated_write()
        if repeated:
            return Verdict(self.name, Status.UNKNOWN, f"{repeated}, so some reads do not identify their writer")
        nodes = register_nodes(found)
        unreadable = self._kp_find_unwritten_read(found, nodes)
        unreadable = self._kp_find_future_read(nodes, {}) if unreadable is None else unreadable
        return self._kp_check_sessions(nodes, {}) if unreadable is None else unreadable

    def _kp_find_unwritten_read(self, found: RegisterAccesses, nodes: Sequence[SessionNode]) -> Verdict | None:
        """Return an invalid verdict for the first read of a value that was never written, or None."""
        for node in nodes:
            if not node.writes and node.writer == INITIAL_WRITER and node.value != found.initial:
                why = f"{node.operation.describe()}: that value was never written"
                lines = format_noted_operations((node.operation, "that value was never written"))
                return Verdict(self.name, Status.INVALID, why, Evidence("never-written", lines, (node.operation.id,)))
        return None

    def _kp_find_future_read(self, nodes: Sequence[SessionNode], lists: Mapping[Value, ListOrder]) -> Verdict | None:
        """Return an invalid verdict for the first read of a value that was written only afterward, or None."""
        latest = {write: other for row in lists.values() for write, other in row.pair_with_latest_invoked(nodes)}
        for number, node in enumerate(nodes):
            if node.writer == INITIAL_WRITER:
                continue
            write = nodes[node.writer].operation
            if write is node.operation and node.writer > number:
                why = f"{node.operation.describe()}: that was written after it had been read"
                rows = format_noted_operations((node.operation, "read what it wrote later"))
                return Verdict(self.name, Status.INVALID, why, Evidence("future-read", rows, (write.id,)))
            if write is not node.operation:
                write = nodes[latest.get(node.writer, node.writer)].operation
            if write.invoked > (node.operation.completed or 0):
                why = f"{node.operation.describe()}: that was written after it had returned"
                rows = format_noted_operations((write, "was called after the read had returned"), (node.operation, ""))
                return Verdict(self.name, Status.INVALID, why, Evidence("future-read", rows, (write.id, node.operation.id)))
        return None

    def _kp_check_sessions(self, nodes: Sequence[SessionNode], lists: Mapping[Value, ListOrder]) -> Verdict:
        sessions = Sessions(nodes, GUARANTEES[self.guarantee], lists)
        edges = sessions.find_cycle()
        if edges is None:
            reads = sum(not node.writes and not node.own for node in nodes)
            sentence = f"what {reads} reads of {sessions.count} sessions returned satisfies {self.guarantee}"
            return Verdict(self.name, Status.VALID, sentence if reads else "nothing was read")
        path = [hop for edge in edges for hop in (*sessions.find_supporting_path(edge), edge)]
        numbers = dict.fromkeys([source for source, _target, _why in path] + [why for *_ends, why in edges if why >= 0])
        numbers.update(dict.fromkeys(sessions.find_witness_read(source, target) for source, target, why in edges if why == VERSION))
        operations = [*{nodes[number].operation.id: nodes[number].operation for number in numbers}.values()]
        reasons = [sessions.explain_edge(edge) for edge in edges]
        decisive = next((reason for reason, edge in zip(reasons, edges, strict=True) if edge[2] >= 0), reasons[-1])
        who: Iterable[str] = format_noted_operations(*((one, "") for one in operations))
        if self.workload:
            decisive, who = "a transaction missed a write that it had to see", format_legend(operations, self.places(operations))
        lines = (*who, *dict.fromkeys(map(sessions.explain_edge, path)), "So each of these would have to come before itself.")
        evidence = build_evidence(self.guarantee, lines, operations)
        # Two of the guarantees include monotonic reads, so report if that is the part that failed.
        broken = self.guarantee if sessions.cycle_needs_guarantee(edges) else f"{self.guarantee} is broken, as monotonic-reads"
        return Verdict(self.name, Status.INVALID, f"{broken} is broken: {decisive}", evidence)


class Sessions:
    """The graph of which reads and writes are visible to which.

    `pairs` lists the pairs that are ordered within a session, such as `wr` for a write and a later read.  `lists` gives the version order
    of list keys.
    """

    def __init__(self, nodes: Sequence[SessionNode], pairs: tuple[str, ...], lists: Mapping[Value, ListOrder]) -> None:
        self.nodes = nodes
        self._pairs = pairs
        self._lists = lists
        read = ((node.key, node.writer) for node in nodes if not node.writes)
        self._layers = VersionNodes({key: row.known for key, row in lists.items() if row.known}, read, len(nodes))
        names: dict[str, int] = {}
        self._session = [names.setdefault(node.operation.process, len(names)) for node in nodes]
        self.count = len(names)
        # Link each node only to its session's last read and last write.  Earlier ones follow by transitivity.
        self.predecessors: list[list[int]] = []
        last: dict[tuple[int, str], int] = {}
        for number, node in enumerate(nodes):
            session, kind = self._session[number], "w" if node.writes else "r"
            row = [last[session, one] for one in "wr" if f"{one}{kind}" in pairs and (session, one) in last]
            # A read also follows the version that it returned and its transaction's last own append.
            row += [seen for seen in (self._find_source_node(node), *node.own[-1:]) if seen != INITIAL_WRITER and seen not in row]
            self.predecessors.append(row)
            last[session, kind] = number
        self.predecessors += self._layers.predecessors

    def _find_source_node(self, node: SessionNode) -> int:
        """Return the node through which a read sees its value.  A read of an own append reveals nothing about the final prefix."""
        return node.writer if self._reads_own_write(node) else self._layers.node(node.key, node.writer)

    def _reads_own_write(self, node: SessionNode) -> bool:
        """Return True if a read returned a write of its own transaction."""
        return node.writer != INITIAL_WRITER and self.nodes[node.writer].operation is node.operation

    def find_cycle(self) -> list[Edge] | None:
        """Return the edges of a cycle that violates the guarantee, or None."""
        found = Arbitration(len(self.nodes))
        for known, unread in self._lists.values():
            for one, other in [*pairwise(known), *((known[-1], number) for number in unread if known)]:
                found.add(one, other, VERSION)
        own: dict[tuple[int, Value], int] = {}
        for number, node in enumerate(self.nodes):
            for other in self.predecessors[number]:
                if other < len(self.nodes) and other != node.writer:
                    found.add(other, number, PROGRAM)
            if node.writer != INITIAL_WRITER:
                found.add(node.writer, number, SAW)
            if node.writes:
                place = self._session[number], node.key
                if place in own:
                    found.add(own[place], number, PROGRAM)
                own[place] = number
        if self._pairs == ("wr",):
            self._read_your_writes(found)
        else:
            self._add_visibility_edges(found)
        edges = found.find_cycle()
        if edges is not None:
            return edges
        if found.vanished is None:
            return None
        write, reader = found.vanished
        return [*self._find_path_to_reader(reader, write), (reader, write, reader)]

    def find_supporting_path(self, edge: Edge) -> list[Edge]:
        """Return the path that made the edge's source visible to the edge's reader, or [] if the edge names no other reader."""
        source, _target, reader = edge
        return self._find_path_to_reader(reader, source) if reader >= 0 and reader != source else []

    def cycle_needs_guarantee(self, edges: Sequence[Edge]) -> bool:
        """Return False if monotonic reads alone explain the cycle, although a different guarantee that includes them was requested."""
        if "rr" not in self._pairs or "wr" in self._pairs or len(self._pairs) == 1:
            return True
        # If the read returned the initial value, the cycle itself contains the visibility path.
        ways = [hop for edge in edges for hop in (edges if edge[0] == edge[2] else self.find_supporting_path(edge))]
        return any(why == PROGRAM and self.nodes[target].writes for _source, target, why in ways)

    def _find_path_to_reader(self, reader: int, write: int) -> list[Edge]:
        way = [number for number in find_shortest_path(self.predecessors, write, reader) if number < len(self.nodes)]
        return [(one, other, SAW if self._has_seen(other, one) else PROGRAM) for one, other in pairwise(way)]

    def _has_seen(self, reader: int, write: int) -> bool:
        node = self.nodes[reader]
        seen = self._layers.visible_writers(node.key, node.writer) if self._find_source_node(node) >= len(self.nodes) else (node.writer,)
        return write in seen

    def _read_your_writes(self, found: Arbitration) -> None:
        """Order each session's last write of a key before the write that its next reads return.  Visibility is not transitive here."""
        own: dict[tuple[int, Value], list[int]] = {}
        for number, node in enumerate(self.nodes):
            written = own.setdefault((self._session[number], node.key), [])
            if node.writes:
                written.append(number)
                continue
            latest = next((write for write in reversed(written) if write not in node.own), node.writer)
            if latest != node.writer:
                found.record_overwrite(latest, node.writer, number)
                if node.writer == INITIAL_WRITER and latest not in self.predecessors[number]:
                    self.predecessors[number].append(latest)

    def _add_visibility_edges(self, found: Arbitration) -> None:
        """Add the edges that visibility implies.  The chains are each session's writes if those are ordered, and its reads otherwise."""
        by_write = "ww" in self._pairs
        chains = [session if node.writes is by_write else -1 for session, node in zip(self._session, self.nodes, strict=True)]
        marks: Iterator[tuple[int, Value, int]] = (
            (number, node.key, number if by_write else node.writer)
            for number, node in enumerate(self.nodes)
            if node.writes is by_write and (by_write or node.writer != INITIAL_WRITER)
        )
        reads = [[] if node.writes else [(node.key, node.writer, self._find_source_node(node))] for node in self.nodes]
        own = {number: node.own for number, node in enumerate(self.nodes) if node.own}
        Visibility(self.predecessors, chains).add_overwrite_edges(reads, marks, found, own)

    # -- explanations -----------------------------------------------------------------------------------

    def explain_edge(self, edge: Edge) -> str:
        """Return a sentence that explains an edge."""
        source, target, why = edge
        one, other = self._describe_node(source), self._describe_node(target)
        if why == SAW:
            return f"{other} saw what {one} wrote"
        if why == PROGRAM:
            return f"{one} came before {other} in {self.nodes[source].operation.who}"
        if why == VERSION:
            return f"{other} comes after {one}, as {self._describe_node(self.find_witness_read(source, target))} shows"
        if why == source:
            return f"{one} returned the initial value and missed {other}, which it had to see"
        return f"{self._describe_node(why)} returned {other}, and had to see {one} as well, which must then be older"

    def find_witness_read(self, write: int, later: int) -> int:
        """Return the read that proves `write` precedes `later`: the shortest with both, or else the longest without `later`."""
        key, first, second = self.nodes[write].key, self.nodes[write].value, self.nodes[later].value
        lengths: dict[int, int] = {}
        for number, node in enumerate(self.nodes):
            if node.key == key and isinstance(node.value, tuple) and not (node.writes or self._reads_own_write(node)):
                own = {self.nodes[other].value for other in node.own}
                value = [item for item in node.value if item not in own]
                if first in value:
                    lengths[number] = -len(value) if second in value else len(value)
        return max(lengths, key=lambda number: (lengths[number] < 0, lengths[number]))

    def _describe_node(self, number: int) -> str:
        node = self.nodes[number]
        who = f"T{node.operation.id}" if node.operation.function == "txn" else node.operation.who
        if node.writes:
            return f"{who}'s write of {format_txn_value(node.value)}{'' if node.key is None else f' to {format_txn_value(node.key)}'}"
        value = None if node.operation.result is None else node.value  # show None if that is what was recorded
        return f"{who}'s read of {'' if node.key is None else f'{format_txn_value(node.key)} = '}{format_txn_value(value)}"
