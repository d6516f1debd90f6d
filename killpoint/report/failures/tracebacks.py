"""Reduce Python's tracebacks to the frame that the reader can act on."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec

from ...properties.history import Value
from ...properties.invariants.safety import list_frames
from ...sim.base.frames import is_installed, is_program
from ...sim.record import LogLine
from .story import SourceLine

__all__ = ["Frame", "find_own_frame", "fold_tracebacks", "read_crash_frames"]

_FRAME = re.compile(r'File "(.+)", line (\d+), in (\S+)(?:\n[ |]{4,}(?!File ")([^ |].*))?')
_START = "Traceback (most recent call last):"


class Frame(NamedTuple):
    """A frame of a traceback.  `code` is the text of its line, or ""."""

    source: SourceLine
    code: str

    def __str__(self) -> str:
        return f"{self.source}: {self.code}" if self.code else str(self.source)


def _read_frames(rows: Iterable[str]) -> list[Frame]:
    """Return the frames of a traceback that a program has printed."""
    found = _FRAME.findall("\n".join(rows))
    return [Frame(SourceLine(file, int(line), function), code) for file, line, function, code in reversed(found)]


def read_crash_frames(detail: Mapping[str, Value]) -> list[Frame]:
    """Return the frames of a crash event, innermost first."""
    return [Frame(SourceLine(file, line, function), code) for file, line, function, code in list_frames(detail)]


def find_own_frame(frames: Sequence[Frame]) -> Frame:
    """Return the innermost frame of the user's own code, or else the innermost one."""
    return next((frame for frame in frames if is_program(frame.source.file) and not is_installed(frame.source.file)), frames[0])


def fold_tracebacks(logs: Iterable[LogLine]) -> Iterator[LogLine]:
    """Yield a log line for each row that is not blank.  A traceback becomes an error: its exception, and then its own frame."""
    tracebacks: dict[str, list[str]] = {}
    for log in logs:
        for row in filter(str.strip, log.text.split("\n")):
            if row.endswith(_START):
                tracebacks[log.host] = []
            elif log.host not in tracebacks:
                yield msgspec.structs.replace(log, text=row)
            elif _strip_margin(row).startswith(" "):
                tracebacks[log.host].append(row)
            else:
                yield msgspec.structs.replace(log, level="error", text=_strip_margin(row))
                if frames := _read_frames(tracebacks.pop(log.host)):
                    yield msgspec.structs.replace(log, level="error", text=f"  at {find_own_frame(frames)}")


def _strip_margin(row: str) -> str:
    """Remove the bar that the traceback of an exception group has on its left."""
    return re.sub(r"^ +\| ", "", row)
