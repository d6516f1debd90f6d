"""Translate the shell commands of a report into Python, for a notebook or an interactive prompt.

A command would start another process, which lacks the classes that cells have defined.
"""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Sequence

from .cells import is_interactive

__all__ = ["translate_commands"]

_COMMAND = re.compile(r"^( *|[A-Za-z ]+: +)killpoint ((?:replay|shrink|ask) .+)$", re.MULTILINE)
"""A command that has a line to itself, apart from a label."""

_MENTIONS = {
    "`killpoint shrink`": "`Run.shrink`",
    "`killpoint replay --all`": "`Run.record.logs`",
    "replay the file with pytest -v": "run the test again with KILLPOINT_VERBOSE=1",
    "-v shows ": "KILLPOINT_VERBOSE=1 shows ",
}


def translate_commands(text: str) -> str:
    """Replace each command with a statement that works by itself in the next cell.  Outside an interactive session, change nothing."""
    if not is_interactive():
        return text
    for mention, replacement in _MENTIONS.items():
        text = text.replace(mention, replacement)
    return _COMMAND.sub(_translate_command, text)


def _translate_command(match: re.Match[str]) -> str:
    try:
        command, file, *arguments = shlex.split(match[2])
    except ValueError:  # a program's output only looks like a command
        return match[0]
    call = f"killpoint.load({file!r}){_format_method(command, arguments)}"
    if getattr(sys.modules["__main__"], "killpoint", None) is not sys.modules["killpoint"]:
        call = f"import killpoint; {call}"
    return match[1] + call


def _format_method(command: str, arguments: Sequence[str]) -> str:
    """Return the call of the method of `Run` that does the work of a command."""
    if command == "shrink":
        return ".shrink()"
    if command == "replay":
        return ".timeline()" if arguments else ""  # it has the page of --html and the events of --all
    words = iter(arguments)
    parts = []
    for word in words:
        if word.startswith("--"):
            parts.append(f"{word[2:]}={next(words, '')!r}")
        else:
            parts.append(repr(word))
    return f".ask({', '.join(parts)})"
