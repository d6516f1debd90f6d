"""Record the disk operations, outputs and crashes of a run, and optionally change the disk state that a crash leaves."""

import sys
import threading
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, cast

from ...report.failures.crash_report import DiskCall, SourceLine
from ...sim.base.frames import walk_frames
from ...sim.disk import Content, DiskImage, Inode, JournalEntry, Node, Pending, put
from ...sim.engines.debugging import call_as_debugger
from ...sim.faults import DiskLoss, DiskSwap
from ...sim.interpose.inspection import opens_file, within_sqlite
from ...sim.machine import SimDisk
from ...sim.recording.trace import TraceEvent
from ...sim.rerun import Observer
from .files import PathSnapshot, snapshot
from .sources import current_source

if TYPE_CHECKING:
    from ...sim.machine import Machine
    from ...sim.world import World

__all__ = ["WRITES", "CrashObserver", "Edit", "ObservedCrash", "ObservedDiskOperation", "Output"]

WRITES = ("write", "append", "truncate", "store")
"""The disk operations that change the content of a file."""

_READS = ("read", "list", "exists")
_CALLS = {"append": "write", "remove": "unlink", "fsync_directory": "fsync", "list": "listdir", "exists": "stat", "store": "mmap store"}
_ENTRANCES = (SimDisk.at_once.__code__, SimDisk._begin.__code__)
_SQLITE_HEADER = b"SQLite format 3\0"
_MAPPED = 1 << 16
"""The largest mapped file that is copied before each store, in bytes.  The offset of a store is not known."""


@dataclass(eq=False)
class ObservedDiskOperation:
    """A disk operation of a host.

    Attributes:
        index: Its event's place in the trace.
        boundary: Its ordinal among the host's disk operations.
        node: The file or directory that it concerns.
        length: The size of that file before the operation.
        replaced: The bytes from `offset` on that it overwrote or cut off, or None if they are not known.
        change: The change of names that it made.
        is_from_process: Whether a process host made the call, so that its source line and its data are not known.
        by_sqlite: Whether SQLite made the call, so that the program cannot add a sync itself.
    """

    name: str
    call: DiskCall
    index: int
    boundary: int
    incarnation: int
    node: Node | None = None
    offset: int = 0
    length: int = 0
    replaced: bytes | None = b""
    change: JournalEntry | None = None
    is_from_process: bool = False
    by_sqlite: bool = field(default_factory=within_sqlite)

    @property
    def creates(self) -> bool:
        """True if the operation created its file, as a write through `host.disk` may."""
        return self.change is not None and self.change.operation == "create"


class Output(NamedTuple):
    """A message, printed line, completion or observation that may acknowledge a write.

    It is `external` unless it is an observation, a message to another of the system's hosts, or a print in a scenario with clients.
    """

    position: int
    text: str
    source: SourceLine | None
    external: bool


@dataclass(eq=False)
class ObservedCrash:
    """A crash and the host's activity before it.  `pending` lists the unsynced units of a power loss, and `kept` the survivors."""

    number: int
    host: str
    kind: str
    time: float
    action: int
    incarnation: int
    interrupted: ObservedDiskOperation | None
    operations: list[ObservedDiskOperation]
    outputs: list[Output]
    writing: list[Node]
    written: Mapping[str, PathSnapshot] = field(default_factory=dict)
    left: Mapping[str, PathSnapshot] = field(default_factory=dict)
    pending: Pending | None = None
    kept: set[int] = field(default_factory=set)
    lengths: dict[Inode, int] = field(default_factory=dict)
    """The lengths to which a power loss that keeps `zeros` fills the files."""


class Edit(NamedTuple):
    """A change to the disk state after one crash, used to test whether a suggested fix would help.

    Attributes:
        keep: The indexes of additional unsynced changes that survive.
        drop_from: The index from which no unsynced change survives.
        file: The ordinal of a disk operation.  Its file gets `content`, or is removed if `content` is None.
    """

    keep: frozenset[int] = frozenset()
    drop_from: int | None = None
    file: int | None = None
    content: Content | None = None


class CrashObserver(Observer):
    """An observer that collects the crashes of one run.

    `edits` maps crash numbers to changes of the resulting disk state.  If it is given, the observer applies them and takes no snapshots of
    files.
    """

    def __init__(self, edits: Mapping[int, Edit] | None = None) -> None:
        self.crashes: list[ObservedCrash] = []
        self._edits = edits
        self._source = partial(current_source, folder=Path.cwd().as_posix(), driver=threading.get_ident())
        self._operations: defaultdict[str, list[ObservedDiskOperation]] = defaultdict(list)
        self._outputs: defaultdict[str, list[Output]] = defaultdict(list)

    def begin(self, world: World) -> None:
        """Ask to see each power loss before it changes the disk."""
        world.intercept_power_losses(lambda machine, keep: call_as_debugger(self._before_power_loss, machine, keep))

    def event(self, world: World, event: TraceEvent) -> None:
        """Record a disk operation, a crash or an output."""
        machine = world.machines.get(event.host or "")
        if machine is None:
            return
        if event.kind == "disk":
            if event.detail["operation"] not in _READS:
                self._attach_change(machine)
                if machine.processes is not None:
                    self._operations[machine.name].append(_describe_process_call(machine, event))
                elif (operation := self._current_operation(machine, event.index)) is not None:
                    self._operations[machine.name].append(operation)
        elif event.kind == "kill":
            self._after_crash(machine, self._add_crash(machine, "kill"))
        elif event.kind == "power-loss" and not _replaces_disk(world):
            self._after_crash(machine, self.crashes[-1])
        elif self._edits is None and self._operations[machine.name] and (output := _classify_output(world, event)) is not None:
            self._outputs[machine.name].append(Output(event.index, output[0], self._source(machine), output[1]))

    def _current_operation(self, machine: Machine, index: int) -> ObservedDiskOperation | None:
        """Return the disk operation that the host is in.  Its arguments are read from the stack, so that ordinary runs record nothing."""
        # This frame in its own variable would form a cycle, which keeps the program's objects alive and so changes the run.
        frames = list(walk_frames(sys._getframe(1)))
        frame = next((frame for frame in frames if frame.f_code in _ENTRANCES), None)
        if frame is None or machine.world.running is not machine:
            return None
        arguments, disk = frame.f_locals, machine.disk
        name, path, offset, node = arguments["operation"], arguments["path"], arguments["offset"], arguments.get("file")
        call = _CALLS.get(name, name)
        if any(map(opens_file, frames)):
            call = "open(O_CREAT)" if name == "create" else "open(O_TRUNC)"
        if node is not None and not (disk.exists(path) and disk.file(path) is node):  # renamed since it was opened
            path = next((each for each, inode in disk.named().items() if inode is node), path)
        source = self._source(machine) if self._edits is None else None
        operation = ObservedDiskOperation(name, DiskCall(call, path, source), index, machine.disk_operations, machine.incarnation)
        operation.node = node = disk.file(path) if node is None and name in (*WRITES, "fsync") and disk.exists(path) else node
        if isinstance(node, Inode) and name in WRITES:
            operation.length = len(node.data)
            operation.offset = offset = operation.length if name == "append" else offset
            end = offset + len(arguments["data"]) if name in ("write", "append") else None
            operation.replaced = None if name == "store" and operation.length > _MAPPED else bytes(node.data[offset:end])
        return operation

    def _attach_change(self, machine: Machine) -> None:
        """Attach the matching journal entry to the host's last disk operation.

        This is done afterwards, because an operation's event is recorded before the operation takes effect.
        """
        for last in self._operations[machine.name][-1:]:
            for change in reversed(machine.disk.journal.changes):
                if change.boundary < last.boundary:
                    break
                if change.boundary != last.boundary or change.operation == "close":
                    continue
                if not last.is_from_process:
                    last.change, last.node = change, change.node
                elif change.entries and last.change is None:  # a scheduling point names only the target of a rename
                    paths = [directory.path(name) for directory, name in change.entries]
                    if paths[-1] == last.call.path:
                        last.change, last.node, last.call = change, change.node, DiskCall(last.call.call, " -> ".join(paths), None)

    def _add_crash(self, machine: Machine, kind: str) -> ObservedCrash:
        world, name, files = cast("World", machine.world), machine.name, machine.files
        self._attach_change(machine)
        crash = ObservedCrash(
            number=len(self.crashes),
            host=name,
            kind=kind,
            time=world.now,
            action=world.strike_action,
            incarnation=machine.incarnation,
            interrupted=self._current_operation(machine, world.event_log.index),
            operations=list(self._operations[name]),
            outputs=list(self._outputs[name]),
            writing=[file.node for file in files.open.values() if file.writable] if files is not None and files.alive else [],
        )
        if self._edits is None:
            crash.written = snapshot(machine.disk)
        self.crashes.append(crash)
        return crash

    def _before_power_loss(self, machine: Machine, keep: str) -> str:
        if _replaces_disk(cast("World", machine.world)):
            return keep
        machine.disk.absorb_stores(unmap=True)  # as the power loss is about to, so that the places of the units are the same
        crash = self._add_crash(machine, "power-loss")
        crash.pending = pending = machine.disk.unsynced()
        crash.kept = pending.select(keep)
        edit = (self._edits or {}).get(crash.number)
        if edit is None or edit.file is not None:
            return keep
        if keep.startswith("zeros") and not pending.ext4 and edit.drop_from is None:
            crash.lengths = {inode: len(inode.data) for inode in pending.files}
        places = sorted(place for place in crash.kept | edit.keep if edit.drop_from is None or place < edit.drop_from)
        return f"units:{','.join(map(str, places))}"

    def _after_crash(self, machine: Machine, crash: ObservedCrash) -> None:
        if self._edits is None:
            crash.left = crash.written if crash.pending is None else snapshot(machine.disk)
            return
        for inode, length in crash.lengths.items():
            inode.data = put(inode.data, length, None)
            inode.durable_data = put(inode.durable_data, length, None)
        edit = self._edits.get(crash.number, Edit())
        for operation in crash.operations:
            if operation.boundary == edit.file and isinstance(operation.node, Inode):
                _replace_file(machine.disk, operation.node, edit.content)


def _describe_process_call(machine: Machine, event: TraceEvent) -> ObservedDiskOperation:
    """Return the disk operation that a process host is about to make."""
    name, path = str(event.detail["operation"]), str(event.detail["path"]).removeprefix("/")
    call = DiskCall("open(O_CREAT)" if name == "create" else _CALLS.get(name, name), path, None)
    operation = ObservedDiskOperation(
        name, call, event.index, machine.disk_operations, machine.incarnation, replaced=None, is_from_process=True
    )
    disk = machine.disk
    if name in (*WRITES, "fsync") and disk.exists(path):
        operation.node = disk.file(path)
    database = path.removesuffix("-journal").removesuffix("-wal")
    operation.by_sqlite = disk.exists(database) and disk.file(database).data[: len(_SQLITE_HEADER)] == _SQLITE_HEADER
    return operation


def _replace_file(disk: DiskImage, inode: Inode, content: Content | None) -> None:
    disk.absorb_stores(unmap=True)
    if content is not None:
        inode.data, inode.durable_data, inode.pending = content.copy(), content.copy(), []
        return
    for path, node in disk.named().items():
        if node is inode:
            disk.remove(path)


def _replaces_disk(world: World) -> bool:
    return isinstance(world.striking, DiskLoss | DiskSwap)


def _classify_output(world: World, event: TraceEvent) -> tuple[str, bool] | None:
    """Return the name of an output and whether it leaves the system, or None for any other event."""
    if event.kind == "send":
        return f"the message to {event.detail['to']}", event.detail["to"] not in world.system
    if event.kind == "log" and event.detail["level"] == "print":
        return "the print", not world.clients  # a script promises by printing, but no client sees a server's log
    if event.kind == "complete":
        return "the end of the operation", True
    return ("the observation", False) if event.kind == "observe" else None
