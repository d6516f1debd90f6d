"""Output of results as escaped text, as tables or as JSON."""

import json
from argparse import Namespace
from collections.abc import Mapping, Sequence

from ....properties.history import Value

__all__ = ["count", "escape", "rows_of", "show", "table"]


def escape(text: str) -> str:
    """Return `text` as one printable line: control characters, line ends and lone surrogates become backslash escapes."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else character.encode("unicode_escape").decode() for character in text)


def count(number: int, noun: str) -> str:
    """Return "1 document" or "2 documents"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def show(options: Namespace, document: Mapping[str, object], text: str | Sequence[str]) -> None:
    """Print `document` as JSON if --json was given.  Otherwise print `text`, and escape each of its lines.

    If the text includes untrusted input, such as a name, pass a list of lines.  A newline in that input is then escaped too.
    """
    if options.json:
        # Print bytes (keys, digests and signatures) in hexadecimal.
        print(json.dumps(document, indent=2, default=lambda value: value.hex()))  # noqa: T201  # a result
    else:
        print("\n".join(map(escape, text.split("\n") if isinstance(text, str) else text)))  # noqa: T201


def table(heads: Sequence[str], rows: Sequence[Sequence[object]]) -> str:
    """Return the rows under their heads, one line each, with every cell escaped."""
    lines = [heads, *([escape(str(cell)) for cell in row] for row in rows)]
    widths = [max(len(line[column]) for line in lines) for column in range(len(heads))]
    return "\n".join("  ".join(f"{cell:{width}}" for cell, width in zip(line, widths, strict=True)).rstrip() for line in lines)


def rows_of(answer: Value, fields: Sequence[str]) -> list[dict[str, Value]]:
    """Convert the rows of a node's reply to dictionaries with the keys `fields`."""
    rows = answer if isinstance(answer, tuple) else ()
    return [dict(zip(fields, row, strict=False)) for row in rows if isinstance(row, tuple)]
