"""A simulated machine, and the handles through which its program uses the network and the disk.

`Machine` holds the state that survives a kill, such as the name, the disk and the boundary counters.  Each incarnation of its program gets
new handles (`SimHost`, `SimDisk`).  After a kill the old handles are **fenced**: they have no effect, even if the rest of a task's step or
a `finally` block still uses them.

Every send, delivery, disk operation and kill point is a **boundary**, a point at which a fault can be injected.  A boundary is counted, and
armed faults are checked, before the operation takes effect.
"""

from __future__ import annotations

import inspect
import os
from binascii import crc32
from collections import Counter, deque
from collections.abc import Callable, Collection, Sequence
from errno import EIO, ENOSPC, errorcode
from functools import cached_property, partial
from math import inf
from random import Random
from typing import TYPE_CHECKING, Any
from weakref import proxy

import msgspec
import trio
from trio.lowlevel import Abort, Task, cancel_shielded_checkpoint, checkpoint, current_task, wait_task_rescheduled

from ..properties.history import Value
from .apps.process import Process, ProcessEngine
from .base.exit_status import is_clean_exit
from .devices.clock import MachineClock
from .devices.entropy import Entropy
from .devices.memory import MemoryLimits
from .disk import BLOCK, DiskImage, Inode
from .disk.errors import ActiveDiskEffects
from .interpose.trio_sockets import hooks
from .kernel.stack import NetworkStack
from .noise import keyed_integer
from .recording.payload import PLAIN, REPLY, REQUEST, SEGMENT
from .runtime.process_state import state_of
from .runtime.trio_driver import Engine, HostClock
from .runtime.trio_parts import ENDLESS, Parking, ResumeValue, TimedWait
from .runtime.trio_signals import interrupt_main_task
from .threaded.engine import ThreadEngine
from .threaded.host import use_threads, use_trio
from .threaded.main_thread import interrupt_main_thread

if TYPE_CHECKING:
    from .injecting.targeting import ArmedFault
    from .interpose.host_files import HostFiles
    from .interpose.host_signals import Signals
    from .interpose.logs import Loggers
    from .world import World

__all__ = ["SEGMENT", "Delivery", "Machine", "SimDisk", "SimHost", "UnknownHost"]

GROWING = ("write", "append", "truncate")  # operations that may need more room


class UnknownHost(LookupError):  # noqa: N818  # what resolvers call it
    """A message was sent to a name that no host of this world has."""


class Machine:
    """One machine of the world.  `role` is "system", "client", "outsider", "spare" or "removed"."""

    __slots__ = (
        *("__dict__", "__weakref__", "armed", "bound", "clock", "deliveries", "engine", "handle", "index", "name", "paused"),
        *("send_ordinals", "send_time", "sends", "slow", "wake_at", "wake_ticket", "world"),
    )
    """Attributes that every message reads are slots, for speed."""

    def __init__(self, world: World, name: str, index: int, role: str, program: Callable[[SimHost], object]) -> None:
        self.world = world
        self.name = name
        self.index = index
        self.role = role
        self.program = program
        self.version = ""
        self.began = 0.0  # when the current incarnation started, by its own wall clock
        self.handle_type: type[SimHost] = SimHost
        self.disk: DiskImage = DiskImage(world.persistence)
        self.disk_troubles = ActiveDiskEffects()
        self.spoiled = False  # whether a fault has destroyed data that was, or seemed, durable
        self.external_cuts = 0  # how many active partitions cut it off from outsiders or clients
        self.slow = 0.0  # seconds that the machine pauses after each slice
        self.memory_limits = MemoryLimits()
        self.clock = MachineClock(self)
        self.last_uuid = 0
        self.files: HostFiles | None = None
        self.loggers: Loggers | None = None
        self._trio_process: Process | None = None
        self._trio_caller: ThreadEngine | None = None
        self.signals: Signals | None = None
        self.stack: NetworkStack | None = None
        self.powered = True
        self.sockets = hooks(self)
        self.incarnation = 0
        self.handle: SimHost | None = None
        self.engine: Engine | ThreadEngine | None = None
        self.interrupt_main: Callable[[Callable[[], None]], None] | None = None
        """Has the running engine call a signal handler in the main thread."""
        self.stopping: Callable[[], None] | None = None
        """While the process shuts down after a fault's SIGTERM, the function to call when it has ended."""
        self.paused = False
        self.observed: dict[str, Value] = {}
        self.held: deque[Delivery] = deque()
        self.crossings: dict[str, int] = {}
        self.affected: Counter[str] = Counter()
        """How often something met a fault, by name: `delayed`, `memory-limit`, `slow-disk`, `disk-full`, or a disk operation."""
        self.armed: dict[str, list[ArmedFault]] = {}
        self.wake_at = inf
        self.bound = -inf  # a lower bound on its next deadline, by its own clock
        self.wake_ticket = 0
        self.sends = 0
        self.addressee = ""  # the receiver of the last message, tracked only while a fault is armed
        self.deliveries = 0
        self.disk_begun = 0
        self.disk_operations = 0
        self.batches = 0
        self.send_time = -1.0
        self.send_ordinals: dict[str, int] = {}

    @cached_property
    def entropy(self) -> Entropy:
        """The machine's random generator.  It is created on first use, because seeding is slow."""
        return Entropy(self.world, self.name)

    @property
    def alive(self) -> bool:
        """True while a program runs here, paused or not."""
        return self.handle is not None

    coming_up = False  # only real processes take time to load their program

    def boot(self) -> None:
        """Create a new incarnation of the program.  It starts running in the machine's next slice."""
        self.incarnation += 1
        self._trio_caller = None
        self.batches = 0
        self.bound = -inf
        self.began = self.clock.timestamp()
        self.observed = {}
        handle = self.handle = self.handle_type(self)
        self.clock.begin(switched_on=not self.powered)
        self.powered = True
        main = partial(self.program, handle)
        if self.world.loop == "trio" and inspect.iscoroutinefunction(self.program):
            self._start_trio(main)
        else:
            use_threads(handle)
            self._use_thread_engine(ThreadEngine(self, main, self.world.loop))

    def _use_thread_engine(self, engine: ThreadEngine) -> None:
        self.engine = engine
        self.interrupt_main = partial(interrupt_main_thread, engine)

    def _start_trio(self, main: Callable[[], Any], process: Process | None = None) -> None:
        self._trio_process = process
        clock = HostClock(self.world, self.clock)
        self.engine = Engine(main, clock) if process is None else ProcessEngine(main, clock, process)
        self.engine.equip(self.sockets)
        self.interrupt_main = partial(interrupt_main_task, self.engine)

    def continue_on_trio(self) -> bool:
        """Switch engines if the finished one has a successor, and return True if so.

        The trio engine takes over when a plain function calls `trio.run` or returns a coroutine.  It hands back when `trio.run` ends.
        """
        engine = self.engine
        if not isinstance(engine, ThreadEngine):
            caller = self._trio_caller
            if engine is None or not self.is_normal_end(engine.error()):
                return False
            caller = caller or self._create_exit_engine()
            if caller is None:
                return False
            self.world.retire(self, engine)
            self._use_thread_engine(caller)
            self._trio_caller = None
            caller.end_trio_run()
            use_threads(self.handle)
            return True
        if engine.trio_main is None:
            return False
        start, engine.trio_main = engine.trio_main, None
        if engine.in_trio_run:
            self._trio_caller = engine
            self.world.retire(self, engine)

        async def main() -> None:
            await start()

        use_trio(self.handle)
        self._start_trio(main, engine.process)
        return True

    def is_normal_end(self, error: BaseException | None) -> bool:
        """Return True if a program that ended with `error` returned, or exited cleanly after a fault's SIGTERM."""
        return error is None or (self.stopping is not None and is_clean_exit(error))

    def _create_exit_engine(self) -> ThreadEngine | None:
        """Return an engine that only runs the `atexit` hooks of a trio program, or None if it has none."""
        if not state_of(self).exit_hooks:
            return None
        engine = ThreadEngine(self, lambda: None, self.world.loop)
        engine.process = self._trio_process
        return engine

    def forget(self) -> None:
        """Drop all objects that the machine's programs created.  Call this only after the run."""
        self.handle = self.files = self.loggers = self.signals = self.stack = self._trio_caller = None
        self.interrupt_main = self.stopping = self._trio_process = None
        self.held.clear()
        self.armed.clear()

    def dissolve(self) -> None:
        """Break the reference cycles to itself and its world.  See `World.dissolve`."""
        self.world = proxy(self.world)
        self.clock._machine = proxy(self)
        self.sockets = {}
        vars(self).pop("entropy", None)

    def kernel(self) -> NetworkStack:
        """Return the machine's network stack, creating it on first use."""
        if self.stack is None:
            self.stack = NetworkStack(self)
        return self.stack

    def install(self, program: Callable[[SimHost], object], version: str) -> None:
        """Set the program that the next incarnation runs."""
        self.program, self.version = program, version

    def arm(self, armed: ArmedFault) -> None:
        """Register a fault that waits for a boundary of this machine."""
        self.armed.setdefault(armed.event, []).append(armed)

    def disarm(self, armed: ArmedFault) -> None:
        """Unregister a waiting fault, if it is registered."""
        waiting = self.armed.get(armed.event, [])
        if armed in waiting:
            waiting.remove(armed)
            if not waiting:
                del self.armed[armed.event]

    def count(self, event: str) -> None:
        """Count a crossing of a named boundary (kill points and disk operations by name)."""
        self.crossings[event] = self.crossings.get(event, 0) + 1

    def count_affected(self, names: Collection[str]) -> int:
        """Return the sum of the named counters in `affected`."""
        return sum(self.affected[name] for name in names)


class Delivery(msgspec.Struct):
    """A message in flight.  `receive` returns the same object after delivery."""

    sender: str
    to: str
    body: Any
    form: int
    request: int
    index: int
    sent: float
    receiver: SimHost | None = None

    def reply(self, body: Value) -> None:
        """Reply to a request, or answer a plain message with a plain message."""
        receiver = self.receiver
        if receiver is None:
            raise RuntimeError(f"a message to {self.to} cannot be answered before it was delivered")
        if self.form == REQUEST:
            receiver.transmit(self.sender, body, REPLY, self.request)
        else:
            receiver.transmit(self.sender, body, PLAIN, 0)

    def __repr__(self) -> str:
        return f"<message {self.sender} -> {self.to}: {self.body!r}>"


async def _never() -> None:
    """Block a killed program's task forever."""
    await wait_task_rescheduled(lambda _: Abort.FAILED)


class SimHost:
    """The Host protocol over a simulated machine, for one incarnation."""

    __slots__ = (
        *("_first", "_inbox", "_machine", "_replies", "_requests", "_unused", "_waiting"),
        *("disk", "incarnation", "name", "peers", "world"),
    )

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.world = machine.world
        self.name = machine.name
        self.incarnation = machine.incarnation
        self.peers = tuple(name for name in machine.world.members if name != machine.name)
        self.disk: SimDisk = SimDisk(self, machine)
        self._inbox: deque[Delivery] = deque()
        self._first = Parking()  # the task that has waited longest; `_waiting` holds the others in order
        self._waiting: deque[Task] = deque()
        self._replies: dict[int, TimedWait] = {}
        self._unused: list[TimedWait] = []
        self._requests = machine.incarnation << 32

    @property
    def random(self) -> Random:
        """The machine's random generator.  Incarnations share it, so a restart does not repeat earlier numbers."""
        return self._machine.entropy

    @property
    def settings(self) -> dict[str, Value]:
        """The scenario's parameters."""
        return dict(self.world.settings)

    @property
    def memory_limit(self) -> int | None:
        """Bytes that programs may use here now; see the Host protocol."""
        limit = self._machine.memory_limits.smallest
        if limit is not None:
            self._machine.affected["memory-limit"] += 1
        return limit

    @property
    def fenced(self) -> bool:
        """True once the incarnation that this handle belongs to is dead."""
        return self._machine.handle is not self

    # -- messages ---------------------------------------------------------------------------------

    def transmit(self, to: str, body: Value, form: int = PLAIN, request: int = 0) -> None:
        """Hand a message of any form to the network, unless this incarnation is dead."""
        machine = self._machine
        if machine.handle is not self:
            return
        machine.sends += 1
        if machine.armed:
            machine.addressee = to
            machine.world.targeting.cross(machine, "send")
            if machine.handle is not self:
                return
        machine.world.network.send(machine, to, body, form, request)

    send = transmit
    """Send a plain message.  This is an alias, because a wrapper call would add 5% to the cost of a message."""

    async def receive(self) -> Delivery:
        """Wait for the next message; see the Host protocol."""
        if self._inbox and self._machine.handle is self:
            await checkpoint()
            if self._inbox:
                return self._inbox.popleft()
        waiting = self._waiting
        if self._first.task is None and not waiting:
            return await self._first  # type: ignore[no-any-return]  # `arrive` wakes it with a Delivery
        task = current_task()
        waiting.append(task)

        def abort(_: object) -> Abort:
            waiting.remove(task)
            return Abort.SUCCEEDED

        return await wait_task_rescheduled(abort)  # type: ignore[no-any-return]  # as above

    def arrive(self, message: Delivery) -> bool:
        """Deliver a message to this incarnation.  Return True if a task was waiting for it."""
        message.receiver = self
        engine = self._machine.engine
        assert engine is not None
        if message.form == REPLY:
            reply = self._replies.pop(message.request, None)
            return reply is not None and reply.give(ResumeValue(message.body))
        first = self._first
        if first.task is not None:
            engine.reschedule(first.task, ResumeValue(message))
            first.task = None
            return True
        if self._waiting:
            engine.reschedule(self._waiting.popleft(), ResumeValue(message))
            return True
        self._inbox.append(message)
        return False

    async def request(self, to: str, body: Value, *, timeout: float) -> Value:
        """Send and wait for the reply; see the Host protocol."""
        if not 0.0 < timeout < inf:
            with trio.fail_after(timeout):  # trio validates the timeout
                return await self.request(to, body, timeout=ENDLESS)
        engine, unused = self._machine.engine, self._unused
        assert isinstance(engine, Engine)
        self._requests += 1
        number = self._requests
        reply = unused.pop() if unused else engine.awaited()
        reply.within(timeout)
        try:
            self.transmit(to, body, REQUEST, number)
            self._replies[number] = reply
            return await reply
        finally:
            self._replies.pop(number, None)
            reply.deadline = inf  # disables its timer
            unused.append(reply)

    # -- observations and kill points -------------------------------------------------------------

    def observe(self, **values: Value) -> None:
        """Publish values of this host's state; see the Host protocol."""
        machine = self._machine
        if machine.handle is self:
            machine.world.event_log.observed(machine, values)
            machine.observed.update(values)

    def sometimes(self, name: str, condition: object = True) -> None:
        """Record whether a condition holds; see the Host protocol."""
        if not isinstance(name, str):
            raise TypeError(f"sometimes() takes the name of the condition first, not {name!r}")
        if self._machine.handle is self:
            conditions = self.world.event_log.conditions
            conditions[name] = bool(condition) or conditions.get(name, False)

    async def killpoint(self, name: str) -> None:
        """Pass a named injection point; see the Host protocol."""
        machine = self._machine
        if machine.handle is self:
            machine.count(name)
            machine.world.event_log.passed_killpoint(machine, name)
            if machine.armed:
                machine.world.targeting.cross(machine, name)
                if machine.paused:
                    await cancel_shielded_checkpoint()  # the task waits here until the machine resumes
        if machine.handle is not self:
            await _never()

    def __repr__(self) -> str:
        return f"<host {self.name}, incarnation {self.incarnation}{', dead' if self.fenced else ''}>"


class SimDisk:
    """The Disk protocol over a machine's disk image, for one incarnation.

    Each operation passes a checkpoint, then a boundary, and then takes effect.  A cancelled operation therefore has no effect.
    """

    __slots__ = ("_host", "_image", "_machine")

    def __init__(self, host: SimHost, machine: Machine) -> None:
        self._host = host
        self._machine = machine
        self._image = machine.disk

    async def _cross(self, operation: str, path: str, data: bytes = b"", offset: int = 0) -> int:
        """Wait for the operation's latency and pass its boundary.  Return how many bytes of `data` fit.  Never return if the host is
        killed.
        """
        machine, host = self._machine, self._host
        if machine.handle is host:
            latency = self.latency()
            if latency > 0.0:
                await self._sleep(latency)
            else:
                await checkpoint()
        self._boundary(operation)
        if machine.paused and machine.handle is host:
            await cancel_shielded_checkpoint()
        if machine.handle is not host:
            await _never()
        return self._attempt(operation, path, data, offset)

    def latency(self) -> float:
        """Draw the latency of the next operation, in seconds."""
        machine = self._machine
        machine.disk_begun += 1
        if machine.disk_troubles.slow:
            machine.affected["slow-disk"] += 1
        return machine.world.noise.disk(machine.name, machine.disk_begun) + machine.disk_troubles.slow

    async def _sleep(self, seconds: float) -> None:
        """Sleep for `seconds` by the host's clock, like `trio.sleep`."""
        engine, task = self._machine.engine, current_task()
        assert isinstance(engine, Engine)
        bell = engine.bell(seconds, lambda: engine.reschedule(task, ResumeValue(None)))

        def abort(_: object) -> Abort:
            bell.silence()
            return Abort.SUCCEEDED

        await wait_task_rescheduled(abort)

    def _boundary(self, operation: str) -> None:
        machine = self._machine
        if machine.handle is self._host:
            if self._image.mappings:
                self._image.absorb_stores()
            machine.disk_operations += 1
            event = f"disk:{operation}"
            crossings = machine.crossings
            crossings[event] = crossings.get(event, 0) + 1
            if machine.armed:
                machine.world.targeting.cross(machine, "disk", event)

    def _attempt(self, operation: str, path: str, data: bytes, offset: int, file: Inode | None = None, reports: int | None = None) -> int:
        """Note that the operation takes effect now, or raise the disk's error.  Return how many bytes of `data` have room."""
        machine, image, troubles = self._machine, self._image, self._machine.disk_troubles
        image.now, image.boundary = machine.clock.timestamp(), machine.disk_operations
        wanted = fits = len(data)
        failed, name = troubles.error(operation) if troubles.there else None, ""
        if failed is None and operation in GROWING and (troubles.full or not image.has_room(max(wanted, offset))):
            inode = image.file(path) if file is None and image.exists(path) else file
            size = 0 if inode is None else len(inode.cached)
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
        most = 0 if file.number in refused else min(needed - 1, -len(file.cached) % BLOCK if refused else needed)
        refused.add(file.number)
        return 1 + keyed_integer(machine.world.seed, "disk-full", machine.name) % most if most else 0

    def at_once(
        self, operation: str, path: str, data: bytes = b"", offset: int = 0, file: Inode | None = None, reports: int | None = None
    ) -> int:
        """Cross the boundary of an operation that the program does not await.  It takes no time.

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
    def astray(self) -> int:
        """The offset in bytes that a misdirected-write fault adds to each write."""
        return self._machine.disk_troubles.astray

    @property
    def lies(self) -> bool:
        """True while a fault makes `fsync` succeed without syncing."""
        return self._machine.disk_troubles.lies

    async def read(self, path: str) -> bytes:
        """Return the whole content of a file."""
        await self._cross("read", path)
        return self._image.read(path)

    async def write(self, path: str, data: bytes, offset: int = 0) -> None:
        """Write `data` at `offset`."""
        fits = await self._cross("write", path, data, offset)
        self._image.write(path, offset + self.astray, data[:fits])
        self._all_written(path, data, fits)

    async def append(self, path: str, data: bytes) -> None:
        """Write `data` at the end of a file."""
        fits = await self._cross("append", path, data)
        end = self._image.size(path) + self.astray if self.astray and self._image.exists(path) else None
        self._image.write(path, end, data[:fits])
        self._all_written(path, data, fits)

    @staticmethod
    def _all_written(path: str, data: bytes, fits: int) -> None:
        if fits < len(data):
            raise OSError(ENOSPC, os.strerror(ENOSPC), path)

    async def truncate(self, path: str, size: int) -> None:
        """Cut or extend a file to `size` bytes."""
        await self._cross("truncate", path, offset=size)
        self._image.truncate(path, size)

    async def fsync(self, path: str) -> None:
        """Make content durable."""
        await self._cross("fsync", path)
        if not self.lies:
            self._image.fsync(path)

    async def fsync_directory(self, path: str = "") -> None:
        """Make names durable."""
        await self._cross("fsync_directory", path)
        if not self.lies:
            self._image.fsync_directory(path)

    async def rename(self, source: str, target: str) -> None:
        """Rename a file atomically."""
        await self._cross("rename", f"{source} -> {target}")
        self._image.rename(source, target)

    async def remove(self, path: str) -> None:
        """Remove a file."""
        await self._cross("remove", path)
        self._image.remove(path)

    async def exists(self, path: str) -> bool:
        """Return True if the file exists."""
        await self._cross("exists", path)
        return self._image.exists(path)

    async def list(self, path: str = "") -> Sequence[str]:
        """Return the sorted names in a directory."""
        await self._cross("list", path)
        return self._image.list(path)
