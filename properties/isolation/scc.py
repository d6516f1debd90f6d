"""Strongly connected components of an adjacency list, by an iterative form of Tarjan's algorithm (1972).

Components are returned in reverse topological order, so callers that propagate values along paths need no other sort.  Cost: linear.
"""

from collections.abc import Sequence

__all__ = ["strong_components"]


def strong_components(successors: Sequence[Sequence[int]]) -> list[list[int]]:
    """Return the strongly connected components of a graph on nodes 0 to n - 1, including single-node components."""
    count = len(successors)
    order = [0] * count  # the discovery index, from 1, or 0 if not visited
    low = [0] * count
    taken = bytearray(count)  # already in a component
    visited = 0
    stack: list[int] = []  # visited nodes that have no component yet
    components: list[list[int]] = []
    for root in range(count):
        if order[root]:
            continue
        visited += 1
        order[root] = low[root] = visited
        stack.append(root)
        path = [root]
        pending = [iter(successors[root])]
        while path:
            node = path[-1]
            for other in pending[-1]:
                if not order[other]:
                    visited += 1
                    order[other] = low[other] = visited
                    stack.append(other)
                    path.append(other)
                    pending.append(iter(successors[other]))
                    break
                if not taken[other] and order[other] < low[node]:
                    low[node] = order[other]
            else:
                path.pop()
                pending.pop()
                if path and low[node] < low[path[-1]]:
                    low[path[-1]] = low[node]
                if low[node] == order[node]:
                    components.append(_pop_component(stack, node, taken))
    return components


def _pop_component(stack: list[int], root: int, taken: bytearray) -> list[int]:
    """Pop and return the component of `root`."""
    component = []
    while True:
        node = stack.pop()
        taken[node] = 1
        component.append(node)
        if node == root:
            return component
