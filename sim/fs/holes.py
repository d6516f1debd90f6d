"""The blocks of a file that take no space on the disk, as ranges.

A file's *edges* are sorted block numbers.  A hole begins at each even place and ends before the next edge.
"""

from bisect import bisect_left, bisect_right

__all__ = ["is_hole", "list_holes", "mark_blocks"]


def mark_blocks(edges: list[int], start: int, end: int, *, hole: bool) -> None:
    """Make the blocks from `start` up to `end` a hole, or give them space."""
    if start >= end:
        return
    before, after = bisect_left(edges, start), bisect_right(edges, end)
    edges[before:after] = [edge for edge, place in ((start, before), (end, after)) if place % 2 != hole]


def is_hole(edges: list[int], block: int) -> bool:
    """Return True if a block takes no space."""
    return bisect_right(edges, block) % 2 == 1


def list_holes(edges: list[int]) -> list[range]:
    """Return the blocks of each hole, in order."""
    return list(map(range, edges[::2], edges[1::2], strict=False))
