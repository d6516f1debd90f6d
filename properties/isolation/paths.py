"""Breadth-first search for shortest paths.  Ties go to the earlier successor, so explanations are reproducible."""

from collections.abc import Callable, Iterable, Mapping

__all__ = ["find_parents", "trace_path"]


def find_parents[Node](successors: Callable[[Node], Iterable[Node]], start: Node, end: Node) -> dict[Node, Node]:
    """Search from `start` until an edge reaches `end`.  Return the parent of each node that an edge has reached."""
    parents: dict[Node, Node] = {}
    found = [start]
    for node in found:
        for other in successors(node):
            if other not in parents:
                parents[other] = node
                found.append(other)
        if end in parents:
            break
    return parents


def trace_path[Node](parents: Mapping[Node, Node], start: Node, end: Node) -> list[Node]:
    """Return the nodes from `start` to `end`, inclusive.  If the two are equal, return the cycle."""
    nodes = [end, parents[end]]
    while nodes[-1] != start:
        nodes.append(parents[nodes[-1]])
    return nodes[::-1]
