"""The disk as one incarnation of a program sees it.

A `DiskImage` knows only which bytes are cached and which are durable.  `SimDisk` adds what belongs to a run: latency, boundaries, the
errors of disk faults, and the event log.  Keeping them apart lets a search examine the states of an image without a world.

There are two ways in.  The methods of `host.disk` wait for their latency, so other tasks can run meanwhile.  The replacements for `open`
and `os` call `at_once`, because a trio task cannot be suspended inside a synchronous call.  Both ways count the same boundaries and meet
the same errors.
"""

import os
from binascii import crc32
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from errno import EIO, ENOSPC, errorcode
from functools import wraps
from typing import TYPE_CHECKING, Any, Protocol, cast

from .base.disk_points import list_disk_points
from .devices.clock import MachineClock
from .disk import BLOCK, DiskImage, Inode
from .disk.errors import ActiveDiskEffects
from .engines.engine import InProcessEngine
from .fs.paths import decode, normalize
from .noise import keyed_integer

if TYPE_CHECKING:
    from .engines.error_log import ErrorLog
    from .injecting.targeting import ArmedFault, Targeting
    from .noise import NoiseSource
    from .recording.event_log import EventLog

__all__ = ["SimDisk"]

GROWING = ("write", "append", "truncate")  # operations that may need more room


class _World(Protocol):
    seed: int
    noise: NoiseSource
    errors: ErrorLog
    event_log: EventLog
    targeting: Targeting[Any]


class _Handle(Protocol):
    engine: InProcessEngine


class _Machine(Protocol):
    """The members of `Machine` that a disk operation and its record use."""

    name: str
    index: int
    incarnation: int
    paused: bool
    clock: MachineClock
    disk: DiskImage
    disk_troubles: ActiveDiskEffects
    disk_begun: int
    disk_operations: int
    hits: dict[str, int]
    affected: Counter[str]
    armed: dict[str, list[ArmedFault]]

    @property
    def world(self) -> _World: ...
    @property
    def handle(self) -> _Handle | None: ...
    def count_disk_delay(self) -> float: ...


def _run_by_engine[Method: Callable[..., Coroutine[Any, Any, Any]]](method: Method) -> Method:
    """Make a coroutine method of `SimDisk` a blocking call in a thread.  A task still awaits it."""

    @wraps(method)
    def call(self: SimDisk, *args: Any, **kwargs: Any) -> Any:
        return self._host.engine.call(method(self, *args, **kwargs))

    return cast("Method", call)


class SimDisk:
    """The Disk protocol over a machine's disk image, for one incarnation.

    Each operation passes a checkpoint, then a boundary, and then takes effect.  A cancelled operation therefore has no effect.
    """

    __slots__ = ("_host", "_image", "_machine")

    def __init__(self, host: _Handle, machine: _Machine) -> None:
        self._host = host
        self._machine = machine
        self._image = machine.disk

    async def _begin(self, operation: str, path: str, data: bytes = b"", offset: int = 0) -> int:
        """Wait for the operation's latency and pass its boundary.  Return how many bytes of `data` fit.  Never return if the host is
        killed.
        """
        machine, host = self._machine, self._host
        if machine.handle is host:
            latency = self.latency()
            if latency > 0.0:
                await host.engine.create_waiter().wait(latency)
            else:
                await host.engine.checkpoint()
        self._boundary(operation)
        if machine.paused and machine.handle is host:
            await host.engine.halt(forever=False)
        if machine.handle is not host:
            await host.engine.halt(forever=True)
        # Reports match the operations on a file by its path.
        return self._attempt(operation, path if operation == "rename" else normalize(path), data, offset)

    def latency(self) -> float:
        """Draw the latency of the next operation, in seconds."""
        machine = self._machine
        machine.disk_begun += 1
        return machine.world.noise.disk(machine.name, machine.disk_begun) + machine.count_disk_delay()

    def _boundary(self, operation: str) -> None:
        machine = self._machine
        if machine.handle is self._host:
            if self._image.mappings:
                self._image.absorb_stores()
            machine.disk_operations += 1
            events = list_disk_points(operation)
            event = events[-1]
            hits = machine.hits
            hits[event] = hits.get(event, 0) + 1
            if machine.armed:
                machine.world.targeting.hit(machine, *events)

    def _attempt(self, operation: str, path: str, data: bytes, offset: int, file: Inode | None = None, reports: int | None = None) -> int:
        """Note that the operation takes effect now, or raise the disk's error.  Return how many bytes of `data` have room."""
        machine, image, troubles = self._machine, self._image, self._machine.disk_troubles
        image.now, image.boundary = machine.clock.timestamp(), machine.disk_operations
        wanted = fits = len(data)
        failed, name = troubles.error(operation) if troubles.there else None, ""
        if failed is None and operation in GROWING and (troubles.full or not image.has_room(max(wanted, offset))):
            inode = image.file(path) if file is None and image.exists(path) else file
            size = 0 if inode is None else len(inode.data)
            if operation != "truncate":
                fits = image.fits(inode, size if operation == "append" else offset, fits, full=troubles.full)
                if fits < wanted and troubles.full and file is not None and not image.legacy:
                    fits += self._last_free_bytes(file, wanted - fits)
            elif not image.has_room(max(offset - size, 0)):
                failed = ENOSPC
        if troubles.there:
            machine.affected[operation] += 1
            if failed == ENOSPC or fits != wanted:
                machine.affected["disk-full"] += 1
        if failed is not None or fits != wanted or reports is not None:
            name = errorcode[failed or reports or ENOSPC]
        machine.world.event_log.written = data
        machine.world.event_log.disk_operation(machine, operation, path, wanted, offset, crc32(data), name)
        if failed is not None:
            if operation == "fsync" and file is not None:
                image.fail_write_back(file)
            if operation == "fsync" and (file is None or image.legacy) and image.exists(path):
                image.forget(path)
            raise OSError(failed, os.strerror(failed), path)
        return fits

    def _last_free_bytes(self, file: Inode, needed: int) -> int:
        """Return how many of the `needed` bytes a system call still gets on a disk that a fault has filled.  It is never all of them.

        The disk fills during the first such write.  Each other file can use the rest of its last block, once.
        """
        machine, refused = self._machine, self._machine.disk_troubles.refused
        most = 0 if file.number in refused else min(needed - 1, -len(file.data) % BLOCK if refused else needed)
        refused.add(file.number)
        return 1 + keyed_integer(machine.world.seed, "disk-full", machine.name) % most if most else 0

    def at_once(
        self, operation: str, path: str, data: bytes = b"", offset: int = 0, file: Inode | None = None, reports: int | None = None
    ) -> int:
        """Hit the boundary of an operation that the program does not await.  It takes no time.

        Return how many bytes of `data` are to be written, which is fewer if the disk fills.  `file` is the file, whatever its name is now.
        `reports` is an error that the caller is going to raise, for the trace.

        Raises:
            OSError: the disk fails, or the program is dead.
        """
        self._boundary(operation)
        if self._machine.handle is not self._host:
            raise OSError(EIO, "the program that does this is dead")
        fits = self._attempt(operation, path, data, offset, file, reports)
        if data and not fits:
            raise OSError(ENOSPC, os.strerror(ENOSPC), path)
        return fits

    @property
    def write_offset(self) -> int:
        """The offset in bytes that a misdirected-write fault adds to each write."""
        return self._machine.disk_troubles.write_offset

    @property
    def lies(self) -> bool:
        """True while a fault makes `fsync` succeed without syncing."""
        return self._machine.disk_troubles.lies

    @_run_by_engine
    async def read(self, path: str) -> bytes:
        """Return the whole content of a file."""
        path = decode(path)
        await self._begin("read", path)
        data = self._image.read(path)
        self._note_read(self._image.file(path))
        return data

    def _note_read(self, inode: Inode) -> None:
        """Count a read if it meets a fault's damage."""
        if inode.damaged:
            self._machine.affected["damaged-read"] += 1

    def _note_size_read(self, node: object) -> None:
        """Count a query of a file's size as a read if a fault has changed that size."""
        if isinstance(node, Inode) and node.shortened:
            self._note_read(node)

    @_run_by_engine
    async def write(self, path: str, data: bytes, offset: int | None = None) -> None:
        """Write `data` at `offset`, by default 0.  The rest of the file stays."""
        path = decode(path)
        start = 0 if offset is None else offset
        if offset is not None:
            self._allow_tail(path)
        fits = await self._begin("write", path, data, start)
        self._image.write(path, start + self.write_offset, data[:fits])
        self._all_written(path, data, fits)
        if offset is None and self._image.exists(path):  # a new file `a/../a` blocks its own path
            file = self._image.file(path)
            self._machine.world.errors.tails.note_write(self._machine.name, file.number, path, len(data), file.data)

    def _allow_tail(self, path: str) -> None:
        tails = self._machine.world.errors.tails
        if tails.longest and self._image.exists(path):
            tails.exempt(self._machine.name, self._image.file(path).number)

    @_run_by_engine
    async def append(self, path: str, data: bytes) -> None:
        """Write `data` at the end of a file."""
        path = decode(path)
        self._allow_tail(path)
        fits = await self._begin("append", path, data)
        end = self._image.size(path) + self.write_offset if self.write_offset and self._image.exists(path) else None
        self._image.write(path, end, data[:fits])
        self._all_written(path, data, fits)

    @staticmethod
    def _all_written(path: str, data: bytes, fits: int) -> None:
        if fits < len(data):
            raise OSError(ENOSPC, os.strerror(ENOSPC), path)

    @_run_by_engine
    async def truncate(self, path: str, size: int) -> None:
        """Cut or extend a file to `size` bytes."""
        path = decode(path)
        self._allow_tail(path)
        await self._begin("truncate", path, offset=size)
        self._image.truncate(path, size)

    @_run_by_engine
    async def fsync(self, path: str) -> None:
        """Make content durable."""
        path = decode(path)
        began = self._image.begin_sync()
        await self._begin("fsync", path)
        if not self.lies:
            self._image.fsync(path, began)

    @_run_by_engine
    async def fsync_directory(self, path: str = "") -> None:
        """Make names durable."""
        path = decode(path)
        began = self._image.begin_sync()
        await self._begin("fsync_directory", path)
        if not self.lies:
            self._image.fsync_directory(path, began)
        self._image.refuse_file(path)

    @_run_by_engine
    async def rename(self, source: str, target: str) -> None:
        """Rename a file atomically."""
        source, target = decode(source), decode(target)
        await self._begin("rename", f"{normalize(source)} -> {normalize(target)}")
        self._image.rename(source, target)

    @_run_by_engine
    async def remove(self, path: str) -> None:
        """Remove a file."""
        path = decode(path)
        await self._begin("remove", path)
        self._image.remove(path)

    @_run_by_engine
    async def exists(self, path: str) -> bool:
        """Return True if the file exists."""
        path = decode(path)
        await self._begin("exists", path)
        return self._image.exists(path)

    @_run_by_engine
    async def list(self, path: str = "") -> Sequence[str]:
        """Return the sorted names in a directory."""
        path = decode(path)
        await self._begin("list", path)
        return self._image.list(path)
