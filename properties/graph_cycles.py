"""Decide linearizability of registers and key-value stores with unique writes by looking for a cycle in the history graph.

This shares no code with the array checkers or the search, so it can check their counterexamples.

A **version** is a write together with the reads that returned its value.  In a linearization each version is contiguous.  So if a path of
real-time edges leads from any operation of version A to any operation of version B, then all of A precedes the write of B.  These are the
`overwritten-by` edges.  The history is linearizable if and only if every read has a write, no read precedes its own write, and no two
versions precede each other.  Longer cycles need no search: real time is an interval order, so each of them contains such a pair.

Cost: reachability is kept as one bit for each pair of operation and version, so memory is quadratic: about 25 MB for 10,000 writes.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

lazy import networkx as nx

from .graph import HistoryGraph, Node, copy_subgraph, operations_of
from .history import Operation, Outcome, Value, render
from .models.independent import Independent
from .models.kv import KeyValue, settle_absence
from .models.registers import CasRegister, Register
from .specification import Specification, overridden

__all__ = ["Counterexample", "NotCoveredError", "find_cycle", "supports_specification"]


class NotCoveredError(ValueError):
    """The graph check cannot decide this history.  The message says why."""


@dataclass(frozen=True, repr=False)
class Counterexample:
    """A violation as a small part of the history graph.  `killpoint.plots.graph` draws it.

    `kind` is `cycle`, `unwritten-value` or `duplicate`.  `summary` is one line, and `lines` give the reason for each edge.  In `graph`, the
    nodes and edges that make up the violation have the attribute `violation=True`.  The others are there to justify them.
    """

    kind: str
    summary: str
    lines: tuple[str, ...]
    graph: HistoryGraph

    def __str__(self) -> str:
        return "\n    ".join([self.summary, *self.lines])

    def __repr__(self) -> str:
        return f"<Counterexample: {self.summary}>"


class _RegisterAccess(NamedTuple):
    """An operation as a register sees it.  `kind` is read, write or other.  A read lists every stored value that could explain it."""

    operation: Operation
    key: Value
    kind: str
    values: tuple[Value, ...] = ()


@dataclass(eq=False)
class _Version:
    """A write and the reads of its value.  The initial value has no write."""

    write: Operation | None
    reads: list[Operation] = field(default_factory=list)

    @property
    def members(self) -> list[Operation]:
        return [*self.reads, self.write] if self.write is not None else self.reads


def supports_specification(specification: Specification) -> bool:
    """Return True for `Register`, `CasRegister`, `KeyValue` and registers by key, unless a subclass changes their behavior."""
    if type(specification) is Independent:
        return not isinstance(specification.each, Independent | KeyValue) and supports_specification(specification.each)
    return any(isinstance(specification, base) and not overridden(type(specification), base) for base in (Register, CasRegister, KeyValue))


def find_cycle(
    graph: HistoryGraph, specification: Specification, *, functions: Iterable[str] | None = None, about: Operation | None = None
) -> Counterexample | None:
    """Find the cycle that makes a history not linearizable.

    Args:
        graph: The history graph, with all of its real-time edges.
        specification: A `Register`, `CasRegister` or `KeyValue`.
        functions: Check only the operations with these names.
        about: Check only the key of this operation.

    Returns:
        The cycle, or a read that has no write.  None if the history is linearizable.

    Raises:
        NotCoveredError: no cycle was found, but that proves nothing.  The specification is of another kind, a value that was read has
            several writes, or a key has an operation such as `cas` or `append`.
    """
    if not supports_specification(specification):
        raise NotCoveredError(f"the graph check covers registers and key-value stores, not {specification.name}")
    names = None if functions is None else frozenset(functions)
    keys: dict[Value, list[_RegisterAccess]] = {}
    operations = [operation for operation in operations_of(graph) if names is None or operation.function in names]
    specification = settle_absence(specification, operations)
    for operation in operations:
        if (access := _classify_access(specification, operation)) is not None:
            keys.setdefault(access.key, []).append(access)
    if about is not None and (access := _classify_access(specification, about)) is not None:
        keys = {access.key: keys.get(access.key, [])}
    real_time = _copy_real_time_edges(graph)
    gaps: list[str] = []
    for accesses in keys.values():
        other = next((access.operation for access in accesses if access.kind == "other"), None)
        if other is not None:
            gaps.append(f"{other.describe()} is neither a plain read nor a plain write")
            continue
        versions, unwritten = _group_into_versions(accesses, specification.initial, gaps)
        found = _explain_unwritten_read(graph, unwritten[0], accesses) if unwritten else _find_cycle(graph, real_time, versions)
        if found is not None:
            return found
    if gaps:
        raise NotCoveredError(gaps[0])
    return None


def _classify_access(specification: Specification, operation: Operation) -> _RegisterAccess | None:
    """Classify an operation.  Return None if it neither changed nor observed anything."""
    function, argument, result = operation.function, operation.argument, operation.result
    key: Value = None
    pair = argument if isinstance(argument, tuple) and len(argument) == 2 else None
    keyed = isinstance(specification, Independent) or (isinstance(specification, KeyValue) and function not in ("get", "delete"))
    if keyed:
        if pair is None:
            raise NotCoveredError(f"the argument of {operation.describe()} is not a (key, value) pair")
        key, argument = pair
    elif isinstance(specification, KeyValue):
        key = argument
    if operation.outcome is Outcome.FAIL:
        return _RegisterAccess(operation, key, "other") if specification.evidence_of_failure(operation) else None
    if isinstance(specification, KeyValue):
        if function == "get":
            values = (None, specification.missing) if result is None and specification.missing is not None else (result,)
            return _RegisterAccess(operation, key, "read", values) if operation.ok else None
        if function == "delete":
            return _RegisterAccess(operation, key, "read" if result is False else "write", (specification.missing,))
        return _RegisterAccess(operation, key, "write" if function == "put" else "other", (argument,))
    if function == "read":
        value = result[1] if keyed and isinstance(result, tuple) and len(result) == 2 else result
        return _RegisterAccess(operation, key, "read", (value,)) if operation.ok else None
    return _RegisterAccess(operation, key, "write" if function == "write" else "other", (argument,))


def _group_into_versions(
    accesses: Sequence[_RegisterAccess], initial: Value, gaps: list[str]
) -> tuple[list[_Version], list[_RegisterAccess]]:
    """Group one key's accesses into versions, the initial one first.  Also return the reads that no write explains.

    A read that several writes could explain is left out and noted in `gaps`.  Leaving out a read cannot create a cycle.
    """
    versions = [_Version(None)]
    by_value = {initial: [versions[0]]}
    for access in accesses:
        if access.kind == "write":
            versions.append(_Version(access.operation))
            by_value.setdefault(access.values[0], []).append(versions[-1])
    unwritten = []
    for access in accesses:
        if access.kind == "read":
            sources = [version for value in access.values for version in by_value.get(value, ())]
            if len(sources) == 1:
                sources[0].reads.append(access.operation)
            elif sources:
                gaps.append(f"writes are not unique: the result of {access.operation.describe()} has {len(sources)} possible sources")
            else:
                unwritten.append(access)
    return versions, unwritten


def _operation_node(operation: Operation) -> Node:
    return "operation", operation.id


def _copy_real_time_edges(graph: HistoryGraph) -> nx.DiGraph[Node]:
    """Copy the real-time edges.  The nodes are in order of invocation, which is a topological order."""
    order: nx.DiGraph[Node] = nx.DiGraph()
    order.add_nodes_from(map(_operation_node, operations_of(graph)))
    order.add_edges_from((earlier, later) for earlier, later, data in graph.edges(data=True) if data["kind"] == "real-time")
    return order


def _find_cycle(graph: HistoryGraph, real_time: nx.DiGraph[Node], versions: Sequence[_Version]) -> Counterexample | None:
    own = {_operation_node(member): 1 << number for number, version in enumerate(versions) for member in version.members}
    # For each operation, the versions that have an operation before it, and after it, as bit sets.
    before: dict[Node, int] = {}
    after: dict[Node, int] = {}
    for reached, nodes, neighbors in ((before, [*real_time], real_time.pred), (after, [*real_time][::-1], real_time.succ)):
        for node in nodes:
            reached[node] = _union_bit_sets(reached[neighbor] | own.get(neighbor, 0) for neighbor in neighbors[node])
    for number, version in enumerate(versions):
        write = version.write
        if write is not None and before[_operation_node(write)] >> number & 1:
            read = next(_find_connected_pairs(real_time, version.reads, [write]))[0]
            return _build_counterexample(graph, [_CycleEdge(read, write, "real-time"), _CycleEdge(write, read, "reads-from")])
        predecessors = _union_bit_sets(before[_operation_node(member)] for member in version.members)
        successors = _union_bit_sets(after[_operation_node(member)] for member in version.members) if write is not None else -1
        if both := predecessors & successors & ~(1 << number):
            other = versions[(both & -both).bit_length() - 1]
            candidates = [*_find_cycles_between(real_time, version, other), *_find_cycles_between(real_time, other, version)]
            return _build_counterexample(graph, min(candidates, key=_cycle_sort_key))
    return None


def _union_bit_sets(bit_sets: Iterable[int]) -> int:
    union = 0
    for bits in bit_sets:
        union |= bits
    return union


def _find_connected_pairs(
    real_time: nx.DiGraph[Node], sources: Sequence[Operation], targets: Sequence[Operation]
) -> Iterator[tuple[Operation, Operation]]:
    """Yield a few pairs (source, target) that real-time edges connect, at least one if any exists.  Prefer writes, which are last."""
    completed = [source for source in sources if source.completed is not None]
    # What follows any operation also follows the first to complete, so the others add no target.
    for source in dict.fromkeys([*completed[-1:], *sorted(completed, key=lambda operation: operation.completed or 0)[:1]]):
        reached = nx.descendants(real_time, _operation_node(source))
        following = [target for target in targets if _operation_node(target) in reached]
        yield from ((source, target) for target in dict.fromkeys([*following[-1:], *following[:1]]))


class _CycleEdge(NamedTuple):
    """One edge of a cycle.  An `overwritten-by` edge lists the edges from which it follows."""

    source: Operation
    target: Operation
    kind: str
    because: tuple[_CycleEdge, ...] = ()


def _find_cycles_between(real_time: nx.DiGraph[Node], old: _Version, new: _Version) -> Iterator[list[_CycleEdge]]:
    """Yield cycles in which `new` overwrites `old`, and yet an operation of `new` precedes one of `old`."""
    if new.write is None:
        return
    proofs = (
        [()]
        if old.write is None
        else [(_CycleEdge(*pair, "real-time"),) for pair in _find_connected_pairs(real_time, old.members, new.members)]
    )
    for early, late in _find_connected_pairs(real_time, new.members, old.members):
        for proof in proofs:
            involved = [late, *(operation for edge in proof for operation in (edge.source, edge.target))]
            reads = [
                _CycleEdge(version.write, operation, "reads-from")
                for version in (old, new)
                for operation in involved
                if version.write is not None and operation in version.reads
            ]
            first = [] if early is new.write else [_CycleEdge(new.write, early, "reads-from")]
            yield [*first, _CycleEdge(early, late, "real-time"), _CycleEdge(late, new.write, "overwritten-by", (*proof, *reads))]


def _cycle_sort_key(edges: Sequence[_CycleEdge]) -> tuple[int, int, int]:
    """Rank cycles: fewest operations first, then the one that blames the latest operation."""
    shown = [*edges, *edges[-1].because]
    return len({operation.id for edge in shown for operation in (edge.source, edge.target)}), -edges[-1].source.invoked, len(shown)


def _describe_operation(operation: Operation) -> str:
    argument = operation.argument
    shown = "" if argument is None else ", ".join(map(render, argument)) if type(argument) is tuple else render(argument)
    result = f"={render(operation.result)}" if operation.function in ("read", "get") else ""
    return f"{operation.process} {operation.function}({shown}){result}"


def _explain_edge(edge: _CycleEdge) -> str:
    if edge.kind == "real-time":
        why = "the first returned before the second began"
    elif edge.kind == "reads-from":
        why = "the second returned the value of the first"
    elif edge.because:
        proof = edge.because[0]
        earlier, later = _describe_operation(proof.source), _describe_operation(proof.target)
        why = f"the second replaces the value of the first, because {earlier} returned before {later} began"
    else:
        why = "the first returned the initial value, which the second replaces"
    return f"{_describe_operation(edge.source)} -> {_describe_operation(edge.target)} ({edge.kind}): {why}"


def _copy_operation_nodes(graph: HistoryGraph, operations: Iterable[Operation]) -> HistoryGraph:
    part = copy_subgraph(graph, map(_operation_node, operations))
    part.clear_edges()
    return part


def _build_counterexample(graph: HistoryGraph, edges: Sequence[_CycleEdge]) -> Counterexample:
    assert all(edge.target is following.source for edge, following in pairwise([*edges, edges[0]])), "the edges form a cycle"
    support = [reason for edge in edges for reason in edge.because]
    part = _copy_operation_nodes(graph, (operation for edge in (*edges, *support) for operation in (edge.source, edge.target)))
    for edge in (*support, *edges):
        part.add_edge(_operation_node(edge.source), _operation_node(edge.target), key=edge.kind, kind=edge.kind, violation=edge in edges)
    for edge in edges:
        part.nodes[_operation_node(edge.source)]["violation"] = True
    summary = "the cycle " + " -> ".join(_describe_operation(edge.source) for edge in (*edges, edges[0]))
    return Counterexample("cycle", summary, tuple(map(_explain_edge, edges)), part)


def _explain_unwritten_read(graph: HistoryGraph, read: _RegisterAccess, accesses: Sequence[_RegisterAccess]) -> Counterexample:
    part = _copy_operation_nodes(graph, [read.operation])
    part.nodes[_operation_node(read.operation)]["violation"] = True
    writes = sum(access.kind == "write" for access in accesses)
    line = f"this is not the initial value, and no write that may have taken effect wrote it ({writes} examined)"
    return Counterexample("unwritten-value", f"{_describe_operation(read.operation)}, a read without a write", (line,), part)
