"""Quote source lines as masked HTML."""

import linecache
from collections.abc import Sequence
from textwrap import dedent

from ...properties._secrets.masking import mask
from ..formatting import clean
from ..page import escape_html
from .story import SourceLine

__all__ = ["escape_text", "quote_stack"]

_CONTEXT = 2
"""The lines of source on each side of the innermost frame's line.  Callers get none, so that an unfolded row fits above the diagram."""
_KEY_LINES = 60
"""Enough lines for a private key of 4,096 bits."""
_LONGEST = 2000
"""The most characters of one text."""


def quote_stack(stack: Sequence[SourceLine], *, is_chain: bool = True) -> str:
    """Return the innermost line in its context, and then the other lines.  `is_chain` says that each has called the previous one."""
    parts = [f"<small>{escape_text(str(line))}</small>{_quote_source(line, _CONTEXT)}" for line in stack[:1]]
    label = "called from " if is_chain else ""
    parts += [f"<small>{label}{escape_text(str(line))}</small>{_quote_source(line, 0)}" for line in stack[1:]]
    return "".join(parts)


def _quote_source(frame: SourceLine, context: int) -> str:
    """Return the frame's line with `context` lines on each side, or "" if the source is not available."""
    source = linecache.getlines(frame.file)
    if not 1 <= frame.line <= len(source):
        return ""
    nearby = "".join(source[max(frame.line - _KEY_LINES, 0) : frame.line + _KEY_LINES])
    if mask(nearby).count("\n") != nearby.count("\n"):
        context = 0  # one line of a secret that has several would not be recognized
    first = max(frame.line - context, 1)
    excerpt = dedent("".join(source[first - 1 : frame.line + context]).expandtabs(4))
    lines = []
    for number, text in enumerate(excerpt.rstrip().split("\n"), first):
        line = f"{number:>4}  {escape_text(text)}"
        lines.append(f"<mark>{line}</mark>" if number == frame.line else line)
    return '<pre class="source">' + "\n".join(lines) + "</pre>"


def escape_text(text: str) -> str:
    """Return a text as masked HTML."""
    return escape_html(clean(text, _LONGEST))
