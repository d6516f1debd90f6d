"""Find the missing syncs that explain a failure.

A candidate is a sync after a lost operation and before something that may depend on it: a rename of the file, an output, or a later
operation that survived.  The run must pass when the power loss keeps what the candidates would have synced.  Candidates are then removed
while it still passes, and each remaining one must show that its dependency is real.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from ...report.crash_report import Suggestion, place_text
from ...sim.fs.journal import JournalEntry
from ...sim.fs.nodes import Directory, Node
from ...sim.fs.power_loss import Pending, Unit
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
    syncs = [sync for crash in crashes for sync in _candidates(crash)]
    if not syncs or not trials.passes(_edits(syncs)):
        return
    size = len(syncs)
    while size > 1:
        size = (size + 1) // 2
        for end in range(len(syncs), 0, -size):  # from the last, because a later sync also saves what an earlier one would
            rest = syncs[: max(end - size, 0)] + syncs[end:]
            if rest and trials.passes(_edits(rest)):
                syncs = rest
    for sync in syncs:
        if (suggestion := _confirm(sync, _edits(syncs), trials)) is not None:
            yield suggestion, sync.operation.node


def _edits(syncs: Iterable[_Sync]) -> dict[int, Edit]:
    edits: dict[int, Edit] = {}
    for sync in syncs:
        edits[sync.crash.number] = Edit(edits.get(sync.crash.number, Edit()).keep | sync.places)
    return edits


def _candidates(crash: ObservedCrash) -> list[_Sync]:
    """Return the syncs that may be missing, oldest first.  Repeated executions of the same source lines count once."""
    if crash.pending is None:
        return []
    operations = {operation.boundary: operation for operation in crash.operations}
    lost = {unit.source.boundary for place, unit in enumerate(crash.pending.units) if place not in crash.kept}
    gone = lost - {crash.pending.units[place].source.boundary for place in crash.kept}
    survivors = [operation for operation in crash.operations if operation.boundary not in gone and "sync" not in operation.name]
    owners = [_owners(unit) for unit in crash.pending.units]
    changes = {(unit.source.boundary, nodes[0]): unit for place, (unit, nodes) in enumerate(zip(crash.pending.units, owners, strict=True))
               if place not in crash.kept and nodes}  # fmt: skip
    found: dict[object, _Sync] = {}
    for (boundary, node), unit in reversed(changes.items()):
        operation = operations.get(boundary)
        if (
            operation is None
            or operation.node is not unit.node
            or (operation.name not in WRITES and not isinstance(unit.source, JournalEntry))
        ):
            continue
        later = [each for each in crash.operations if each.boundary > boundary]
        if any(_syncs(each, node) for each in later):
            continue  # the program did sync, and the disk failed or lied
        kept = [each for each in survivors if each.boundary > boundary]
        rename = next((each for each in kept if each.name in ("rename", "link") and each.node is node), None)
        outputs = [each for each in crash.outputs if each.position > operation.index]
        output = next((each for each in outputs if each.external), outputs[0] if outputs else None)
        survivor = next((each for each in kept if each.node is not operation.node or isinstance(node, Directory)), None)
        key = node, operation.call.source, operation.name, rename is None, output is None
        if (rename or output or survivor) and key not in found:
            places = {place for place, each in enumerate(crash.pending.units) if node in owners[place] and each.source.boundary <= boundary}
            found[key] = _Sync(crash, node, operation, _with_needs(crash.pending, places), rename, output, survivor)
    return sorted(found.values(), key=lambda sync: sync.operation.boundary)


def _owners(unit: Unit) -> list[Node]:
    """Return the nodes whose sync makes a unit durable.  The target directory of a rename comes first."""
    if not isinstance(unit.source, JournalEntry):
        return [unit.node]
    return [] if unit.source.operation == "close" else [owner for owner, _ in unit.source.slots][::-1]


def _syncs(operation: ObservedDiskOperation, node: Node) -> bool:
    if isinstance(node, Directory) and operation.name == "fsync_directory":
        return operation.call.path == node.path()
    return operation.name == "sync" or (operation.name == "fsync" and operation.node is node)


def _with_needs(pending: Pending, places: set[int]) -> set[int]:
    for place in reversed(pending.journal):
        if place in places:
            places.update(pending.needs[place])
    return places


def _confirm(sync: _Sync, edits: dict[int, Edit], trials: CrashTrials) -> Suggestion | None:
    crash, operation = sync.crash, sync.operation
    assert crash.pending is not None
    if sync.rename is not None and not isinstance(sync.node, Directory):
        path, call = sync.rename.call.path.partition(" -> ")[0], sync.rename.call
        problem = f"no fsync of {path} before the {call.call}{place_text(call.source)}"
        early = [each for each in crash.operations if each.name == "fsync" and each.node is sync.node and each.index < operation.index]
        write = f"the {_name(operation)}{place_text(operation.call.source)}"
        if early:
            problem = (
                f"the fsync of {path}{place_text(early[-1].call.source)} comes before {write}, and none follows before the {call.call}"
            )
        fix = f"flush and fsync {path} between {write} and the {call.call}"
        return Suggestion("fsync-before-rename", crash.host, path, call.source, problem, fix)
    if sync.output is not None:
        # The output is a promise only if the run also fails when the whole update is lost.  Otherwise a partial update is the trouble.
        start = max((each.position for each in crash.outputs if each.position < operation.index), default=0)
        boundary = next(each.boundary for each in crash.operations if each.index > start)
        first = next(place for place, unit in enumerate(crash.pending.units) if unit.source.boundary >= boundary)
        if not trials.passes({**edits, crash.number: edits[crash.number]._replace(drop_from=first)}):
            return _suggestion(sync, f"before {sync.output.text}{place_text(sync.output.source)}")
    # A sync only orders two operations.  It cannot help if a crash between them fails too.
    if sync.survivor is not None and trials.passes_with_kill(crash, sync.survivor.boundary):
        call = sync.survivor.call
        return _suggestion(sync, f"before the {call.call} of {call.path}{place_text(call.source)}")
    return None


def _suggestion(sync: _Sync, before: str) -> Suggestion:
    operation, host = sync.operation, sync.crash.host
    path, source = operation.call.path, operation.call.source
    if isinstance(sync.node, Directory):
        folder = sync.node.path() or "."
        name = "creation" if operation.creates else _name(operation)
        problem = f"no fsync of the directory after the {name} of {path}{place_text(source)}, {before}"
        fix = f"right after the {name}, fsync the directory that holds {path.rpartition(' -> ')[2] if name != 'symlink' else 'the link'}"
        return Suggestion("fsync-directory", host, folder, source, problem, fix)
    problem = f"no fsync of {path} after the {_name(operation)}{place_text(source)}, {before}"
    return Suggestion("fsync-file", host, path, source, problem, f"right after the {_name(operation)}, flush and fsync {path}")


def _name(operation: ObservedDiskOperation) -> str:
    return "truncation" if operation.name == "truncate" else operation.call.call
