"""Collect the real files that the hosts of some runs read, so that a result of those runs can be kept until one of them changes."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

__all__ = ["ReadLog", "active_read_log", "logging_reads"]


@dataclass
class ReadLog:
    """The reads of some runs.  Collecting them does not change a run.

    Attributes:
        paths: Each real path that an in-process app has looked for, and whether it has listed it.
        notes: The notes of the apps that are process hosts, by program.
        is_repeatable: False if a host was interrupted or given up, which may depend on real time.
    """

    paths: dict[tuple[str, bool], None] = field(default_factory=dict)
    notes: dict[object, dict[tuple[str, str], None]] = field(default_factory=dict)
    is_repeatable: bool = True


_active: list[ReadLog] = []


def active_read_log() -> ReadLog | None:
    """Return the log to which the current run reports, if any."""
    return _active[-1] if _active else None


@contextmanager
def logging_reads(log: ReadLog) -> Iterator[None]:
    """Let the hosts that start inside the block report to `log`."""
    _active.append(log)
    try:
        yield
    finally:
        _active.pop()
