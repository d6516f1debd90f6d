"""Classify the cycles of a dependency graph as Adya, Cerone and Kingsbury do, and find a short example of each kind.

==============  ====================================
G0              `ww` edges only
G1c             `ww` and `wr` edges
G-single        exactly one `rw` edge
G-nonadjacent   several `rw` edges, no two adjacent
G2-item         some adjacent `rw` edges
==============  ====================================

A kind has the suffix `-process` if the cycle needs process order, and `-realtime` if it needs real-time order.  A kind that is implied by
one already found is skipped, so only the most severe form of a cycle is reported.

The searches cover only the nodes that may lie on a cycle (`Dependencies.find_possible_cycle_nodes`).  Every kind is decided exactly:

- Most kinds use the strongly connected components of the allowed edges.  For G-nonadjacent, each node also records whether the last edge
  was `rw`.  A closed walk that repeats a node then contains a shorter cycle of the same or a more severe kind.
- G-single tests whether the target of an `rw` edge reaches its source without another `rw` edge.  It propagates one bit per edge in
  topological order, thousands at a time.
- The real-time kinds propagate the latest invocation among a node's ancestors (see `dependencies.py`).

The example is the shortest cycle that breadth-first searches find within `EFFORT`.  In small components it is the shortest overall.

Cost: linear in the candidate nodes and their edges.  G-single takes candidates times `rw` edges, divided by a few thousand.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from operator import eq
from typing import NamedTuple

from .arbitration import reconstruct_path
from .dependencies import FREE, KIND, PROCESS, REALTIME, RW, SHIFT, WR, WW, Dependencies, Successors
from .levels import implied_anomalies
from .scc import strong_components

__all__ = ["Cycle", "classify_cycles"]

type Edge = tuple[int, int, int]
"""A triple (source, target, kind)."""

type Cycle = tuple[Edge, ...]
"""A closed sequence of edges.  Each edge starts where the previous one ends."""

EFFORT = 200_000
"""The maximum number of nodes to visit while looking for a shorter example of one kind."""

MEMORY = 1 << 28
"""The maximum number of bits that the G-single search holds at once."""

ALLOWED = {
    "G0": frozenset({WW, PROCESS}),
    "G1c": frozenset({WW, WR, PROCESS}),
    "G2-item": frozenset({WW, WR, RW, FREE, PROCESS}),
}
NEEDED = {"G0": WW, "G1c": WR, "G-single": RW, "G-nonadjacent": RW, "G2-item": RW}


class ProductGraph(NamedTuple):
    """The product of a graph and an automaton with `width` states.  Its nodes are `node * width + state`."""

    width: int
    successors: Successors

    def project_edges(self, edges: Iterable[Edge]) -> list[Edge]:
        """Project `edges` onto the original graph by dropping the automaton state."""
        return [(source // self.width, target // self.width, kind) for source, target, kind in edges]


def classify_cycles(
    dependencies: Dependencies, processes: Sequence[str], suspects: Sequence[int] | None = None
) -> Iterator[tuple[str, Cycle]]:
    """Yield (kind, example) for each kind of cycle in the graph.  Examples use transaction numbers and may include junctions.

    `processes` gives the process of each transaction.  Pass `suspects` if `Dependencies.find_possible_cycle_nodes` was already computed.
    """
    search = CycleSearch(dependencies, processes, dependencies.find_possible_cycle_nodes(processes) if suspects is None else suspects)
    found: list[str] = []
    for suffix in ("", "-process", "-realtime"):
        for kind in ("G0", "G1c", "G-single", "G-nonadjacent", "G2-item"):
            if f"{kind}{suffix}" not in implied_anomalies(found) and (cycle := search.find_cycle(kind, suffix)):
                found.append(f"{kind}{suffix}")
                yield f"{kind}{suffix}", cycle


class CycleSearch:
    """Cycle searches over the subgraph of nodes that may lie on a cycle."""

    def __init__(self, dependencies: Dependencies, processes: Sequence[str], suspects: Sequence[int]) -> None:
        self.nodes = suspects
        places = {node: place for place, node in enumerate(self.nodes)}
        self.invoked = [dependencies.invoked[node] for node in self.nodes]
        self.completed = [dependencies.completed[node] for node in self.nodes]
        self.edges: Successors = [
            [
                places[edge >> SHIFT] << SHIFT | edge & KIND
                for edge in dict.fromkeys(dependencies.successors[node])
                if edge >> SHIFT in places
            ]
            for node in self.nodes
        ]
        self.with_processes: Successors = [edges.copy() for edges in self.edges]
        last: dict[str, int] = {}
        for place, node in enumerate(self.nodes):
            if node < dependencies.transactions:
                process = processes[node]
                if process in last:
                    self.with_processes[last[process]].append(place << SHIFT | PROCESS)
                last[process] = place

    def find_cycle(self, kind: str, suffix: str) -> Cycle | None:
        """Return a short cycle of this kind, or None.

        The caller must have ruled out the kinds that imply this one, because the search does not exclude them.
        """
        edges = self.with_processes if suffix == "-process" else self.edges
        if suffix == "-realtime":
            found = self._find_realtime(_build_product(kind, edges, PATH_RULES), kind)
        elif kind == "G-single":
            found = self._find_g_single(edges)
        else:
            found = self._find_with_edge(_build_product(kind, edges, CYCLE_RULES), NEEDED[kind])
        return tuple((self.nodes[source], self.nodes[target], name) for source, target, name in found) if found else None

    def _find_with_edge(self, product: ProductGraph, needed: int) -> list[Edge] | None:
        """Return a cycle that contains an edge of kind `needed`, or None."""
        component_of = _component_ids(product.successors)
        wanted = [
            (source, edge >> SHIFT, needed)
            for source, row in enumerate(product.successors)
            for edge in row
            if edge & KIND == needed and component_of[edge >> SHIFT] == component_of[source]
        ]
        return _shortest_cycle(product, wanted)

    # -- one `rw` edge ----------------------------------------------------------------------------------

    def _find_g_single(self, edges: Successors) -> list[Edge] | None:
        """Return a cycle with exactly one `rw` edge, or None."""
        whole = _component_ids(edges)
        wanted = [
            (source, edge >> SHIFT, RW)
            for source, row in enumerate(edges)
            for edge in row
            if edge & KIND == RW and whole[source] == whole[edge >> SHIFT]
        ]
        without_rw = ProductGraph(1, [[edge for edge in row if edge & KIND != RW] for row in edges])
        at_once = max(64, MEMORY // max(1, len(edges)))
        batches = (wanted[begin : begin + at_once] for begin in range(0, len(wanted), at_once))
        closing = (one for batch in batches for one in _find_cycle_closing_edges(batch, without_rw.successors))
        return _shortest_cycle(without_rw, closing)

    # -- real time --------------------------------------------------------------------------------------

    def _find_realtime(self, product: ProductGraph, kind: str) -> list[Edge] | None:
        """Return a cycle that one real-time edge closes, or None.

        The rest of the cycle is a path from a transaction to another that completed before the first was invoked.
        """
        width, successors = product.width, product.successors
        latest = [self.invoked[state // width] if state % width == 0 else -1 for state in range(len(successors))]
        for component in reversed(strong_components([[edge >> SHIFT for edge in row] for row in successors])):
            bound = max(latest[state] for state in component)
            for state in component:
                latest[state] = bound
                for edge in successors[state]:
                    latest[edge >> SHIFT] = max(latest[edge >> SHIFT], bound)
        backwards: Successors = [[] for _ in successors]
        for source, row in enumerate(successors):
            for edge in row:
                backwards[edge >> SHIFT].append(source << SHIFT | edge & KIND)
        best: list[Edge] | None = None
        spent = 0
        for state, bound in enumerate(latest):
            ended = self.completed[state // width]
            if bound <= ended or (NEEDED[kind] == RW and state % width == 0):
                continue
            if best is not None and (spent > EFFORT or len(best) == 2):
                break
            path, visited = _shortest_path(backwards, state, self._match_later_nodes(ended, width), None if best is None else len(best) - 2)
            spent += visited
            if path:
                cycle = product.project_edges([(source, target, name) for target, source, name in reversed(path)])
                cycle.append((cycle[-1][1], cycle[0][0], REALTIME))
                if _is_simple(cycle):
                    best = cycle
        return best

    def _match_later_nodes(self, ended: int, width: int) -> Callable[[int], bool]:
        """Return a predicate for product nodes in the initial state whose transaction was invoked after event `ended`."""
        return lambda state: state % width == 0 and self.invoked[state // width] > ended


def _build_product(kind: str, edges: Successors, rules: Mapping[str, Rule]) -> ProductGraph:
    """Return the graph of edges that a cycle of this kind may use, combined with the kind's automaton from `rules`, if any."""
    if kind not in rules:
        return ProductGraph(1, [[edge for edge in row if edge & KIND in ALLOWED[kind]] for row in edges])
    width, after = rules[kind]
    rows: Successors = []
    for row in edges:
        for memory in range(width):
            steps = ((edge, after(memory, edge & KIND)) for edge in row)
            rows.append([(width * (edge >> SHIFT) + then) << SHIFT | edge & KIND for edge, then in steps if then is not None])
    return ProductGraph(width, rows)


def _step_at_most_one_rw(memory: int, kind: int) -> int | None:
    """Return the next state of the automaton that allows at most one `rw` edge."""
    return memory if kind != RW else 1 if memory == 0 else None


def _step_any_rw(memory: int, kind: int) -> int | None:
    """Return the next state of the automaton that records whether an `rw` edge occurred."""
    return 1 if kind == RW else memory


def _step_no_adjacent_rw(memory: int, kind: int) -> int | None:
    """Return the next state of the automaton that rejects adjacent `rw` edges.  An edge out of a junction keeps the state."""
    if kind == RW:
        return None if memory == 1 else 1
    return memory if kind == FREE else 0


def _step_any_nonadjacent_rw(memory: int, kind: int) -> int | None:
    """Step like `_step_no_adjacent_rw`, but use state 2 instead of 0 once an `rw` edge has occurred."""
    then = _step_no_adjacent_rw(memory, kind)
    return 2 if memory and then == 0 else then


type Rule = tuple[int, Callable[[int, int], int | None]]
"""An automaton over edge kinds: the number of states and the transition function.  It starts in state 0, and None rejects an edge."""

CYCLE_RULES: Mapping[str, Rule] = {"G-nonadjacent": (2, _step_no_adjacent_rw)}

PATH_RULES: Mapping[str, Rule] = {
    "G-single": (2, _step_at_most_one_rw),
    "G-nonadjacent": (3, _step_any_nonadjacent_rw),
    "G2-item": (2, _step_any_rw),
}


def _component_ids(successors: Successors) -> list[int]:
    """Return the index of each node's strongly connected component, numbered in reverse topological order."""
    component_of = [0] * len(successors)
    for number, component in enumerate(strong_components([[edge >> SHIFT for edge in row] for row in successors])):
        for node in component:
            component_of[node] = number
    return component_of


def _find_cycle_closing_edges(wanted: Sequence[Edge], without_rw: Successors) -> Iterator[Edge]:
    """Yield the edges in `wanted` whose target reaches their source, by propagating one bit per edge in topological order."""
    components = strong_components([[edge >> SHIFT for edge in row] for row in without_rw])
    component_of = [0] * len(without_rw)
    for number, component in enumerate(components):
        for node in component:
            component_of[node] = number
    arrived = [0] * len(components)
    for bit, (_source, target, _kind) in enumerate(wanted):
        arrived[component_of[target]] |= 1 << bit
    for number in reversed(range(len(components))):
        if arrived[number]:
            for node in components[number]:
                for edge in without_rw[node]:
                    arrived[component_of[edge >> SHIFT]] |= arrived[number]
    return (one for bit, one in enumerate(wanted) if arrived[component_of[one[0]]] >> bit & 1)


def _shortest_cycle(product: ProductGraph, wanted: Iterable[Edge]) -> list[Edge] | None:
    """Return the shortest simple cycle through any edge in `wanted` that is found within `EFFORT`, or None."""
    best: list[Edge] | None = None
    spent = 0
    for source, target, kind in wanted:
        if best is not None and (spent > EFFORT or len(best) == 2):
            break
        path, visited = _shortest_path(product.successors, target, partial(eq, source), None if best is None else len(best) - 2)
        spent += visited
        if path:
            cycle = product.project_edges([(source, target, kind), *path])
            if _is_simple(cycle):
                best = cycle
    return best


def _shortest_path(successors: Successors, start: int, reached: Callable[[int], bool], longest: int | None) -> tuple[list[Edge], int]:
    """Return the shortest path from `start` to a node that satisfies `reached`, and the number of nodes visited.

    The path has at most `longest` edges.  It is empty if there is none.
    """
    parents: dict[int, tuple[int, int]] = {start: (start, 0)}
    level, length = [start], 0
    while level and (longest is None or length < longest):
        length += 1
        following = []
        for node in level:
            for edge in successors[node]:
                other = edge >> SHIFT
                if other not in parents:
                    parents[other] = (node, edge & KIND)
                    if reached(other):
                        return reconstruct_path(parents, start, other), len(parents)
                    following.append(other)
        level = following
    return [], len(parents)


def _is_simple(cycle: Sequence[Edge]) -> bool:
    return len({source for source, _target, _kind in cycle}) == len(cycle)
