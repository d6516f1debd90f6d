"""Format the commands of a report: for a shell, or as Python in a notebook and at an interactive prompt.

A shell command would start another process there, which lacks the classes that cells have defined.
"""

import shlex
import sys
from pathlib import Path

lazy from .cells import is_interactive

__all__ = ["format_ask", "format_look", "format_replay", "format_shrink", "name_full_log", "name_shrink", "name_verbose"]


def format_replay(path: Path) -> str:
    """Return the command that replays a file."""
    return _format_load(path) if is_interactive() else f"killpoint replay {shlex.quote(str(path))}"


def format_look(path: Path, options: str = "--html run.html") -> str:
    """Return the command that shows the events of a file.  In Python, one diagram takes the place of all `options`."""
    return f"{_format_load(path)}.timeline()" if is_interactive() else f"{format_replay(path)} {options}"


def format_shrink(path: Path) -> str:
    """Return the command that shrinks a file further."""
    return f"{_format_load(path)}.shrink()" if is_interactive() else f"killpoint shrink {shlex.quote(str(path))}"


def format_ask(path: Path, question: str) -> str:
    """Return the command that asks a question about a file."""
    if is_interactive():
        return f"{_format_load(path)}.ask({question!r})"
    file = f"./{path}" if str(path).startswith("-") else str(path)
    return f"killpoint ask {shlex.quote(file)} {question}"


def _format_load(path: Path) -> str:
    """Return a statement that works by itself in the next cell."""
    call = f"killpoint.load({str(path)!r})"
    is_imported = getattr(sys.modules["__main__"], "killpoint", None) is sys.modules["killpoint"]
    return call if is_imported else f"import killpoint; {call}"


def name_shrink() -> str:
    """Return the name of the command that shrinks, for a sentence."""
    return "`Run.shrink`" if is_interactive() else "`killpoint shrink`"


def name_full_log() -> str:
    """Return the name of the command that shows all output of the hosts."""
    return "`Run.record.logs`" if is_interactive() else "`killpoint replay --all`"


def name_verbose() -> str:
    """Return the option that prints a report in full."""
    return "KILLPOINT_VERBOSE=1" if is_interactive() else "-v"
