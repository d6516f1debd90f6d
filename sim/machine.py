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
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from errno import EIO, ENOSPC, errorcode
from functools import cached_property, partial, wraps
from math import inf
from random import Random
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, cast
from weakref import proxy

import msgspec
from trio.lowlevel import RunVar

from ..properties.history import Value
from .base.exit_status import is_clean_exit
from .base.http_client import Login
from .devices.clock import MachineClock
from .devices.entropy import Entropy
from .devices.memory import MemoryLimits
from .disk import BLOCK, DiskImage, Inode
from .disk.errors import ActiveDiskEffects
from .injecting.membership import REMOVED
from .kernel.interface import KernelWorld, Links
from .kernel.stack import NetworkStack
from .noise import keyed_integer
from .recording.outcomes import UnsyncedLoss
from .recording.payload import PLAIN, REPLY, REQUEST, SEGMENT
from .runtime.delays import DelaySource, create_delay_source
from .runtime.engine import TIMED_OUT, AppState, Engine, InProcessEngine, Waiter
from .runtime.process_state import state_of
from .trio_engine.batches import TaskTrap
from .trio_engine.engine import TrioAppEngine, TrioEngine
from .threaded.engine import ThreadEngine

if TYPE_CHECKING:
    from .injecting.membership import Hooks, Roster
    from .injecting.targeting import ArmedFault
    from .recording.event_log import EventLog
    from .runtime.cancellations import HandlerCancellations
    from .runtime.host_errors import Crash
    from .runtime.supervisor import Supervisor

__all__ = ["SEGMENT", "Delivery", "Machine", "MachineWorld", "ProcessHostEngine", "SimDisk", "SimHost", "UnknownHost"]

GROWING = ("write", "append", "truncate")  # operations that may need more room


class UnknownHost(LookupError):  # noqa: N818  # what resolvers call it
    """A message was sent to a name that no host of this world has."""


class _Network(Links, Protocol):
    def send(self, machine: Machine, to: str, body: Value, form: int, request: int) -> None: ...


class ProcessHostInstance(Protocol):
    """The real files of a process host, which outlast its incarnations (see `processes/`).  `version` is "" for an app."""

    version: str
    is_used: bool

    def has_stores(self) -> bool:
        """Return True if a mapped file has changes that the machine's disk does not have yet."""

    def lose_power(self, keep: str) -> tuple[int, int] | None:
        """Drop a server's unsynced sectors, except those that `keep` selects.  Return the numbers of kept and of all unsynced sectors.

        For an app, return None.  Its files follow the machine's disk, which must lose power next.
        """

    def close(self) -> None:
        """End the processes and free the files."""


class ProcessHostEngine(Engine, Protocol):
    """The engine of a process host.  A program asks for one by having a method `create_engine`."""

    kill_sites: dict[int | None, tuple[str, ...]]
    """The lines at which children were killed, by the index of the fault's event.  It is complete only in a traced run."""

    def terminate(self) -> None:
        """Ask the first process to stop."""

    def kill_child(self, choice: int, *, running: bool = False) -> int | None:
        """Kill the `running` child, or else the one that `choice` selects.  Return its id, or None if there is no child."""

    def describe_stacks(self) -> list[str]:
        """Return lines with the stack of each thread."""


class MachineWorld(KernelWorld, Protocol):
    """The members of `World` that a host's handle, its replaced library calls and `control/` use.  `World` documents them."""

    strike_index: int | None
    seed: int
    uptime: int
    wall_lead: float
    settings: dict[str, Value]
    trap: TaskTrap
    event_log: EventLog
    supervisor: Supervisor
    membership: Roster[Machine]
    scenario: Hooks | None
    running: Machine | None
    unretrieved: Any
    """An `Unretrieved`, which only `interpose/` uses."""

    @property
    def machines(self) -> Mapping[str, Machine]: ...  # noqa: D102
    @property
    def network(self) -> _Network: ...  # noqa: D102
    def pause(self, machine: Machine, cause: int | None = None) -> None: ...  # noqa: D102
    def resume(self, machine: Machine, cause: int | None = None) -> None: ...  # noqa: D102
    def tear_down(self) -> None: ...  # noqa: D102
    def wake(self, machine: Machine, deadline: float) -> None: ...  # noqa: D102
    def retire(self, machine: Machine, engine: Engine) -> None: ...  # noqa: D102
    def exit_now(self, machine: Machine, why: str, status: int | None = None) -> None: ...  # noqa: D102
    def fail_now(self, machine: Machine, crash: Crash) -> None: ...  # noqa: D102
    def crash_now(self, machine: Machine, error: str, message: str, where: str, lines: Sequence[str]) -> None: ...  # noqa: D102


class Machine:
    """One machine of the world.  `role` is "system", "client", "outsider", "spare" or "removed"."""

    __slots__ = (
        *(
            "__dict__",
            "__weakref__",
            "armed",
            "bound",
            "cancellations",
            "clock",
            "deliveries",
            "engine",
            "handle",
            "index",
            "name",
            "paused",
        ),
        *("send_ordinals", "send_time", "sends", "slices", "slow", "wake_at", "wake_ticket", "world"),
    )
    """Attributes that every message reads are slots, for speed."""

    def __init__(self, world: MachineWorld, name: str, index: int, role: str, program: Callable[[SimHost], object]) -> None:
        self.world = world
        self.name = name
        self.index = index
        self.role = role
        self.is_single_client = role == "client" and not world.config.clients_share_host
        """Whether this is a client host that runs one call at a time."""
        self.program = program
        self.version = ""
        self.began = 0.0  # when the current incarnation started, by its own wall clock
        self.login = Login()
        """The cookies and headers with which a client on this host starts."""
        self.handle_type: type[SimHost] = SimHost
        self.disk: DiskImage = DiskImage(world.config.persistence)
        self.disk_troubles = ActiveDiskEffects()
        self.lost_durable_data = False  # whether a fault has destroyed data that was, or seemed, durable
        self.last_loss = UnsyncedLoss(0, 0)  # the effect of the latest power loss
        self.external_cuts = 0  # how many active partitions cut it off from outsiders or clients
        self.slow = 0.0  # seconds that the machine pauses after each slice
        self.memory_limits = MemoryLimits()
        self.clock = MachineClock(self)
        self.last_uuid = 0
        # `interpose/` creates these three on first use, and has a typed accessor for each.
        self.files: Any = None
        self.loggers: Any = None
        self.signals: Any = None
        self._threads: ThreadEngine | None = None
        """The thread engine of this incarnation, while it runs or waits for the end of `trio.run`."""
        self._app_state: AppState | None = None
        self.stack: NetworkStack | None = None
        self.instance: ProcessHostInstance | None = None
        self.processes: ProcessHostEngine | None = None
        """The engine of the latest incarnation, if this is a process host."""
        self.powered = True
        self.trio_variables: Mapping[RunVar[Any], Any] = {}
        """The initial run variables of a trio engine, which point trio's sockets at the simulated ones."""
        self.incarnation = 0
        self.handle: SimHost | None = None
        self.engine: Engine | None = None
        self.delays: DelaySource | None = None
        """The timing noise of this incarnation, if the run has any."""
        self.cancellations: HandlerCancellations | None = None
        """The faults that cancel handlers, from the first of them on."""
        self.stopping: Callable[[], None] | None = None
        """While the process shuts down after a fault's SIGTERM, the function to call when it has ended."""
        self.paused = False
        self.observed: dict[str, Value] = {}
        self.held: deque[Delivery] = deque()
        self.hits: dict[str, int] = {}
        self.affected: Counter[str] = Counter()
        """How often something met a fault, by name: `delayed`, `memory-limit`, `slow-disk`, `disk-full`, or a disk operation."""
        self.armed: dict[str, list[ArmedFault]] = {}
        self.wake_at = inf
        self.bound = -inf  # a lower bound on its next deadline, by its own clock
        self.wake_ticket = 0
        self.sends = 0
        self.addressee = ""  # the receiver of the last message, tracked only while a fault is armed
        self.deliveries = 0
        self.slices = 0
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

    coming_up = False  # only in a real run does a host take time to load its program

    def boot(self) -> None:
        """Create a new incarnation of the program.  It starts running in the machine's next slice."""
        self.incarnation += 1
        self._threads = self._app_state = self.processes = None
        self.delays = create_delay_source(self)
        self.batches = 0
        self.bound = -inf
        self.began = self.clock.timestamp()
        self.observed = {}
        handle = self.handle = self.handle_type(self)
        self.clock.begin(switched_on=not self.powered)
        self.powered = True
        main = partial(self.program, handle)
        if hasattr(self.program, "create_engine"):
            self.engine = self.processes = self.program.create_engine(self)
        elif self.world.config.loop == "trio" and inspect.iscoroutinefunction(self.program):
            self._start_trio(main)
        else:
            self._threads = ThreadEngine(self, main)
            self._use(self._threads)

    def _use(self, engine: InProcessEngine) -> None:
        assert self.handle is not None
        self.engine = self.handle.engine = engine

    def _start_trio(self, main: Callable[[], Any]) -> None:
        if self._app_state is None:
            self._use(TrioEngine(self, self.world.trap, main, self.trio_variables))
        else:
            self._use(TrioAppEngine(self, self.world.trap, main, self.trio_variables, self._app_state))

    def switch_engine(self) -> bool:
        """Replace the finished engine with its successor.  Return False if it has none, because the program has ended.

        The trio engine takes over when a plain function calls `trio.run` or returns a coroutine.  The thread engine takes over when
        `trio.run` ends, and to run the `atexit` hooks of a trio program.
        """
        assert self.engine is not None
        if self._threads is self.engine:
            return self._switch_to_trio(self._threads)
        return self._switch_to_threads(self.engine)

    def _switch_to_trio(self, threads: ThreadEngine) -> bool:
        start, threads.trio_main = threads.trio_main, None
        if start is None:
            return False
        if threads.in_trio_run:
            self.world.retire(self, threads)
        else:
            self._threads = None

        async def main() -> None:
            await start()

        self._app_state = threads.app_state
        self._start_trio(main)
        return True

    def _switch_to_threads(self, finished: Engine) -> bool:
        if not self.is_normal_end(finished.error()):
            return False
        if self._threads is None:
            if not state_of(self).exit_hooks:
                return False
            self._threads = ThreadEngine(self, lambda: None)
            self._threads.app_state = self._app_state
        self.world.retire(self, finished)
        self._threads.end_trio_run()
        self._use(self._threads)
        return True

    def is_normal_end(self, error: BaseException | None) -> bool:
        """Return True if a program that ended with `error` returned, or exited cleanly after a fault's SIGTERM."""
        return error is None or (self.stopping is not None and is_clean_exit(error))

    def suspend(self) -> None:
        """End the current slice early, if a program runs here."""
        if self.engine is not None:
            self.engine.suspend()

    def forget(self) -> None:
        """Drop all objects that the machine's programs created.  Call this only after the run."""
        if self.instance is not None:
            self.instance.close()
        self.handle = self.files = self.loggers = self.signals = self.stack = self.processes = None
        self.stopping = self._threads = self._app_state = self.delays = self.cancellations = None
        self.held.clear()
        self.armed.clear()

    def dissolve(self) -> None:
        """Break the reference cycles to itself and its world.  See `World.dissolve`."""
        self.world = proxy(self.world)
        self.clock._machine = proxy(self)
        self.trio_variables = {}
        vars(self).pop("entropy", None)

    def kernel(self) -> NetworkStack:
        """Return the machine's network stack, creating it on first use."""
        if self.stack is None:
            self.stack = NetworkStack(self)
        return self.stack

    def install(self, program: Callable[[SimHost], object], version: str) -> None:
        """Set the program that the next incarnation runs."""
        self.program, self.version = program, version

    def forbid_restart(self) -> None:
        """Keep the program from starting again, even in the recovery phase."""
        self.role = REMOVED

    def arm_everywhere(self, armed: dict[str, list[ArmedFault]]) -> None:
        """Replace the waiting faults with a table whose `get` each boundary calls."""
        self.armed = armed

    def disarm_all(self) -> None:
        """Unregister all waiting faults, or the table of `arm_everywhere`."""
        self.armed = {}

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

    def watch_stream(self, _server: str, port: int) -> Callable[[], bool]:
        """Return a test for whether the peer's end has cut the stream that this host receives on a local port."""
        connections = () if self.stack is None else self.stack.connections.values()
        peers = [each.other for each in connections if each.local[1] == port and each.other is not None]
        return lambda: any(peer.is_cut for peer in peers)

    def count_hit(self, event: str) -> None:
        """Count a hit on a named boundary (kill points and disk operations by name)."""
        self.hits[event] = self.hits.get(event, 0) + 1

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


class SimHost:
    """The Host protocol over a simulated machine, for one incarnation.

    A method that waits is awaited in a trio or asyncio task, and is an ordinary blocking call in a thread.  `engine` decides which.
    """

    __slots__ = ("_inbox", "_machine", "_receivers", "_replies", "_requests", "disk", "engine", "incarnation", "name", "peers", "world")

    engine: InProcessEngine
    """Not set for a process host, whose program never gets the handle."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.world = machine.world
        self.name = machine.name
        self.incarnation = machine.incarnation
        self.peers = tuple(name for name in machine.world.membership.members if name != machine.name)
        self.disk: SimDisk = SimDisk(self, machine)
        self._inbox: deque[Delivery] = deque()
        self._receivers: deque[Waiter] = deque()
        self._replies: dict[int, Waiter] = {}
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
            machine.world.targeting.hit(machine, "send", peer=to, body=body)
            if machine.handle is not self:
                return
        machine.world.network.send(machine, to, body, form, request)

    send = transmit
    """Send a plain message.  This is an alias, because a wrapper call would add 5% to the cost of a message."""

    def receive(self) -> Coroutine[Any, Any, Delivery]:
        """Wait for the next message; see the Host protocol."""
        return self.engine.call(self._receive())

    async def _receive(self) -> Delivery:
        inbox, receivers = self._inbox, self._receivers
        if inbox and not self.fenced:
            await self.engine.checkpoint()
        while not inbox or self.fenced:
            waiter = self.engine.create_waiter()
            receivers.append(waiter)
            try:
                message: Delivery | None = await waiter.wait()
            except BaseException:
                if waiter in receivers:
                    receivers.remove(waiter)
                raise
            if message is not None:
                return message
        return inbox.popleft()

    def arrive(self, message: Delivery) -> bool:
        """Deliver a message to this incarnation.  Return True if a task or thread was waiting for it."""
        message.receiver = self
        if message.form == REPLY:
            reply = self._replies.pop(message.request, None)
            return reply is not None and reply.give(message.body)
        receivers = self._receivers
        while receivers and self.engine.hands_over:
            if receivers.popleft().give(message):
                return True
        self._inbox.append(message)
        # Wake all receivers.  If only the first were woken, its cancellation would leave the message unread.
        waited = bool(receivers)
        while receivers:
            receivers.popleft().give(None)
        return waited

    def request(self, to: str, body: Value, *, timeout: float) -> Coroutine[Any, Any, Any]:
        """Send and wait for the reply; see the Host protocol."""
        if not timeout >= 0:
            raise ValueError("timeout must be non-negative")
        return self.engine.call(self._request(to, body, timeout))

    async def _request(self, to: str, body: Value, timeout: float) -> Value:
        self._requests += 1
        number = self._requests
        waiter = self._replies[number] = self.engine.create_waiter()
        try:
            self.transmit(to, body, REQUEST, number)
            reply: Value = await waiter.wait(None if timeout == inf else timeout)
        finally:
            self._replies.pop(number, None)
        if reply is TIMED_OUT:
            raise self.engine.create_timeout(f"{to} did not reply within {timeout:g} s")
        return reply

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

    def killpoint(self, name: str) -> Coroutine[Any, Any, None]:
        """Pass a named injection point; see the Host protocol."""
        return self.engine.call_at_once(self._pass_killpoint(name))

    async def _pass_killpoint(self, name: str) -> None:
        machine = self._machine
        if machine.handle is self:
            machine.count_hit(name)
            machine.world.event_log.passed_killpoint(machine, name)
            if machine.armed:
                machine.world.targeting.hit(machine, name)
                if machine.paused:
                    await self.engine.halt(forever=False)
        if machine.handle is not self:
            await self.engine.halt(forever=True)

    def __repr__(self) -> str:
        return f"<host {self.name}, incarnation {self.incarnation}{', dead' if self.fenced else ''}>"


_Method = TypeVar("_Method", bound=Callable[..., Coroutine[Any, Any, Any]])


def _run_by_engine(method: _Method) -> _Method:
    """Make a coroutine method of `SimDisk` a blocking call in a thread.  A task still awaits it."""

    @wraps(method)
    def call(self: SimDisk, *args: Any, **kwargs: Any) -> Any:
        return self._host.engine.call(method(self, *args, **kwargs))

    return cast("_Method", call)


class SimDisk:
    """The Disk protocol over a machine's disk image, for one incarnation.

    Each operation passes a checkpoint, then a boundary, and then takes effect.  A cancelled operation therefore has no effect.
    """

    __slots__ = ("_host", "_image", "_machine")

    def __init__(self, host: SimHost, machine: Machine) -> None:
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
        return self._attempt(operation, path, data, offset)

    def latency(self) -> float:
        """Draw the latency of the next operation, in seconds."""
        machine = self._machine
        machine.disk_begun += 1
        if machine.disk_troubles.slow:
            machine.affected["slow-disk"] += 1
        return machine.world.noise.disk(machine.name, machine.disk_begun) + machine.disk_troubles.slow

    def _boundary(self, operation: str) -> None:
        machine = self._machine
        if machine.handle is self._host:
            if self._image.mappings:
                self._image.absorb_stores()
            machine.disk_operations += 1
            event = f"disk:{operation}"
            hits = machine.hits
            hits[event] = hits.get(event, 0) + 1
            if machine.armed:
                machine.world.targeting.hit(machine, "disk", event)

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
        most = 0 if file.number in refused else min(needed - 1, -len(file.cached) % BLOCK if refused else needed)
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
        await self._begin("read", path)
        return self._image.read(path)

    @_run_by_engine
    async def write(self, path: str, data: bytes, offset: int | None = None) -> None:
        """Write `data` at `offset`, by default 0.  The rest of the file stays."""
        start = 0 if offset is None else offset
        if offset is not None:
            self._allow_tail(path)
        fits = await self._begin("write", path, data, start)
        self._image.write(path, start + self.write_offset, data[:fits])
        self._all_written(path, data, fits)
        if offset is None:
            file = self._image.file(path)
            self._machine.world.errors.tails.note_write(self._machine.name, file.number, path, len(data), file.cached)

    def _allow_tail(self, path: str) -> None:
        tails = self._machine.world.errors.tails
        if tails.longest and self._image.exists(path):
            tails.exempt(self._machine.name, self._image.file(path).number)

    @_run_by_engine
    async def append(self, path: str, data: bytes) -> None:
        """Write `data` at the end of a file."""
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
        self._allow_tail(path)
        await self._begin("truncate", path, offset=size)
        self._image.truncate(path, size)

    @_run_by_engine
    async def fsync(self, path: str) -> None:
        """Make content durable."""
        await self._begin("fsync", path)
        if not self.lies:
            self._image.fsync(path)

    @_run_by_engine
    async def fsync_directory(self, path: str = "") -> None:
        """Make names durable."""
        await self._begin("fsync_directory", path)
        if not self.lies:
            self._image.fsync_directory(path)

    @_run_by_engine
    async def rename(self, source: str, target: str) -> None:
        """Rename a file atomically."""
        await self._begin("rename", f"{source} -> {target}")
        self._image.rename(source, target)

    @_run_by_engine
    async def remove(self, path: str) -> None:
        """Remove a file."""
        await self._begin("remove", path)
        self._image.remove(path)

    @_run_by_engine
    async def exists(self, path: str) -> bool:
        """Return True if the file exists."""
        await self._begin("exists", path)
        return self._image.exists(path)

    @_run_by_engine
    async def list(self, path: str = "") -> Sequence[str]:
        """Return the sorted names in a directory."""
        await self._begin("list", path)
        return self._image.list(path)
