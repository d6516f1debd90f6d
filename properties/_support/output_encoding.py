"""Keep a command from failing on text that its locale cannot show."""

import io
import sys

__all__ = ["escape_unencodable"]


def escape_unencodable() -> None:
    """Make standard output and standard error write an escape for each character that their encoding lacks."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(errors="backslashreplace")
