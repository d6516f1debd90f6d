"""The dependency graph of transactions, with a fast test for any cycle.

The edges are Adya's (1999):

- `ww` leads from a version's writer to the writer of the next version.
- `wr` leads from a version's writer to its readers.
- `rw`, an anti-dependency, leads from a version's readers to the writer of the next version.

A history is serializable if and only if some version order gives an acyclic graph.  It is strictly serializable if the graph stays acyclic
with real-time order added.

Real time needs no stored edges.  It is an interval order, so a cycle with several real-time edges can be reduced to a cycle with one.  Such
a cycle exists if and only if a dependency path leads from A to a B that completed before A was invoked.  One topological pass finds that
path by propagating the latest invocation among each node's ancestors.  The reduced cycle uses a subset of the original dependencies, so
classification loses nothing.

Process order is a subset of real-time order, so it matters only once a cycle is found.  It is not an interval order, so a cycle may need
several process edges.

If a version has many readers and many possible next writers, a *junction* node connects them.  This keeps the number of edges linear in the
micro-operations.  `rw` edges lead into a junction and neutral (`FREE`) edges lead out.

An edge is stored as `target << 3 | kind` in its source's list.  Cost: linear in transactions and edges.
"""

from collections.abc import Iterable, Sequence

from ..history import Value
from .scc import strong_components

__all__ = ["FREE", "KIND", "KINDS", "NEVER", "PROCESS", "REALTIME", "RW", "SHIFT", "WR", "WW", "Dependencies", "Successors"]

WW, WR, RW, FREE, PROCESS, REALTIME = range(6)

KINDS = ("ww", "wr", "rw", "", "process", "realtime")
"""The name of each edge kind."""

SHIFT, KIND = 3, 7

NEVER = 1 << 62
"""The completion index of a transaction whose outcome is unknown."""

type Successors = list[list[int]]
"""An adjacency list of packed edges."""


class Dependencies:
    """The dependency graph.  Nodes 0 to n - 1 are transactions, and higher nodes are junctions.

    A junction is an extra node that links many readers to many writers with few edges.  `invoked` and `completed` hold event indices.
    """

    def __init__(self, invoked: Sequence[int], completed: Sequence[int]) -> None:
        self.transactions = len(invoked)
        self.invoked = list(invoked)
        self.completed = list(completed)
        self.successors: Successors = [[] for _ in invoked]
        self.incoming = [0] * len(invoked)
        self.junctions: list[Value] = []
        """The key of each junction."""

    def add(self, source: int, target: int, kind: int) -> None:
        """Add an edge.  Ignore self-loops."""
        if source != target:
            self.successors[source].append(target << SHIFT | kind)
            self.incoming[target] += 1

    def add_anti_dependencies(self, key: Value, readers: Iterable[int], writers: Iterable[int]) -> None:
        """Add `rw` edges from each reader of a version to each possible writer of the next version, except self-loops."""
        sources, targets = [*dict.fromkeys(readers)], [*dict.fromkeys(writers)]
        if len(sources) * len(targets) <= 2 * (len(sources) + len(targets)):
            for source in sources:
                for target in targets:
                    self.add(source, target, RW)
            return
        written = set(targets)
        both = [source for source in sources if source in written]
        updating = set(both)
        self._add_junction(key, sources, [target for target in targets if target not in updating])
        self._add_junction(key, [source for source in sources if source not in updating], both)
        # Transactions that both read and overwrote this version all conflict, which is a lost update.  Linking each with the first in both
        # directions gives the shortest cycles with linearly many edges.
        for source in both[1:]:
            self.add(source, both[0], RW)
            self.add(both[0], source, RW)

    def _add_junction(self, key: Value, sources: list[int], targets: list[int]) -> None:
        if not sources or not targets:
            return
        junction = len(self.successors)
        self.junctions.append(key)
        self.successors.append([])
        self.incoming.append(0)
        self.invoked.append(-1)
        self.completed.append(NEVER)
        for source in sources:
            self.add(source, junction, RW)
        for target in targets:
            self.add(junction, target, FREE)

    def is_acyclic(self) -> bool:
        """Return True if the graph is acyclic, even with process order and real-time order added."""
        incoming = self.incoming.copy()
        latest = self.invoked.copy()
        completed, successors = self.completed, self.successors
        ready = [node for node, count in enumerate(incoming) if not count]
        for node in ready:
            bound = latest[node]
            if bound > completed[node]:
                return False
            for edge in successors[node]:
                target = edge >> SHIFT
                if latest[target] < bound:
                    latest[target] = bound
                count = incoming[target] - 1
                incoming[target] = count
                if not count:
                    ready.append(target)
        return len(ready) == len(successors)

    def find_possible_cycle_nodes(self, processes: Sequence[str]) -> list[int]:
        """Return the sorted nodes that may lie on a cycle.  `processes` gives the process of each transaction.

        The result covers cycles of dependency and process edges, and paths from a transaction to one that completed before it was invoked.
        Cost: linear, and a few times the cost of `is_acyclic` if there are many anomalies.
        """
        following = _next_in_process(processes, len(self.successors))
        latest = self.invoked.copy()  # per node: the latest invocation among its ancestors
        order, components = self._sort_topologically(following, latest)
        completed, successors = self.completed, self.successors
        late = [node for node, bound in enumerate(latest) if bound > completed[node]]
        # `latest` never decreases along a path, so a path that ends at a late node stays within these bounds.
        lowest = min((completed[node] for node in late), default=NEVER)
        highest = max((latest[node] for node in late), default=-1)
        earliest: dict[int, int] = {}  # per node within the bounds: the earliest completion among its descendants
        found: list[int] = []
        for component in reversed([*((node,) for node in order if lowest < latest[node] <= highest), *components]):
            bound = latest[component[0]]
            least = min(completed[node] for node in component)
            for node in component:
                for edge in successors[node]:
                    least = min(least, earliest.get(edge >> SHIFT, NEVER))
                least = min(least, earliest.get(following[node], NEVER))
            earliest.update(dict.fromkeys(component, least))
            if len(component) > 1 or bound > least:
                found += component
        return sorted(found)

    def _sort_topologically(self, following: Sequence[int], latest: list[int]) -> tuple[list[int], list[tuple[int, ...]]]:
        """Sort topologically, treating `following` as extra edges.  Return the sorted nodes, and the components of the remaining nodes.

        Also raise each entry of `latest` to the maximum over the node's ancestors.
        """
        successors = self.successors
        incoming = self.incoming.copy()
        for target in following:
            if target >= 0:
                incoming[target] += 1
        ready = [node for node, count in enumerate(incoming) if not count]
        for node in ready:
            bound = latest[node]
            for edge in successors[node]:
                target = edge >> SHIFT
                if latest[target] < bound:
                    latest[target] = bound
                count = incoming[target] - 1
                incoming[target] = count
                if not count:
                    ready.append(target)
            target = following[node]
            if target >= 0:
                latest[target] = max(latest[target], bound)
                incoming[target] -= 1
                if not incoming[target]:
                    ready.append(target)
        # The remaining nodes lie on cycles or downstream of them.
        rest = [node for node, count in enumerate(incoming) if count]
        places = {node: place for place, node in enumerate(rest)}
        plain = [[places[edge >> SHIFT] for edge in successors[node]] for node in rest]
        for place, node in enumerate(rest):
            if following[node] >= 0:
                plain[place].append(places[following[node]])
        components = [tuple(rest[place] for place in component) for component in reversed(strong_components(plain))]
        for component in components:
            bound = max(latest[node] for node in component)
            for node in component:
                latest[node] = bound
                for target in plain[places[node]]:
                    latest[rest[target]] = max(latest[rest[target]], bound)
        return ready, components


def _next_in_process(processes: Sequence[str], size: int) -> list[int]:
    """Return, for each node, the next transaction of the same process, or -1."""
    found = [-1] * size
    last: dict[str, int] = {}
    for node, process in enumerate(processes):
        if process in last:
            found[last[process]] = node
        last[process] = node
    return found
