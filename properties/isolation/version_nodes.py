"""Versions that hold the ones before them, as nodes of their own.

Who reads a list sees everybody who appended to it so far, and not only who appended last.  Said of each reader by itself that would take
readers times elements.  So a version is a **node**: the version before it leads there, and whoever made the difference, and from there it
goes to the readers.  Only versions that somebody read need one, and the first is its writer.  A write to a register replaces what was
there, so registers have no such nodes, and their readers see the writer alone.

Cost: linear in the versions and their readers.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping, Sequence

__all__ = ["Layers"]


class Layers:
    """Nodes from number `count` on, for versions that were read, which `reads` names by key and writer.

    `rows` has for each key who wrote its versions, each on top of those before; keys whose versions replace each other have none.
    `predecessors` are those of the new nodes.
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
            row, below, latest = rows[key], 1, rows[key][:1]  # `latest` holds the node of the version before
            for place in sorted(places - {0}):
                self._nodes[key, row[place]] = count + len(self.predecessors)
                self.predecessors.append([*latest, *row[below : place + 1]])
                below, latest = place + 1, [count + len(self.predecessors) - 1]

    def node(self, key: Hashable, writer: int) -> int:
        """What stands for a version: a node of its own, or its writer's."""
        return self._nodes.get((key, writer), writer)

    def seen(self, key: Hashable, writer: int) -> Sequence[int]:
        """Everybody who is seen in a key by those who read it as `writer` left it, who comes last."""
        place = self._places.get(key, {}).get(writer)
        return (writer,) if place is None else self._rows[key][: place + 1]
