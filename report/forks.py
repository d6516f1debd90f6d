"""Explain that a failing run had a twin or an old disk, because readers would otherwise take it for a bug in crash recovery."""

from __future__ import annotations

from ..properties._support.phrases import join_with_and
from ..properties.history import Incident
from ..sim.record import Record
from .formatting import clean

__all__ = ["fork_lines"]


def fork_lines(record: Record) -> list[str]:
    """Return a note that names the twins and the rolled-back disks of a failing run, if it has any."""
    if record.failure is None:
        return []
    given: dict[str, None] = {}
    for event in record.history:
        if isinstance(event, Incident) and event.kind == "twin":
            given[f"a duplicate of {clean(str(event.host), 40)} ({clean(str(event.detail['twin']), 50)})"] = None
        elif isinstance(event, Incident) and event.kind == "rollback":
            given[f"an old disk on {clean(str(event.host), 40)}"] = None
    if not given:
        return []
    return [f"The system was given {join_with_and(list(given))}, which crash tolerance does not cover."]
