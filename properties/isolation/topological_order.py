"""An order of events that is kept while things are found that must come before others, and while such findings are taken back.

Each event has a place, and every edge leads to a later one.  A new edge that leads backwards only concerns the events between its ends:
those that its target leads to move behind those that lead to its source, all within the places that they had together.  Where the target
leads to the source there is no such order, and the way from one to the other says why.  An edge that is taken back needs no moves.

Source: Pearce & Kelly 2006, "A Dynamic Topological Sort Algorithm for Directed Acyclic Graphs".  Cost of an edge: the events between its
ends that it concerns, and their edges.
"""

from __future__ import annotations

from collections.abc import Sequence as Row
from heapq import heapify, heappop, heappush

__all__ = ["Sequence"]


class Sequence:
    """Events 0 to n - 1 in an order that respects `successors`, and the `hints`, earliest first, as far as these leave it open.

    If there is none, `circle` has events that lead to one another, and nothing else may be asked.  `steps` counts the events that were
    looked at.
    """

    def __init__(self, successors: list[list[int]], hints: Row[int]) -> None:
        self.successors = successors
        self.predecessors: list[list[int]] = [[] for _ in successors]
        for source, targets in enumerate(successors):
            for target in targets:
                self.predecessors[target].append(source)
        self.events = self._sorted(hints)
        self.circle = self._circle()
        self.places = [0] * len(successors)
        for place, event in enumerate(self.events):
            self.places[event] = place
        self.steps = 0

    def _sorted(self, hints: Row[int]) -> list[int]:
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

    def _circle(self) -> list[int]:
        """What is not in the order follows something that is not either."""
        left = {*range(len(self.successors))}.difference(self.events) if len(self.events) < len(self.successors) else ()
        trail = dict.fromkeys([min(left)]) if left else {}
        while trail:
            event = next(other for other in self.predecessors[next(reversed(trail))] if other in left)
            if event in trail:
                found = [*trail]
                return found[found.index(event) :]
            trail[event] = None
        return []

    def way(self, start: int, end: int) -> list[int] | None:
        """The events on a way from one to another, both included; None if there is none."""
        places, successors = self.places, self.successors
        last = places[end]
        if places[start] >= last:
            return [start] if start == end else None
        came = {start: start}
        found = [start]
        for event in found:
            for target in successors[event]:
                if places[target] <= last and target not in came:
                    came[target] = event
                    if target == end:
                        self.steps += len(found)
                        return _traced(came, end)
                    found.append(target)
        self.steps += len(found)
        return None

    def put(self, source: int, target: int) -> list[tuple[int, int]]:
        """An edge, whose target does not lead to its source; returns the events that moved, and where each was before."""
        moved = self._move(source, target) if self.places[source] > self.places[target] else []
        self.successors[source].append(target)
        self.predecessors[target].append(source)
        return moved

    def take_back(self, source: int, target: int) -> None:
        """Undo an edge, which most often is the latest of its ends."""
        for row, event in ((self.successors[source], target), (self.predecessors[target], source)):
            if row[-1] == event:
                row.pop()
            else:
                row.remove(event)

    def _move(self, source: int, target: int) -> list[tuple[int, int]]:
        """Let what `target` leads to stand behind what leads to `source`."""
        places, events = self.places, self.events
        first, last = places[target], places[source]
        later = [target]
        met = {target}
        for event in later:
            for other in self.successors[event]:
                if places[other] < last and other not in met:
                    met.add(other)
                    later.append(other)
        earlier = [source]
        met.add(source)
        for event in earlier:
            for other in self.predecessors[event]:
                if places[other] > first and other not in met:
                    met.add(other)
                    earlier.append(other)
        self.steps += len(met)
        moved = sorted(earlier, key=places.__getitem__) + sorted(later, key=places.__getitem__)
        before = [(event, places[event]) for event in moved]
        for place, event in zip(sorted([place for _event, place in before]), moved, strict=True):
            places[event] = place
            events[place] = event
        return before


def _traced(came: dict[int, int], end: int) -> list[int]:
    found = [end]
    while came[end] != end:
        end = came[end]
        found.append(end)
    return found[::-1]
