"""Infer the arbitration order of writes from reads, and find a cycle if no such order exists.

The weak models share one structure.  Each read identifies the write that it returned.  The model defines which other writes were *visible*
to the read, such as earlier writes of the same session.  A visible write to the same key must have been overwritten, so it precedes the
returned write in the *arbitration order* (or commit order).  A history satisfies the model if and only if these edges and the model's own
edges form no cycle (Bouajjani et al. 2017; Biswas & Enea 2019).  Visibility never depends on arbitration here, so one pass finds all edges.

A *chain* is a sequence, such as a session, in which seeing the n-th write implies seeing all earlier ones.  Visibility is then a vector
clock with one entry per chain.  Nodes are visited in topological order.  Only the latest visible write to the key in each chain adds an
edge, and only if the returned write does not already follow it.  A clock is freed after its last use.

Cost: (nodes + reads) times chains, as in AWDIT (Møldrup & Pavlogiannis, PLDI 2025).  The constant is small, because most chains have not
advanced.
"""

from bisect import bisect_right
from collections.abc import Container, Hashable, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet

from .paths import find_parents, trace_path
from .scc import strong_components

__all__ = ["EFFORT", "INITIAL_WRITER", "Arbitration", "Edge", "Visibility", "find_shortest_path", "reconstruct_path"]

INITIAL_WRITER = -1
"""The pseudo-writer of every key's initial value."""

NONE: Mapping[int, Container[int]] = frozendict()

EFFORT = 400_000
"""The maximum number of edges to examine while looking for a shorter cycle."""

type Edge = tuple[int, int, int]
"""Source, target and cause.  The cause is a reader's node number, or a negative edge kind that the caller defines."""


class Arbitration:
    """A graph of ordering constraints on nodes 0 to n - 1.

    An edge is stored as `target * span + why`.  Negative kinds wrap around, so they follow the node numbers.
    """

    def __init__(self, count: int) -> None:
        self.count = count
        self._span = count + 8
        self._edges: list[list[int]] = [[] for _ in range(count)]
        self.vanished: tuple[int, int] | None = None
        """A pair (write, reader) in which the reader returned the initial value although the write was visible."""

    def add(self, source: int, target: int, why: int) -> None:
        """Add an edge.  Ignore self-loops."""
        if source != target:
            self._edges[source].append(target * self._span + why % self._span)

    def record_overwrite(self, write: int, later: int, reader: int) -> None:
        """Record that `reader` returned `later` while `write`, to the same key, was visible."""
        if later != INITIAL_WRITER:
            self.add(write, later, reader)
        elif self.vanished is None:
            self.vanished = write, reader

    def successors(self, node: int) -> Iterator[tuple[int, int]]:
        """Yield the target and the cause of each edge from `node`."""
        for edge in self._edges[node]:
            target, why = divmod(edge, self._span)
            yield target, why if why < self.count else why - self._span

    def has_cycle(self) -> bool:
        """Return True if the graph has a cycle."""
        return bool(self._cyclic_components())

    def find_cycle(self) -> list[Edge] | None:
        """Return a short cycle, or None if the graph is acyclic."""
        best: list[Edge] | None = None
        spent = 0
        for component in self._cyclic_components():
            among = set(component)
            for start in component:
                if best is not None and (spent > EFFORT or len(best) == 2):
                    return best
                found, examined = self._shortest_cycle_through(start, among, None if best is None else len(best) - 1)
                spent += examined
                best = found or best
        return best

    def _cyclic_components(self) -> list[list[int]]:
        """Return the strongly connected components that contain cycles, smallest first."""
        span = self._span
        components = strong_components([[edge // span for edge in edges] for edges in self._edges])
        return sorted((sorted(one) for one in components if len(one) > 1), key=lambda one: (len(one), one))

    def _shortest_cycle_through(self, start: int, among: AbstractSet[int], longest: int | None) -> tuple[list[Edge] | None, int]:
        """Return the shortest cycle through `start` with at most `longest` edges (or None), and the number of edges examined."""
        parents: dict[int, tuple[int, int]] = {}
        level, length, examined = [start], 0, 0
        while level and (longest is None or length < longest):
            length += 1
            following = []
            for node in level:
                for target, why in self.successors(node):
                    examined += 1
                    if target == start:
                        parents[target] = node, why
                        return reconstruct_path(parents, start, start), examined
                    if target in among and target not in parents:
                        parents[target] = node, why
                        following.append(target)
            level = following
        return None, examined


class Visibility:
    """A visibility relation defined by reachability: a node sees all of its ancestors.

    `chains[node]` is the node's chain, or -1 for none.  The nodes of a chain are numbered in order, and each is an ancestor of the next.
    `chains` may omit trailing nodes that have no chain.
    """

    def __init__(self, predecessors: Sequence[Sequence[int]], chains: Sequence[int]) -> None:
        self.predecessors = predecessors
        self.chains = [*chains, *[-1] * (len(predecessors) - len(chains))]
        self.width = max(chains, default=-1) + 1

    def add_overwrite_edges(
        self,
        reads: Sequence[Sequence[tuple[Hashable, int, int]]],
        marks: Iterable[tuple[int, Hashable, int]],
        arbitration: Arbitration,
        own: Mapping[int, Container[int]] = NONE,
    ) -> bool:
        """Add an edge to `arbitration` for each overwritten write.  Return False if the predecessors form a cycle.

        Args:
            reads: For each node, its reads as (key, writer, the predecessor through which it saw the write).
            marks: Triples (node, key, write), meaning that seeing the node implies seeing that write to that key.  Within a chain and key,
                both the marks and their writes must be in order.
            arbitration: The graph that receives the edges.
            own: For some readers, writes to treat as invisible.  Earlier writes of the same chain stay visible.
        """
        places, predecessors, chains = self._chain_positions(), self.predecessors, self.chains
        rows = self._index_marks(marks, places)
        uses = [0] * len(predecessors)
        following: list[list[int]] = [[] for _ in predecessors]
        for node, before in enumerate(predecessors):
            for other in before:
                uses[other] += 1
                following[other].append(node)
        waiting = [len(before) for before in predecessors]
        clocks: list[list[int] | None] = [None] * len(predecessors)
        nothing = [0] * self.width
        ready = [node for node, count in enumerate(waiting) if not count]
        for node in ready:
            known = [clock for other in predecessors[node] if (clock := clocks[other]) is not None]
            clock = [*map(max, *known, strict=False)] if len(known) > 1 else known[0].copy() if known else nothing.copy()
            for key, writer, seen in reads[node] if node < len(reads) else ():
                before_it = nothing if writer == INITIAL_WRITER else clocks[seen]
                assert before_it is not None, "a writer precedes its readers"
                for chain, positions, writes in rows.get(key, ()):
                    bound, old = clock[chain], before_it[chain]
                    if bound > old:
                        at = bisect_right(positions, bound) - 1
                        while at >= 0 and node in own and writes[at] in own[node]:
                            at -= 1
                        if at >= 0 and positions[at] > old and writes[at] != writer:
                            arbitration.record_overwrite(writes[at], writer, node)
            for other in predecessors[node]:
                uses[other] -= 1
                if not uses[other]:
                    clocks[other] = None
            if uses[node]:
                if chains[node] >= 0:
                    clock[chains[node]] = places[node]
                clocks[node] = clock
            for other in following[node]:
                waiting[other] -= 1
                if not waiting[other]:
                    ready.append(other)
        return len(ready) == len(predecessors)

    def _chain_positions(self) -> list[int]:
        """Return the position of each node in its chain, starting at 1."""
        lengths = [0] * self.width
        places = [0] * len(self.chains)
        for node, chain in enumerate(self.chains):
            if chain >= 0:
                lengths[chain] += 1
                places[node] = lengths[chain]
        return places

    def _index_marks(
        self, marks: Iterable[tuple[int, Hashable, int]], places: Sequence[int]
    ) -> dict[Hashable, list[tuple[int, list[int], list[int]]]]:
        """Return, for each key, a list of (chain, positions of its marks, their writes)."""
        found: dict[Hashable, dict[int, tuple[list[int], list[int]]]] = {}
        for node, key, write in marks:
            positions, writes = found.setdefault(key, {}).setdefault(self.chains[node], ([], []))
            if positions and positions[-1] == places[node]:
                writes[-1] = write
            else:
                positions.append(places[node])
                writes.append(write)
        return {key: [(chain, *row) for chain, row in chains.items()] for key, chains in found.items()}


def find_shortest_path(predecessors: Sequence[Sequence[int]], start: int, end: int) -> list[int]:
    """Return the nodes of a shortest path from `start` to `end`, inclusive, or [] if there is no path."""
    if start == end:
        return [start]
    parents = find_parents(predecessors.__getitem__, end, start)
    return trace_path(parents, end, start)[::-1] if start in parents else []


def reconstruct_path(parents: dict[int, tuple[int, int]], start: int, end: int) -> list[Edge]:
    """Return the edges from `start` to `end` in the `parents` of a search.  If the two are equal, return the cycle."""
    edges: list[Edge] = []
    while not edges or end != start:
        before, why = parents[end]
        edges.append((before, end, why))
        end = before
    return edges[::-1]
