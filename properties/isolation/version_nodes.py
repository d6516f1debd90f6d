"""Graph nodes for list versions, each of which contains all earlier versions.

A reader of a list sees every earlier appender.  Direct edges would cost readers times elements, so each version that was read gets a node.
Edges lead to the node from the previous version and from the writers of the new elements, and from the node to its readers.  A key's first
version uses its writer's node.  A register write replaces the old value, so registers need no such nodes.

Cost: linear in the versions and their readers.
"""

from collections.abc import Hashable, Iterable, Mapping, Sequence

__all__ = ["VersionNodes"]


class VersionNodes:
    """Nodes, numbered from `count`, for the versions that `reads` names by (key, writer).

    `rows` gives the ordered writers of each list key.  `predecessors` holds the predecessors of each new node.
    """

    def __init__(self, rows: Mapping[Hashable, Sequence[int]], reads: Iterable[tuple[Hashable, int]], count: int) -> None:
        self.predecessors: list[list[int]] = []
        self._nodes: dict[tuple[Hashable, int], int] = {}
        self._rows = rows
        self._places = {key: {writer: place for place, writer in enumerate(row)} for key, row in rows.items()}
        read: dict[Hashable, set[int]] = {key: set() for key in rows}
        for key, writer in reads if rows else ():
            if writer in self._places.get(key, ()):
                read[key].add(self._places[key][writer])
        for key, places in read.items():
            row, below, latest = rows[key], 1, rows[key][:1]  # `latest` holds the previous version's node
            for place in sorted(places - {0}):
                self._nodes[key, row[place]] = count + len(self.predecessors)
                self.predecessors.append([*latest, *row[below : place + 1]])
                below, latest = place + 1, [count + len(self.predecessors) - 1]

    def node(self, key: Hashable, writer: int) -> int:
        """Return the node of a version, or its writer if the version has no node."""
        return self._nodes.get((key, writer), writer)

    def visible_writers(self, key: Hashable, writer: int) -> Sequence[int]:
        """Return the writers visible to a reader of this version, ending with `writer`."""
        place = self._places.get(key, {}).get(writer)
        return (writer,) if place is None else self._rows[key][: place + 1]
