"""Find the lines on which operations begin, so that a verdict can point into the file.

Parsing a long file again would take as long as checking it.  Instead, the n-th occurrence of the `invoke` marker is taken as the start of
operation n, which costs about 0.1 s per 100 MB.  No lines are reported if the number of markers differs from the number of operations.  A
short file without markers is parsed again.
"""

import re
from collections.abc import Iterable
from pathlib import Path

from .errors import ReadError
from .files import line_of
from .streams import open_stream

__all__ = ["lines_of"]

BLOCK = 1 << 20

WORDS = re.compile(rb':invoke\b|"type"\s*:\s*"invoke"')
"""The markers of an invocation in the supported formats."""

SHORT = 1 << 20
"""The size in bytes up to which a file without markers is parsed again."""


def lines_of(path: str | Path, numbers: Iterable[int], count: int) -> dict[int, int]:
    """Find the lines on which operations begin.  Cost: one pass over the file, usually without parsing.

    Args:
        path: The history file.
        numbers: The zero-based positions of the operations.
        count: The total number of operations in the history.

    Returns:
        The one-based line for each position, or an empty dictionary if the lines cannot be determined reliably.
    """
    every = wanted = sorted({*numbers})
    found: dict[int, int] = {}
    operations, lines, size, word = 0, 1, 0, b""
    try:
        with open_stream(path) as file:
            while block := file.read(BLOCK):
                block += file.readline(BLOCK)
                if not word:
                    match = WORDS.search(block)
                    word = match[0] if match else b""
                here = block.count(word) if word else 0
                while wanted and wanted[0] < operations + here:
                    number, *wanted = wanted
                    found[number] = lines + _count_newlines_before(block, word, number - operations)
                operations += here
                lines += block.count(b"\n")
                size += len(block)
    except ReadError:
        return {}
    # Line numbers are useless if operations share lines, hence `count <= lines`.
    if not word and count <= lines and size <= SHORT:
        anew = ((number, line_of(path, number)) for number in every)
        return {number: line for number, line in anew if line is not None}
    return found if operations == count <= lines else {}


def _count_newlines_before(block: bytes, word: bytes, number: int) -> int:
    """Count the newlines before occurrence `number` of `word`, counting from zero."""
    place = -1
    for _ in range(number + 1):
        place = block.index(word, place + 1)
    return block.count(b"\n", 0, place)
