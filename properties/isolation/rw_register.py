"""Infer version orders and dependencies from a rw-register history.

Written values are unique, so each read identifies its writer and `wr` edges are certain.  A read reveals nothing about earlier versions, so
the version order is only partly known.  Two inferences are sound:

- Every key starts as None, before all written versions.
- If a transaction read one version and wrote another, the written version is later (writes follow reads).

`rw` edges lead from a version's readers to the writers of its known successors.  An unknown version in between does no harm, because `rw`
followed by `ww` edges reaches the same transaction.  Writes-follow-reads adds no `ww` edges.  The two writers already have a `wr` edge, and
a cycle of those is G1c.

Two optional assumptions give more edges, including `ww` edges:

- `sequential_keys`: each process sees the versions of each key in order.
- `linearizable_keys`: if one transaction completed before another was invoked, the second sees or writes the same or a later version.

If the assumptions make a key's versions cyclic, `cyclic-versions` is reported and they are dropped for that key.

Source: Kingsbury & Alvaro 2020, section 5.  Cost: linear in the micro-operations.  `linearizable_keys` multiplies that by the number of
concurrent transactions on a key.
"""

from collections.abc import Iterable, Iterator
from heapq import heappop, heappush
from typing import Any

from ..history import OK, Operation, Value
from .anomalies import Anomaly, EdgeExplanation
from .arbitration import INITIAL_WRITER, find_shortest_path
from .dependencies import NEVER, RW, WR, WW
from .explain_transactions import READ, format_txn_value
from .scc import strong_components
from .transactions import Transactions, Unread

__all__ = ["RegisterHistory"]

WRITE = "w"


class RegisterKey:
    """The writes and reads of one key.

    `writers` maps a version to its transaction.  `finals` maps a transaction to its last write.  `reads` holds (transaction, version).
    """

    __slots__ = ("after", "finals", "following", "intermediate", "latest", "reads", "updates", "writers", "written")

    def __init__(self) -> None:
        self.latest = -1  # the last transaction that accessed the key
        self.writers: dict[Value, int] = {}
        self.written = 0
        self.finals: dict[int, Value] = {}
        self.reads: list[tuple[int, Value]] = []
        self.updates: list[tuple[int, Value]] = []  # transactions that read and then wrote, with the value read
        self.intermediate: set[Value] = set()
        self.following: dict[Value, list[Value]] = {}  # from a version to its known successors
        self.after: list[tuple[Value, Value]] = []  # pairs of versions that the assumptions order


class RegisterHistory(Transactions):
    """A parsed rw-register history with its dependency graph.

    Raises:
        SpecificationError: An operation is not a rw-register transaction.
        AmbiguityError: A value that was read was written twice to one key, or None was both written and read.
    """

    def __init__(self, operations: Iterable[Operation], *, sequential_keys: bool = False, linearizable_keys: bool = False) -> None:
        super().__init__("rw-register", WRITE, operations)
        self.logs: dict[Value, RegisterKey] = {}
        self._index_operations(self._collect_all, self._collect_writes)
        with_duplicates = [key for key, log in self.logs.items() if log.written != len(log.writers) or None in log.writers]
        if with_duplicates:
            self.refuse_ambiguous(with_duplicates)
            for key in with_duplicates:
                self._distinguish_unread_versions(self.logs[key])
        for key, log in self.logs.items():
            self._check_reads(key, log)
        for key, log in self.logs.items():
            if sequential_keys:
                self._order_versions_by_process(log)
            if linearizable_keys:
                self._order_versions_by_real_time(log)
            if log.after:
                log.after = [*dict.fromkeys(log.after)]
                self._discard_cyclic_order(key, log)
            self._add_edges(key, log)
            self.record_lost_updates(key, log.updates, "wrote")

    # -- reading the operations -------------------------------------------------------------------------

    def _collect_all(self, number: int, asked: Any, told: Any) -> bool:
        """Record the micro-operations of an ok transaction.  Return True if they are malformed."""
        again: list[Value] = []
        for (wanted, place, argument), (function, key, value) in zip(asked, told, strict=True):
            if function != wanted or key != place:
                return True
            log = self.logs.get(key)
            if log is None:
                log = self.logs[key] = RegisterKey()
            if function == WRITE:
                if value != argument:
                    return True
                log.writers[value] = number
                log.finals[number] = value
                log.written += 1
            elif function != READ:
                return True
            elif log.latest != number:
                hash(value)
                log.reads.append((number, value))
            if log.latest != number:
                log.latest = number
            elif key not in again:
                again.append(key)
        for key in again:
            self._check_internal(number, key, [(function, value) for function, place, value in told if place == key])
        return False

    def _collect_writes(self, number: int, operation: Operation) -> None:
        """Record the writes of a transaction that has no read results."""
        asked: Any = operation.argument
        for function, key, value in asked:
            if function == WRITE:
                log = self.logs.setdefault(key, RegisterKey())
                if number in log.finals:
                    log.intermediate.add(log.finals[number])
                log.writers[value] = number
                log.finals[number] = value
                log.written += 1
            elif function != READ or operation.outcome is OK:
                raise self.malformed_error(operation)

    def _check_internal(self, number: int, key: Value, parts: list[tuple[str, Value]]) -> None:
        """Check the internal consistency of a transaction that accesses `key` more than once."""
        log = self.logs[key]
        reads: list[Value] = []
        written: list[Value] = []
        known: list[Value] = []
        for function, value in parts:
            if function == WRITE:
                log.intermediate.update(written[-1:])
                if reads and not written:
                    log.updates.append((number, reads[0]))
                if value in reads:
                    self.record_anomaly("future-read", [number], "{0} read {key} = {read} before it wrote that itself", key=key, read=value)
                written.append(value)
            elif known and value != known[0]:
                told = "{0} read {key} = {read}, although it had read or written {expected} before"
                self.record_anomaly("internal", [number], told, key=key, read=value, expected=known[0])
                if value not in written:
                    log.reads.append((number, value))
            if function == READ:
                hash(value)
                if value not in written:
                    reads.append(value)
            known = [value]

    def _distinguish_unread_versions(self, log: RegisterKey) -> None:
        """Give each unread version a unique identity, because some have equal values."""
        read = {value for _reader, value in log.reads}
        for number, value in log.finals.items():
            if value not in read:
                log.writers.pop(value, None)
                log.finals[number] = Unread(value)
        log.writers.update({value: number for number, value in log.finals.items()})

    # -- what was read ----------------------------------------------------------------------------------

    def _check_reads(self, key: Value, log: RegisterKey) -> None:
        """Report garbage, aborted and intermediate reads.  Mark a pending transaction as committed if its write was read."""
        updates = dict(log.updates)
        for reader, value in log.reads:
            writer = log.writers.get(value)
            if writer is None:
                if value is not None:
                    told = "{0} read {key} = {read}, but nobody ever wrote that"
                    self.record_anomaly("garbage-read", [reader], told, key=key, read=value)
            elif writer in self.aborted:
                told = "{1} read {key} = {read}, but {0}, which wrote that, failed"
                self.record_anomaly("G1a", [writer, reader], told, key=key, read=value)
                if reader in updates:
                    told = "{1} read {key} = {read} before it wrote {key} itself, but {0}, which wrote the {read}, failed"
                    self.record_anomaly("dirty-update", [writer, reader], told, key=key, read=value)
            else:
                self.pending.discard(writer)
                if value in log.intermediate and writer != reader:
                    told = "{1} read {key} = {read}, but {0} wrote {final} there after that"
                    self.record_anomaly("G1b", [writer, reader], told, key=key, read=value, final=log.finals[writer])

    # -- the order of versions --------------------------------------------------------------------------

    def _version_spans(self, log: RegisterKey) -> list[tuple[int, Value, Value]]:
        """Return (transaction, first version, last version) for each committed transaction on this key, in invocation order."""
        first: dict[int, Value] = {}
        for number, value in log.reads:
            first.setdefault(number, value)
        touching = sorted({*first, *filter(self.is_committed, log.finals)})
        return [(number, first.get(number, log.finals.get(number)), log.finals.get(number, first.get(number))) for number in touching]

    def _order_versions_by_process(self, log: RegisterKey) -> None:
        last: dict[str, Value] = {}
        for number, begins, ends in self._version_spans(log):
            process = self.operations[number].process
            if process in last and last[process] != begins:
                log.after.append((last[process], begins))
            last[process] = ends

    def _order_versions_by_real_time(self, log: RegisterKey) -> None:
        """Order versions by the transitive reduction of real-time order."""
        frontier: list[tuple[int, int, Value]] = []
        waiting: list[tuple[int, int, Value]] = []
        invoked, completed = self.dependencies.invoked, self.dependencies.completed
        newest = 0  # the latest invocation among the completed transactions
        for number, begins, ends in self._version_spans(log):
            if waiting and waiting[0][0] < invoked[number]:
                while waiting and waiting[0][0] < invoked[number]:
                    frontier.append(heappop(waiting))
                    newest = max(newest, invoked[frontier[-1][1]])
                frontier = [entry for entry in frontier if entry[0] > newest]
            log.after += [(value, begins) for _when, _number, value in frontier if value != begins]
            if completed[number] != NEVER:
                heappush(waiting, (completed[number], number, ends))

    def _discard_cyclic_order(self, key: Value, log: RegisterKey) -> None:
        """If the assumptions make the versions of `key` cyclic, report the cycle and discard the assumed order."""
        first = ((None, version) for version in log.writers)
        follows = ((read, log.finals[number]) for number, read in log.updates)
        pairs = [*first, *follows, *log.after]
        versions = [*dict.fromkeys(version for pair in pairs for version in pair)]
        places = {version: place for place, version in enumerate(versions)}
        successors: list[list[int]] = [[] for _ in versions]
        for one, other in pairs:
            successors[places[one]].append(places[other])
        cycle = next((sorted(component) for component in strong_components(successors) if len(component) > 1), None)
        if cycle is not None:
            self._record_cycle(key, log, [versions[place] for place in _shortest_cycle(successors, cycle)])
            log.after.clear()

    def _record_cycle(self, key: Value, log: RegisterKey, versions: list[Value]) -> None:
        """Report `cyclic-versions` for `versions`, each of which would have to precede the next."""
        if not self.findings.count_and_want_example("cyclic-versions"):
            return
        name = format_txn_value(key)
        lines: list[str] = []
        told: list[int] = []
        for one, other in zip(versions, [*versions[1:], versions[0]], strict=True):
            because, shows = self._explain_order(name, log, one, other)
            lines.append(f"{name} = {format_txn_value(one)} before {name} = {format_txn_value(other)}: {because}")
            told += shows
        lines.append(f"So the assumptions about keys put these versions of {name} in a cycle.")
        writers = tuple(dict.fromkeys(self.operations[log.writers[version]].id for version in versions if version in log.writers))
        self.findings.store_example(Anomaly("cyclic-versions", tuple(lines), writers, witnesses=tuple(told)))

    # -- edges ------------------------------------------------------------------------------------------

    def _add_edges(self, key: Value, log: RegisterKey) -> None:
        committed = {version: number for number, version in log.finals.items() if self.is_committed(number)}
        following = log.following
        known: set[Value] = set()
        for one, other in [*((read, log.finals[number]) for number, read in log.updates), *log.after]:
            if other in committed and one != other and one is not None and one in committed:
                following.setdefault(one, []).append(other)
                known.add(other)
        following[None] = [version for version in committed if version not in known]
        for one, other in log.after:
            if one in committed and other in committed:
                self.dependencies.add(committed[one], committed[other], WW)
        readers: dict[Value, list[int]] = {}
        for reader, value in log.reads:
            readers.setdefault(value, []).append(reader)
            writer = log.writers.get(value)
            if writer is not None and self.is_committed(writer):
                self.dependencies.add(writer, reader, WR)
        for value, numbers in readers.items():
            self.dependencies.add_anti_dependencies(key, numbers, (committed[version] for version in following.get(value, ())))

    # -- reads-from -------------------------------------------------------------------------------------

    def external_reads(self, number: int, *, early: bool = False) -> list[tuple[Value, int]]:
        """Return (key, writer) for each external read.  Reads of the transaction's own writes are omitted."""
        own: dict[Value, set[Value]] = {}
        found: list[tuple[Value, int]] = []
        told: Any = self.operations[number].result
        for function, key, value in told or ():
            if function == WRITE:
                own.setdefault(key, set()).add(value)
            elif value not in own.get(key, ()) and not (early and key in own):
                writer = INITIAL_WRITER if value is None else self.logs[key].writers.get(value)
                if writer is not None and writer != number and writer not in self.aborted:
                    found.append((key, writer))
        return found

    # -- explanations -----------------------------------------------------------------------------------

    def explain_edge(self, source: int, target: int, kind: int) -> EdgeExplanation:
        """Explain the edge from `source` to `target`, including the version order on which it relies."""
        return next(
            self._find_edge_explanations(source, target, kind), EdgeExplanation(f"{self.name(source)} came before {self.name(target)}")
        )

    def _find_edge_explanations(self, source: int, target: int, kind: int) -> Iterator[EdgeExplanation]:
        one, other = self.name(source), self.name(target)
        for key in self.accessed_keys(source, self.logs):
            log, name = self.logs[key], format_txn_value(key)
            new = log.finals.get(target)
            if kind == WR:
                for reader, value in log.reads:
                    if reader == target and log.writers.get(value) == source:
                        yield EdgeExplanation(
                            f"{one} wrote {format_txn_value(value)} to {name} before {other} read {name} = {format_txn_value(value)}", name
                        )
            elif kind == WW and source in log.finals and (log.finals[source], new) in log.after:
                old = log.finals[source]
                because, shows = self._explain_order(name, log, old, new)
                yield EdgeExplanation(
                    f"{one} wrote {format_txn_value(old)} to {name} before {other} wrote {format_txn_value(new)}: {because}", name, shows
                )
            elif kind == RW:
                for reader, value in log.reads:
                    if reader == source and target in log.finals and new in log.following.get(value, ()):
                        because, shows = self._explain_order(name, log, value, new)
                        said = (
                            f"{one} read {name} = {format_txn_value(value)}, so "
                            f"{one} came before {other}, which wrote {format_txn_value(new)}"
                        )
                        yield EdgeExplanation(f"{said}: {because}" if value is not None else said, name, shows)

    def _explain_order(self, name: str, log: RegisterKey, one: Value, other: Value) -> tuple[str, tuple[int, ...]]:
        """Return why version `one` precedes `other`, and the ids of the transactions that prove it."""
        if one is None:
            return "every key begins as None", ()
        updating = next((number for number, read in log.updates if read == one and log.finals[number] == other), None)
        if updating is not None:
            return f"{self.name(updating)} read {name} = {format_txn_value(one)} before it wrote {format_txn_value(other)}", (
                self.operations[updating].id,
            )
        spans = self._version_spans(log)
        invoked, completed = self.dependencies.invoked, self.dependencies.completed
        last = [number for number, _begins, ends in spans if ends == one]
        pairs = [(old, new) for new, begins, _ends in spans if begins == other for old in last if completed[old] < invoked[new]]
        within = [pair for pair in pairs if self.operations[pair[0]].process == self.operations[pair[1]].process]
        if not pairs:
            return "as keys are assumed to be", ()
        old, new = (within or pairs)[0]
        shows = (self.operations[old].id, self.operations[new].id)
        first, then = f"{name} was {format_txn_value(one)} in {self.name(old)}", self.name(new)
        if within:
            return f"{first} and then {format_txn_value(other)} in {then}, both of {self.operations[new].who}", shows
        return f"{first}, which ended before {then} began, where it was {format_txn_value(other)}", shows


def _shortest_cycle(successors: list[list[int]], component: list[int]) -> list[int]:
    """Return a shortest cycle through the first node of a strongly connected component."""
    inside, first = set(component), component[0]
    predecessors: list[list[int]] = [[] for _ in successors]
    for node in component:
        for other in successors[node]:
            if other in inside:
                predecessors[other].append(node)
    return min((find_shortest_path(predecessors, first, last) for last in predecessors[first]), key=len)
