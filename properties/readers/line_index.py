"""On which lines of a file operations begin: for people who are told of a few operations, and look for them.

Reading a long history anew would take as long as judging it.  But where each record has lines of its own, and only invocations say
`invoke`, the n-th line that does is where the n-th operation begins; counting a word takes a tenth of a second for a hundred
megabytes.  If there are not as many such lines as operations, nothing is said.  Where no record says `invoke`, and the file is short, it
is read anew.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import Path

from .errors import ReadError
from .files import line_of
from .streams import open_stream

__all__ = ["lines_of"]

BLOCK = 1 << 20

WORDS = re.compile(rb':invoke\b|"type"\s*:\s*"invoke"')
"""How a record of any of our formats says that an operation begins."""

SHORT = 1 << 20
"""Bytes."""


def lines_of(path: str | Path, numbers: Iterable[int], count: int) -> dict[int, int]:
    """The lines, from 1, at which these of the `count` operations of a history begin, by their numbers from 0; empty if that is not sure.

    Cost: one pass over the file, without taking records apart.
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
                    found[number] = lines + _line_within(block, word, number - operations)
                operations += here
                lines += block.count(b"\n")
                size += len(block)
    except ReadError:
        return {}
    # Operations that share a line are not found by its number.
    if not word and count <= lines and size <= SHORT:
        anew = ((number, line_of(path, number)) for number in every)
        return {number: line for number, line in anew if line is not None}
    return found if operations == count <= lines else {}


def _line_within(block: bytes, word: bytes, number: int) -> int:
    """How many lines end before the `number`-th of these words."""
    place = -1
    for _ in range(number + 1):
        place = block.index(word, place + 1)
    return block.count(b"\n", 0, place)
