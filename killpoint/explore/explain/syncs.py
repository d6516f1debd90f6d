"""Find the missing syncs that explain a failure.

A candidate is a sync after a lost operation and before something that may depend on it: a rename of the file, an output, or a later
operation that survived.  The run must pass when the power loss keeps what the candidates would have synced.  Candidates are then removed
while it still passes, and each remaining one must show that its dependency is real.

A kill may have struck between a write and the program's own sync.  The restarted program then reads the write from the cache, and relies on
it.  No sync after the write can prevent that, so the suggestion is a sync during recovery.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal

from ...report.failures.crash_report import Suggestion, place_text
from ...report.formatting import seconds
from ...sim.disk import Directory, JournalEntry, Node, Pending, Unit
from .observer import WRITES, Edit, ObservedCrash, ObservedDiskOperation, Output
from .trials import CrashTrials

__all__ = ["missing_syncs"]


@dataclass(eq=False)
class _Sync:
    """A possibly missing sync of `node` after `operation`.  `places` are the indexes of the unsynced changes that it would save."""

    crash: ObservedCrash
    node: Node
    operation: ObservedDiskOperation
    places: set[int]
    rename: ObservedDiskOperation | None
    output: Output | None
    survivor: ObservedDiskOperation | None


def missing_syncs(crashes: Sequence[ObservedCrash], trials: CrashTrials) -> Iterator[tuple[Suggestion, Node | None]]:
    """Yield each confirmed suggestion, with the file or directory whose change was lost."""
    syncs = [sync for crash in crashes for sync in _find_candidates(crash)]
    if not syncs or not trials.passes(_make_edits(syncs)):
        return
    size = len(syncs)
    while size > 1:
        size = (size + 1) // 2
        for end in range(len(syncs), 0, -size):  # from the last, because a later sync also saves what an earlier one would
            rest = syncs[: max(end - size, 0)] + syncs[end:]
            if rest and trials.passes(_make_edits(rest)):
                syncs = rest
    for sync in syncs:
        kill = _find_kill_before_sync(sync, crashes)
        edits = _make_edits(syncs)
        if (suggestion := _confirm(sync, edits, trials) if kill is None else _confirm_in_recovery(sync, kill, edits, trials)) is not None:
            yield suggestion, sync.operation.node


def _make_edits(syncs: Iterable[_Sync]) -> dict[int, Edit]:
    edits: dict[int, Edit] = {}
    for sync in syncs:
        edits[sync.crash.number] = Edit(edits.get(sync.crash.number, Edit()).keep | sync.places)
    return edits


def _find_candidates(crash: ObservedCrash) -> list[_Sync]:
    """Return the syncs that may be missing, oldest first.  Repeated executions of the same source lines count once."""
    if crash.pending is None:
        return []
    units = crash.pending.units
    owners = [_find_owners(unit) for unit in units]
    lost = set()
    changes = {}
    for place, unit in enumerate(units):
        if place not in crash.kept:
            lost.add(unit.source.boundary)
            if owners[place]:
                changes[unit.source.boundary, owners[place][0]] = unit
    gone = lost - {units[place].source.boundary for place in crash.kept}
    survivors = [each for each in crash.operations if each.boundary not in gone and "sync" not in each.name]
    operations = {operation.boundary: operation for operation in crash.operations}
    found: dict[object, _Sync] = {}
    for (boundary, node), unit in reversed(changes.items()):
        operation = operations.get(boundary)
        if operation is None or not _lacks_sync(crash, operation, unit, node):
            continue
        sync = _find_dependents(crash, node, operation, survivors)
        key = node, operation.call.source, operation.name, sync.rename is None, sync.output is None
        if key in found or not any((sync.rename, sync.output, sync.survivor)):
            continue
        places = {place for place, each in enumerate(units) if node in owners[place] and each.source.boundary <= boundary}
        sync.places = _with_needs(crash.pending, places)
        found[key] = sync
    return sorted(found.values(), key=lambda sync: sync.operation.boundary)


def _lacks_sync(crash: ObservedCrash, operation: ObservedDiskOperation, unit: Unit, node: Node) -> bool:
    """Return True if `operation` made the lost change `unit`, and the program did not sync `node` after it."""
    if operation.node is not unit.node:
        return False
    if operation.name not in WRITES and not isinstance(unit.source, JournalEntry):
        return False
    # If the program did sync, the disk failed or lied.
    return not any(_is_sync_of(each, node) for each in crash.operations if each.boundary > operation.boundary)


def _find_dependents(crash: ObservedCrash, node: Node, lost: ObservedDiskOperation, survivors: Sequence[ObservedDiskOperation]) -> _Sync:
    """Return a sync of `node` after `lost`, with the first rename, output and surviving operation that may depend on it."""
    later = [each for each in survivors if each.boundary > lost.boundary]
    renames = (each for each in later if each.name in ("rename", "link") and each.node is node)
    outputs = [each for each in crash.outputs if each.position > lost.index]
    output = min(outputs, key=lambda each: not each.external, default=None)  # prefer an external one
    others = (each for each in later if each.node is not lost.node or isinstance(node, Directory))
    return _Sync(crash, node, lost, set(), next(renames, None), output, next(others, None))


def _find_owners(unit: Unit) -> list[Node]:
    """Return the nodes whose sync makes a unit durable.  The target directory of a rename comes first."""
    if not isinstance(unit.source, JournalEntry):
        return [unit.node]
    return [] if unit.source.operation == "close" else [owner for owner, _ in unit.source.slots][::-1]


def _is_sync_of(operation: ObservedDiskOperation, node: Node) -> bool:
    if isinstance(node, Directory) and operation.name == "fsync_directory":
        return operation.call.path == node.path()
    return operation.name == "sync" or (operation.name == "fsync" and operation.node is node)


def _with_needs(pending: Pending, places: set[int]) -> set[int]:
    for place in reversed(pending.journal):
        if place in places:
            places.update(pending.needs[place])
    return places


def _find_kill_before_sync(sync: _Sync, crashes: Sequence[ObservedCrash]) -> ObservedCrash | None:
    """Return the kill that ended the writing process at its sync, or before anything could depend on the write."""
    crash, operation = sync.crash, sync.operation
    for kill in crashes:
        if (kill.kind, kill.host) != ("kill", crash.host) or not operation.incarnation == kill.incarnation < crash.incarnation:
            continue
        if kill.interrupted is not None and _is_sync_of(kill.interrupted, sync.node):
            return kill
        is_promised = any(each.external and each.position > operation.index for each in kill.outputs)
        if not is_promised and not any(each in kill.operations for each in (sync.rename, sync.survivor) if each is not None):
            return kill
    return None


def _confirm_in_recovery(sync: _Sync, kill: ObservedCrash, edits: dict[int, Edit], trials: CrashTrials) -> Suggestion | None:
    """Suggest a sync at the restart, if the run passes with everything that it would have saved."""
    crash, operation = sync.crash, sync.operation
    assert crash.pending is not None
    last = kill.operations[-1].boundary
    saved = {place for place, unit in enumerate(crash.pending.units) if sync.node in _find_owners(unit) and unit.source.boundary <= last}
    keep = edits[crash.number].keep | _with_needs(crash.pending, saved)
    if keep != edits[crash.number].keep and not trials.passes({**edits, crash.number: Edit(keep)}):
        return None
    path, source = operation.call.paths[-1], operation.call.source
    name = "creation" if operation.creates and isinstance(sync.node, Directory) else _name_operation(operation)
    problem = (
        f"the kill at {seconds(kill.time)} came after the {name} of {path}{place_text(source)}, before any fsync.  "
        f"The restarted program saw that {name}, and the power loss at {seconds(crash.time)} undid it"
    )
    target = f"the directory that holds {path}" if isinstance(sync.node, Directory) else path
    return Suggestion("fsync-in-recovery", crash.host, path, source, problem, f"during recovery, fsync {target} before relying on it")


def _confirm(sync: _Sync, edits: dict[int, Edit], trials: CrashTrials) -> Suggestion | None:
    crash, operation = sync.crash, sync.operation
    assert crash.pending is not None
    if sync.rename is not None and not isinstance(sync.node, Directory):
        path, call = sync.rename.call.paths[0], sync.rename.call
        problem = f"no fsync of {path} before the {call.call}{place_text(call.source)}"
        early = [each for each in crash.operations if each.name == "fsync" and each.node is sync.node and each.index < operation.index]
        write = f"the {_name_operation(operation)}{place_text(operation.call.source)}"
        if early:
            problem = (
                f"the fsync of {path}{place_text(early[-1].call.source)} comes before {write}, and none follows before the {call.call}"
            )
        fix = f"flush and fsync {path} between {write} and the {call.call}"
        if (late := _find_late_sync(sync)) is not None:
            fix = f"move the fsync{place_text(late.call.source)} before the {call.call}"
        return Suggestion("fsync-before-rename", crash.host, path, call.source, problem, fix)
    if sync.output is not None:
        # The output is a promise only if the run also fails when the whole update is lost.  Otherwise a partial update is the trouble.
        start = max((each.position for each in crash.outputs if each.position < operation.index), default=0)
        boundary = next(each.boundary for each in crash.operations if each.index > start)
        first = next(place for place, unit in enumerate(crash.pending.units) if unit.source.boundary >= boundary)
        if not trials.passes({**edits, crash.number: edits[crash.number]._replace(drop_from=first)}):
            return _make_suggestion(sync, f"before {sync.output.text}{place_text(sync.output.source)}")
    # A sync only orders two operations.  It cannot help if a crash between them fails too.
    if sync.survivor is not None and trials.passes_with_kill(crash, sync.survivor.boundary):
        call = sync.survivor.call
        return _make_suggestion(sync, f"before the {call.call} of {call.path}{place_text(call.source)}")
    return None


def _find_late_sync(sync: _Sync) -> ObservedDiskOperation | None:
    """Return the program's own sync, if the power loss struck just before it."""
    upcoming = sync.crash.interrupted
    return upcoming if upcoming is not None and _is_sync_of(upcoming, sync.node) else None


def _make_suggestion(sync: _Sync, before: str) -> Suggestion:
    operation, host = sync.operation, sync.crash.host
    path, source = operation.call.path, operation.call.source
    if (late := _find_late_sync(sync)) is not None:
        problem = (
            f"the fsync{place_text(late.call.source)} for the {_name_operation(operation)} of {path}{place_text(source)} comes too late"
        )
        kind: Literal["fsync-directory", "fsync-file"] = "fsync-directory" if isinstance(sync.node, Directory) else "fsync-file"
        return Suggestion(kind, host, path, source, problem, f"finish that fsync {before}")
    if isinstance(sync.node, Directory):
        folder = sync.node.path() or "."
        name = "creation" if operation.creates else _name_operation(operation)
        problem = f"no fsync of the directory after the {name} of {path}{place_text(source)}, {before}"
        fix = f"right after the {name}, fsync the directory that holds {operation.call.paths[-1] if name != 'symlink' else 'the link'}"
        return Suggestion("fsync-directory", host, folder, source, problem, fix)
    change = f"the {_name_operation(operation)}{place_text(source)}"
    problem = f"no fsync of {path} after {change}, {before}"
    if (early := _find_early_sync(sync)) is not None:
        problem = f"the fsync of {path}{place_text(early.call.source)} comes before {change}, and none follows {before}"
    return Suggestion("fsync-file", host, path, source, problem, f"right after the {_name_operation(operation)}, flush and fsync {path}")


def _find_early_sync(sync: _Sync) -> ObservedDiskOperation | None:
    """Return the program's own sync, if it came just before the change, as it does without a flush."""
    index = sync.operation.index
    previous = next((each for each in reversed(sync.crash.operations) if each.index < index), None)
    if previous is None or previous.name != "fsync" or previous.node is not sync.node:
        return None
    has_output = any(previous.index < each.position <= index for each in sync.crash.outputs)
    return None if has_output else previous


def _name_operation(operation: ObservedDiskOperation) -> str:
    return "truncation" if operation.name == "truncate" else operation.call.call
