"""A topological order that is maintained while edges are added and removed.

Every edge leads to a later position.  A new backward edge affects only the events between its ends.  The descendants of its target move
after the ancestors of its source, reusing the same positions.  If the target reaches the source, the edge would close a cycle.  Removing an
edge moves nothing.

Source: Pearce & Kelly 2006, "A Dynamic Topological Sort Algorithm for Directed Acyclic Graphs".  Cost per edge: the affected events and
their edges.
"""

from collections.abc import Sequence as Row
from heapq import heapify, heappop, heappush

from .paths import trace_path

__all__ = ["TopologicalOrder"]


class TopologicalOrder:
    """A dynamic topological order of events 0 to n - 1.  The initial order breaks ties by the lowest hint.

    If the initial graph is cyclic, `circle` holds a cycle and no method may be called.  `steps` counts the events examined.
    """

    def __init__(self, successors: list[list[int]], hints: Row[int]) -> None:
        self.successors = successors
        self.predecessors: list[list[int]] = [[] for _ in successors]
        for source, targets in enumerate(successors):
            for target in targets:
                self.predecessors[target].append(source)
        self.events = self._sort_by_hints(hints)
        self.circle = self._find_cycle()
        self.places = [0] * len(successors)
        for place, event in enumerate(self.events):
            self.places[event] = place
        self.steps = 0

    def _sort_by_hints(self, hints: Row[int]) -> list[int]:
        waiting = [*map(len, self.predecessors)]
        ready = [(hints[event], event) for event, count in enumerate(waiting) if not count]
        heapify(ready)
        found = []
        while ready:
            event = heappop(ready)[1]
            found.append(event)
            for target in self.successors[event]:
                waiting[target] -= 1
                if not waiting[target]:
                    heappush(ready, (hints[target], target))
        return found

    def _find_cycle(self) -> list[int]:
        """Return a cycle, or [] if there is none.  Every unsorted event has an unsorted predecessor, so walking backward finds one."""
        left = {*range(len(self.successors))}.difference(self.events) if len(self.events) < len(self.successors) else ()
        trail = dict.fromkeys([min(left)]) if left else {}
        while trail:
            event = next(other for other in self.predecessors[next(reversed(trail))] if other in left)
            if event in trail:
                found = [*trail]
                return found[found.index(event) :]
            trail[event] = None
        return []

    def find_path(self, start: int, end: int) -> list[int] | None:
        """Return the events on a path from `start` to `end`, inclusive, or None if there is no path."""
        places, successors = self.places, self.successors
        last = places[end]
        if places[start] >= last:
            return [start] if start == end else None
        parents = {start: start}
        found = [start]
        for event in found:
            for target in successors[event]:
                if places[target] <= last and target not in parents:
                    parents[target] = event
                    if target == end:
                        self.steps += len(found)
                        return trace_path(parents, start, end)
                    found.append(target)
        self.steps += len(found)
        return None

    def add_edge(self, source: int, target: int) -> list[tuple[int, int]]:
        """Add an edge that closes no cycle.  Return (event, old position) for each event that was repositioned."""
        moved = self._reorder_for_edge(source, target) if self.places[source] > self.places[target] else []
        self.successors[source].append(target)
        self.predecessors[target].append(source)
        return moved

    def take_back(self, source: int, target: int) -> None:
        """Remove an edge.  This is fastest for the most recently added edge."""
        for row, event in ((self.successors[source], target), (self.predecessors[target], source)):
            if row[-1] == event:
                row.pop()
            else:
                row.remove(event)

    def _reorder_for_edge(self, source: int, target: int) -> list[tuple[int, int]]:
        """Move the descendants of `target` after the ancestors of `source`."""
        places, events = self.places, self.events
        first, last = places[target], places[source]
        later = [target]
        visited = {target}
        for event in later:
            for other in self.successors[event]:
                if places[other] < last and other not in visited:
                    visited.add(other)
                    later.append(other)
        earlier = [source]
        visited.add(source)
        for event in earlier:
            for other in self.predecessors[event]:
                if places[other] > first and other not in visited:
                    visited.add(other)
                    earlier.append(other)
        self.steps += len(visited)
        moved = sorted(earlier, key=places.__getitem__) + sorted(later, key=places.__getitem__)
        before = [(event, places[event]) for event in moved]
        for place, event in zip(sorted([place for _event, place in before]), moved, strict=True):
            places[event] = place
            events[place] = event
        return before
