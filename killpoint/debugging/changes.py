"""The table of `Run.changes_of`: when a variable or a file changed, and which line changed it."""

from __future__ import annotations

import sys
from difflib import get_close_matches
from typing import NamedTuple

from ..explore.explain.changes import Change, describe_change, format_snapshot
from ..explore.explain.changes.places import Place
from ..explore.explain.changes.recorder import ChangeRecorder, Output
from ..explore.explain.changes.snapshots import Node
from ..properties.history import Value
from ..report.failures.story import SourceLine
from ..report.formatting import event_text
from ..sim.record import DEATHS, Record
from ..sim.recording.trace import TraceEvent
from ..sim.scenario import Scenario
from ..tables import Table
from .sources import NOT_REPEATED

__all__ = ["change_table"]

_COLUMNS = ("index", "time", "host", "name", "change", "value", "source", "callers")
_CALLERS = 3
_LONGEST = 200
"""The most characters in the text of a container or an object."""


class _Row(NamedTuple):
    event: int
    time: float
    host: str | None
    name: str | None
    change: str
    value: Value = None
    stack: tuple[SourceLine, ...] = ()

    def to_cells(self) -> dict[str, Value]:
        source = str(self.stack[0]) if self.stack else None
        callers = " < ".join(map(str, self.stack[1 : 1 + _CALLERS]))
        return dict(zip(_COLUMNS, (*self[:-1], source, callers or None), strict=True))


class _NameRecorder(ChangeRecorder):
    """Keeps the changes of one variable during a whole run, and only the names of the others."""

    def __init__(self, name: str) -> None:
        super().__init__(limit=sys.maxsize, decisions=False)
        self.names: set[str] = set()
        self._wanted = name

    def on_change(self, change: Change, place: Place) -> None:
        last = change.name.rpartition(".")[2]
        self.names.update((last, change.variable))
        # Other statements may reach the same attribute by another path, so `self.term` means every `term`.
        if self._wanted.removeprefix("self.") in (last, change.variable):
            super().on_change(change, place)


def change_table(record: Record, scenario: type[Scenario], name: str, host: str | None) -> Table:
    """Rerun a traced record, and return the table that `Run.changes_of` describes."""
    recorder = _NameRecorder(name)
    recording = recorder.run(record.schedule, scenario)
    if recording is None or recording.record.digest != record.digest:
        raise RuntimeError(f"the changes of {name!r} cannot be listed, because {NOT_REPEATED}")
    trace = record.trace or ()
    outputs = {effect.event.index: effect for effect in recording.effects if isinstance(effect, Output)}
    rows = []
    known = set(recorder.names)
    for event in trace:
        paths = _list_paths(event)
        known.update(paths)
        matches = [path for path in paths if f"/{path}".endswith(f"/{name.removeprefix('./')}")]
        if matches:
            rows.append(_describe_write(event, matches[0], outputs.get(event.index)))
    rows += map(_describe_assignment, recording.changes)
    if not rows:
        raise LookupError(_describe_unknown(name, known))
    rows = [row for row in rows if host in (None, row.host)]
    hosts = {row.host for row in rows}
    for event in trace:
        if event.kind in DEATHS and event.host in hosts:
            rows.append(_Row(event.index, event.time, event.host, None, f"({event.kind}) {event_text(event)}".rstrip()))
    rows.sort(key=lambda row: (row.event, row.time))
    return Table((row.to_cells() for row in rows), columns=_COLUMNS)


def _list_paths(event: TraceEvent) -> list[str]:
    """Return the files that an event changes or syncs.  A rename has two."""
    if event.kind != "disk" or not event.detail["path"] or event.detail["operation"] == "read":
        return []
    return str(event.detail["path"]).split(" -> ")


def _describe_write(event: TraceEvent, path: str, output: Output | None) -> _Row:
    row = _Row(event.index, event.time, event.host, path, event_text(event))
    if output is None:
        return row
    return row._replace(value=output.data if event.detail["size"] else None, stack=output.stack)


def _describe_assignment(change: Change) -> _Row:
    value = format_snapshot(change.new, _LONGEST) if isinstance(change.new, Node) else change.new
    text = describe_change(change.name, change.old, change.new)
    return _Row(change.index, change.time, change.host, change.variable, text, value, change.stack)


def _describe_unknown(name: str, known: set[str]) -> str:
    message = f"no change of a variable or file {name!r} was recorded"
    if nearest := get_close_matches(name, known, n=5) or get_close_matches(name, known, n=5, cutoff=0):
        message += f"; the nearest names are {', '.join(map(repr, nearest))}"
    return f"{message}.  Temporary local variables and the variables of process hosts are not recorded"
