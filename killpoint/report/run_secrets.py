"""Find the secrets of a run before it is reported.  A report may show a token alone, and leave out the header that names it."""

import os
from itertools import islice

from ..properties._secrets.masking import note_settings, note_text
from ..properties.history import safe_repr
from ..sim.record import Record
from ..sim.recording.trace import TracedSegment
from .value_secrets import list_parts, note_value_secrets

__all__ = ["note_run_secrets"]

_EVENTS, _LENGTH = 1000, 4096
"""The events and log lines that are searched at each end of a run, and the characters of each value.  Both bound the cost."""
_KEY_LINES = 200
_PARTS = 50


def note_run_secrets(record: Record) -> None:
    """Remember the secrets in the environment, and in a run's messages, calls, observations and logs."""
    note_settings(os.environ)
    for action in record.schedule.actions[:_EVENTS]:  # a run may have no trace
        note_value_secrets(action)
    events = [event for event in record.trace or () if event.kind in ("send", "invoke", "complete", "observe")]
    for event in [*events[:_EVENTS], *events[_EVENTS:][-_EVENTS:]]:
        segment = event.detail.get("segment")
        if isinstance(segment, TracedSegment):
            note_text(segment.data[:_LENGTH].decode(errors="replace"))
            continue
        for name, value in event.detail.items():
            note_value_secrets(value, name)
            note_text(safe_repr(value)[:_LENGTH])
            for part in islice(list_parts(value), _PARTS):
                if type(part.value) is str and "=" in part.value:  # in a `repr`, the quote before `token=...` hides that name
                    note_text(part.value[:_LENGTH])
    for line in [*record.logs[:_EVENTS], *record.logs[_EVENTS:][-_EVENTS:]]:
        note_text(line.text[:_LENGTH])
    _note_printed_keys(record)


def _note_printed_keys(record: Record) -> None:
    """Remember each private key that a host has printed.  Only its first line shows what the others are."""
    logs = record.logs
    for place, first in enumerate(logs):
        if "PRIVATE KEY" in first.text and "-----BEGIN" in first.text:
            lines = [line.text[:_LENGTH] for line in logs[place : place + _KEY_LINES] if line.host == first.host]
            note_text("\n".join(lines))
