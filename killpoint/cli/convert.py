"""`killpoint convert FILE OUT --to FORMAT`: convert a history to Killpoint's format or another checker's.

Data that the target format cannot represent is dropped, with a note on standard error.
"""

import sys
from argparse import Namespace
from collections.abc import Iterable
from pathlib import Path

from ..properties.readers import read_history
from ..properties.writers import export, write_as
from .arguments import VALID
from .console import refuse_unwritable, show
from .read_progress import ReadProgress
from .stdin import spool_stdin

__all__ = ["run"]

STANDARD_OUTPUT = Path("-")


def run(options: Namespace) -> int:
    """Convert one file."""
    refuse_unwritable(options.out, options.file, option="")
    with spool_stdin(options.file) as file, ReadProgress(quiet=False) as told:
        history = read_history(file, told, gaps=options.gaps, ignored=options.ignore)
    if options.out == STANDARD_OUTPUT:
        exported = export(history, options.to)
        sys.stdout.buffer.writelines(exported.parts)
        _print_notes(exported.notes)
        return VALID
    _print_notes(write_as(history, options.out, options.to))
    show([f"{options.out}: {len(history.operations)} operations as {options.to}"])
    return VALID


def _print_notes(notes: Iterable[str]) -> None:
    sys.stderr.writelines(f"note: {note}\n" for note in notes)
