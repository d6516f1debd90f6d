"""Name the locks that are never released: in servers, and as files.  The evidence of a hang names the locks within a process."""

from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from ....properties.invariants.safety import DEATHS
from ....report.formatting import list_paths, seconds
from ....report.wire import LOCK_NAME, Entry, HeldLock, find_held_locks, list_entries
from ....sim.recording.trace import TraceEvent

__all__ = ["describe_stale_locks", "find_lock_files", "find_stale_locks"]

_MOST = 2
"""The most locks that a story names."""


def describe_stale_locks(trace: Sequence[TraceEvent]) -> list[str]:
    """Return a sentence for each lock that is never released."""
    facts = []
    for lock in find_stale_locks(list_entries(trace), trace):
        taken = lock.taken
        ending = "died before releasing it" if _find_death(trace, taken.host, taken.position) else "never released it"
        timeout = "  Its timeout had not passed." if lock.expires else ""
        facts.append(f"{taken.host} took {lock.name} on {taken.row.server} at {seconds(taken.row.time)}, and {ending}.{timeout}")
    for event in find_lock_files(trace):
        path = event.detail["path"]
        facts.append(f"{event.host} created the lock file {path} at {seconds(event.time)}, and died before removing it.")
    return facts[:_MOST]


def find_stale_locks(entries: Sequence[Entry], trace: Sequence[TraceEvent]) -> list[HeldLock]:
    """Return the locks in servers that keep a client out until the end, except for the leases of live hosts."""
    locks = find_held_locks(entries, trace[-1].time)
    locks = [lock for lock in locks if not _is_dropped(lock, trace)]
    return [lock for lock in locks if not lock.expires or _find_death(trace, lock.taken.host, lock.taken.position)][:_MOST]


def _is_dropped(lock: HeldLock, trace: Sequence[TraceEvent]) -> bool:
    """Return True for the lock of a connection whose server has died since."""
    assert lock.taken.exchange is not None
    belongs_to_connection = lock.is_session or lock.taken.exchange.in_transaction
    return belongs_to_connection and _find_death(trace, lock.taken.row.server, lock.taken.position) is not None


def _find_death(trace: Sequence[TraceEvent], host: str | None, after: float) -> TraceEvent | None:
    return next((event for event in trace if event.kind in DEATHS and event.host == host and event.index > after), None)


def find_lock_files(trace: Sequence[TraceEvent]) -> Iterator[TraceEvent]:
    """Yield the creation of each lock file that has outlived its process.

    A file for `flock` is meant to stay.  So the program must have removed the file before, or a later error must name it.
    """
    created: dict[tuple[str | None, str], TraceEvent] = {}
    removed = set()
    for event in trace:
        if event.kind != "disk" or "failed" in event.detail:
            continue
        path = list_paths(event)[0]
        if event.detail["operation"] in ("create", "mkdir") and LOCK_NAME.search(PurePosixPath(path).name):
            created[event.host, path] = event
        elif event.detail["operation"] in ("remove", "rmdir", "rename") and (event.host, path) in created:
            del created[event.host, path]
            removed.add((event.host, path))
    for (host, path), event in created.items():
        death = _find_death(trace, host, event.index)
        if death is None:
            continue
        later = [each for each in trace if each.index > death.index]
        is_named = any(PurePosixPath(path).name in str(each.detail) for each in later if each.kind in ("crash", "complete"))
        has_restarted = any(each.kind == "restart" and each.host == host for each in later)
        may_be_lost = death.kind == "power-loss"
        if is_named or ((host, path) in removed and has_restarted and not may_be_lost):
            yield event
