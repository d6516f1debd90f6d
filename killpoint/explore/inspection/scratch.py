"""Find the disk operations of process hosts at which a fault would be wasted.

Many applications keep their data in a server, and use their disk only to prepare themselves.  A fault that waits for such an operation is
never injected, or tests nothing.
"""

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from ...sim.recording.trace import TraceEvent

__all__ = ["drop_scratch_work"]

_TEMPORARY = ("/tmp", "/var/tmp")  # noqa: S108


def drop_scratch_work(trace: Sequence[TraceEvent], *, has_calls: bool) -> list[TraceEvent]:
    """Return the trace without the operations on short-lived temporary files.

    With `has_calls`, also drop the operations of a host's first start, which single faults cover.  A recovery keeps its operations.
    """
    dropped = set(_find_temporary(trace))
    if has_calls:
        dropped.update(event.index for event in _find_first_start(trace) if _is_real_change(event))
    return [event for event in trace if event.index not in dropped]


def _is_real_change(event: TraceEvent) -> bool:
    return event.kind == "disk" and "step" in event.detail


def _find_temporary(trace: Sequence[TraceEvent]) -> Iterator[int]:
    """Yield the indices of the operations on each temporary file that a process removes before it changes another file."""
    latest: dict[tuple[object, ...], list[TraceEvent]] = {}
    for event in filter(_is_real_change, trace):
        process, path = (event.host, event.detail["process"]), str(event.detail["path"])
        earlier = latest.get(process)
        if earlier and earlier[0].detail["path"] == path:
            earlier.append(event)
            if event.detail["operation"] == "remove":
                yield from (each.index for each in latest.pop(process))
        elif event.detail["operation"] == "create" and any(map(PurePosixPath(path).is_relative_to, _TEMPORARY)):
            latest[process] = [event]
        else:
            latest.pop(process, None)


def _find_first_start(trace: Sequence[TraceEvent]) -> Iterator[TraceEvent]:
    """Yield each host's disk operations before its first message or its first restart."""
    starting: dict[str | None, list[TraceEvent]] = {}
    for event in trace:
        if event.kind == "start":
            starting[event.host] = []
        elif event.kind in ("deliver", "restart"):
            yield from starting.pop(event.host, ())
        elif event.host in starting and event.kind == "disk":
            starting[event.host].append(event)
