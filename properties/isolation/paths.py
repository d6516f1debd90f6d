"""Breadth-first search for shortest paths.  Ties go to the earlier successor, so explanations are reproducible."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

__all__ = ["find_parents", "trace_path"]

_Node = TypeVar("_Node")


def find_parents(successors: Callable[[_Node], Iterable[_Node]], start: _Node, end: _Node) -> dict[_Node, _Node]:
    """Search from `start` until an edge reaches `end`.  Return the parent of each node that an edge has reached."""
    parents: dict[_Node, _Node] = {}
    found = [start]
    for node in found:
        for other in successors(node):
            if other not in parents:
                parents[other] = node
                found.append(other)
        if end in parents:
            break
    return parents


def trace_path(parents: Mapping[_Node, _Node], start: _Node, end: _Node) -> list[_Node]:
    """Return the nodes from `start` to `end`, inclusive.  If the two are equal, return the cycle."""
    nodes = [end, parents[end]]
    while nodes[-1] != start:
        nodes.append(parents[nodes[-1]])
    return nodes[::-1]
