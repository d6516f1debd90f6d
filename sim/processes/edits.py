"""Run hosts of every kind on edited source code, and record the marks that this code passes.

`killpoint safeguards` uses this in its worker processes.  A mark travels as a condition of `host.sometimes`, so it reaches the record of
its run without changing the digest.
"""

import json
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from ...properties._support.atomic_write import write_atomically
from ..interpose import current
from ..record import Record
from .guest import killpoint_edits
from .guest.killpoint_edits import HELPERS

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["HELPERS", "Mark", "apply_edits", "record_mark", "take_marks"]

_PREFIX = "\0"
"""The start of the conditions that are marks."""


class Mark(NamedTuple):
    """A place in the code that one incarnation of a host has passed."""

    number: int
    host: str
    incarnation: int
    is_client: bool


def apply_edits(files: Iterable[tuple[str, str, str]], path: Path) -> None:
    """Edit source files for the rest of this process and for its process hosts.  Call this before any of them is imported.

    Args:
        files: The name, the text and the edited text of each file.
        path: An absolute path, at which process hosts will read the edits.
    """
    write_atomically(path, [json.dumps({"format": killpoint_edits.FORMAT, "files": list(files)}).encode()])
    os.environ[killpoint_edits.VARIABLE] = str(path)
    sys.path.append(str(path.parent))  # process hosts can see the folders of modules
    killpoint_edits.install(str(path), _mark_here)


def _mark_here(number: int) -> None:
    machine = current.machine()
    if machine is not None:
        record_mark(machine, number)


def record_mark(machine: Machine, number: int) -> None:
    """Note that a host's code has passed a mark."""
    is_client = machine.role == "client"
    if machine.handle is not None:
        machine.handle.sometimes(f"{_PREFIX}{number} {machine.incarnation} {is_client:d} {machine.name}")


def take_marks(record: Record) -> tuple[list[Mark], Record]:
    """Return the marks of a run, and its record without them."""
    marks, conditions = [], {}
    for name, has_held in record.statistics.conditions.items():
        if name.startswith(_PREFIX):
            number, incarnation, is_client, host = name.removeprefix(_PREFIX).split(" ", 3)
            marks.append(Mark(int(number), host, int(incarnation), is_client == "1"))
        else:
            conditions[name] = has_held
    return marks, replace(record, statistics=replace(record.statistics, conditions=conditions))
