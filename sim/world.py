"""The world: virtual time, one heap of events, and the machines that they happen to.

Events are ordered by an explicit key, **(time, kind, source, sequence number of that source)**, never by order of insertion, so that
what happens does not depend on who asked first:

====  ==================  =======================================  =============================
kind  event               source                                   sequence number
====  ==================  =======================================  =============================
0     an action           (applied from outside, before all else)
1     a fault ends        the action's place in the schedule       how many it has caused so far
2     a message arrives   its sender                               the sender's count of sends
3     a kernel's timer    the host                                 how many its world has set so far
4     a host wakes        the host                                 -
5     somebody looks      (from outside; changes nothing)          -
====  ==================  =======================================  =============================

Processing an event runs a **slice** of at most one host: everything in it that is runnable, until it waits for time or messages
again.  Between events nothing moves, so `step`, `advance` and `run_until` are plain synchronous calls that work from a test, a
debugger, a notebook, or inside another event loop, and several worlds can be stepped in turn.

What happens is written down by `Chronicle`; who is meant, and what strikes at which boundary, is `Aim`'s business.
"""

from __future__ import annotations

import weakref
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from heapq import heapify, heappop, heappush
from math import inf
from typing import TYPE_CHECKING, Any

from ..properties.history import Event, Value
from ..properties.verdict import Monitor, Property, Verdict
from .clock import UPTIME
from .cpu import stand_still
from .digest import BLOCK, Digest
from .event_log import EventLog
from .fault_ends import FaultEnds
from .forwarding import Forward
from .fs.models import POSIX
from .injection import end as end_fault
from .interpose.host_signals import HostInterrupt
from .machine import Delivery, Machine
from .membership import REMOVED, SPARE, Roster
from .net.network import ARRIVAL, Network
from .noise import NoiseSource
from .payload import encode
from .record import LogLine
from .runtime.activation import Drive
from .runtime.finalizers import Estate
from .runtime.task_order import arrange
from .runtime.teardown import bury, collect, open_worlds
from .runtime.trio_driver import Engine, LivelockError, TaskTrap
from .runtime.watchdog import NeverYieldsError, watchdog
from .schedule import Noise
from .targeting import Targeting
from .trace import TraceEvent

if TYPE_CHECKING:
    from .fault import Fault
    from .scenario import Scenario

__all__ = ["World"]

FAULT_ENDS, TIMER, WAKE, LOOK = 1, 3, 4, 5

MAX_EVENTS = 3_000_000
"""A run with more events than this is stopped: something floods."""

COLLECT_EVERY = 2048
"""Blocks of the digest between two garbage collections within a run: a fixed point, since collections can run `__del__`."""

_WITHIN = "a world cannot be stepped from within one of its own hosts"

Entry = tuple[float, int, int, float, Callable[[Any], None], Any]


class World:
    """A simulated world.

    `programs` are the system's hosts; `clients` and `outsiders` are hosts that faults spare unless aimed at.  `noise` decides
    everything random; `tolerates` is how many system hosts may be impaired at once (None: any number).  `uptime` is for how many seconds,
    at most, machines have been on; with 0 all their clocks begin with the world, and are the same.
    `persistence` is the model of the disks (`fs/models.py`).
    """

    __slots__ = ("__dict__", "__weakref__", "event_log", "note", "now", "running", "stopped")
    """Attributes that every event reads are slots, for speed."""

    index = Forward[int]("event_log")
    history = Forward[list[Event]]("event_log")
    trace = Forward[list[TraceEvent] | None]("event_log")
    digest = Forward[Digest]("event_log")
    logs = Forward[list[LogLine]]("event_log")
    conditions = Forward[dict[str, bool]]("event_log")
    properties = Forward[list[Property]]("event_log")
    monitors = Forward[list[Monitor]]("event_log")
    verdict = Forward[Verdict | None]("event_log")
    violated = Forward[Monitor | None]("event_log")
    failed = Forward[Exception | None]("event_log")
    looks = Forward[Counter[int]]("event_log")
    next_index = Forward[Callable[[], int]]("event_log")
    last_checksum = Forward[Callable[[], int]]("event_log")
    record = Forward[Callable[..., None]]("event_log")
    traced = Forward[Callable[..., None]]("event_log")
    amend = Forward[Callable[..., None]]("event_log")
    escaped = Forward[Callable[..., None]]("event_log")
    observed = Forward[Callable[..., None]]("event_log")
    disk_operation = Forward[Callable[..., None]]("event_log")
    passed_killpoint = Forward[Callable[..., None]]("event_log")
    log = Forward[Callable[..., None]]("event_log")

    crossing = Forward[Machine | None]("targeting")
    cross = Forward[Callable[..., None]]("targeting")
    has_unsynced = Forward[Callable[[Machine], bool]]("targeting")

    members = Forward[tuple[str, ...]]("membership")
    spare = Forward[Callable[..., Machine | None]]("membership")
    add = Forward[Callable[..., None]]("membership")
    remove = Forward[Callable[..., None]]("membership")
    install = Forward[Callable[[Machine, str], None]]("membership")
    compromise = Forward[Callable[[str], tuple[str, ...]]]("membership")
    notice = Forward[Callable[[str], None]]("membership")

    def __init__(
        self,
        programs: Mapping[str, Callable[[Any], Awaitable[None]]],
        *,
        clients: Mapping[str, Callable[[Any], Awaitable[None]]] | None = None,
        outsiders: Mapping[str, Callable[[Any], Awaitable[None]]] | None = None,
        spares: Mapping[str, Callable[[Any], Awaitable[None]]] | None = None,
        seed: int = 0,
        noise: NoiseSource | None = None,
        settings: Mapping[str, Value] | None = None,
        tolerates: int | None = None,
        uptime: int = UPTIME,
        persistence: str = POSIX,
        trace: bool = False,
    ) -> None:
        self.now: float = 0.0
        """The virtual time in seconds."""
        self.running: Machine | None = None
        """The machine whose slice is running."""
        self.stopped: bool = False
        self.machines: dict[str, Machine] = {}
        self.scenario: Scenario | None = None
        self.event_log: EventLog = EventLog(self, trace=trace)
        self.note = self.event_log.note
        self.targeting: Targeting[Machine] = Targeting(self)
        self.membership: Roster[Machine] = Roster(self)
        self.seed: int = seed
        self.settings = dict(settings or {})
        self.noise = noise if noise is not None else NoiseSource(seed, Noise())
        self.tolerates = tolerates
        self.uptime = uptime
        self.persistence: str = persistence
        self.network: Network = Network(self)
        self.system: tuple[str, ...] = tuple(programs)
        self.slices = self.collections = 0
        self.heap: list[Entry] = []
        """What will happen, as a heap."""
        self._dead: list[tuple[Machine, Engine]] = []
        self._buried = False
        self.estate: Estate = Estate()
        self.trap = TaskTrap(partial(arrange, self))
        self.drive = Drive(self, self.trap)
        self._ends = 0
        self._looks = 0
        self._timers = 0
        self._at_calm: list[tuple[int, Callable[[], None]]] = []
        self.injected: dict[int, tuple[Fault, tuple[str, ...]]] = {}
        """Each fault that has taken effect and the hosts that it hit, by the position of its action."""
        self.fault_ends = FaultEnds()
        self.on_death: Callable[[Machine], None] = lambda _machine: None
        self.choose_keep: Callable[[Machine, str], str] = lambda _machine, keep: keep
        """Returns the `keep` that a power loss uses.  A search over disk states replaces it."""
        self.strike_index: int | None = None
        self.strike_action = 0
        self.striking: Fault | None = None
        for role, group in (("system", programs), ("client", clients or {}), ("outsider", outsiders or {}), (SPARE, spares or {})):
            for name, program in group.items():
                if name in self.machines:
                    raise ValueError(f"two hosts are called {name!r}: names are addresses and must differ")
                self.machines[name] = Machine(self, name, len(self.machines), role, program)
        open_worlds.add(self)

    def boot(self) -> None:
        """Start every host; their programs run once time is let pass."""
        for machine in self.machines.values():
            if machine.role != SPARE:
                self.start(machine)

    def resolve(self, target: str) -> Machine | None:
        """Return the live machine that a host name or a role refers to, or None.  See `Targeting.resolve`."""
        return self.targeting.resolve(target)

    def resolve_several(self, target: str, key: int) -> list[Machine]:
        """Return the live machines that a target such as `majority` refers to.  See `Targeting.resolve_several`."""
        return self.targeting.resolve_several(target, key)

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Value) -> int:
        """Record an incident of one host, or of the whole run if `host` is None.  Return its index."""
        return self.event_log.emit(kind, host, cause, detail)

    def fail(self, error: Exception) -> None:
        """End the run because a fault or a property raised `error`.  See `EventLog.fail`."""
        self.event_log.fail(error)

    # -- stepping ---------------------------------------------------------------------------------

    def step(self) -> bool:
        """Process one event.  False if there is none, or the run was stopped."""
        with self.drive:
            return self._step(inf)
        return False  # the watchdog broke it off

    def advance(self, seconds: float) -> None:
        """Let virtual time pass: process every event up to and including that instant."""
        until = self.now + seconds
        with self.drive:
            self.run_to(until, last=True)

    def advance_before(self, time: float) -> None:
        """Process every event strictly before `time`, then set the clock to it: an action at `time` comes next."""
        with self.drive:
            self.run_to(time)

    def run_until(self, predicate: Callable[[], bool], *, within: float) -> bool:
        """Process events until the predicate holds, at most `within` virtual seconds.  True if it held."""
        until = self.now + within
        with self.drive:
            while not predicate():
                if not self._step(until):
                    break
            else:
                return True
        if not self.stopped:
            self.now = max(self.now, until)
        return predicate()

    def settle(self, *, within: float = 60.0) -> bool:
        """Process events until no message is under way and no host has anything left to do but sleep.  True if it settled."""
        return self.run_until(lambda: not any(entry[1] == ARRIVAL or entry[0] <= self.now for entry in self.heap), within=within)

    def run_to(self, until: float, *, last: bool = False) -> None:
        """For whoever drives the world already: process every event before an instant, then set the clock to it.

        Those of the instant itself are processed as well if they are to come `last`.
        """
        if self.running is not None:
            raise RuntimeError(_WITHIN)
        heap, entries = self.heap, self.event_log.digest.entries
        while heap and not self.stopped:
            time = heap[0][0]
            if time >= until and (time > until or not last):
                break
            entry = heappop(heap)
            self.now = time
            entry[4](entry[5])
            if len(entries) >= BLOCK:
                self._digest()
        if until > self.now and not self.stopped:
            self.now = until

    def _step(self, until: float) -> bool:
        heap = self.heap
        if not heap or heap[0][0] > until or self.stopped:
            return False
        if self.running is not None:
            raise RuntimeError(_WITHIN)
        entry = heappop(heap)
        self.now = entry[0]
        entry[4](entry[5])
        if len(self.event_log.digest.entries) >= BLOCK:
            self._digest()
        return True

    def _digest(self) -> None:
        """Digest what has been noted; now and then collect garbage, and see whether this will ever end."""
        self.event_log.digest.flush()
        if len(self.event_log.digest.blocks) % COLLECT_EVERY == 0:
            self.collections += 1
            collect(self)
        if max(self.event_log.index, len(self.event_log.digest.blocks) * BLOCK) > MAX_EVENTS:
            self._give_up()

    def _give_up(self) -> None:
        busiest = max(self.machines.values(), key=lambda machine: (machine.sends + machine.wake_ticket, machine.name))
        where = busiest.engine.where() if busiest.engine is not None else ""
        message = f"the run was ended after {MAX_EVENTS:,} events: something floods; {busiest.name} sent and slept most"
        self.crash(busiest, "Flood", message, where, ())
        self.stopped = True

    def look_at(self, time: float, look: Callable[[], None]) -> None:
        """Call `look` once everything up to and including `time` has happened; it must not change anything."""
        self._looks += 1
        heappush(self.heap, (time, LOOK, 0, self._looks, self._end, look))

    # -- the heap ---------------------------------------------------------------------------------

    def schedule_delivery(self, time: float, source: int, sequence: float, message: Delivery, target: Machine) -> None:
        """A message will arrive."""
        heappush(self.heap, (time, ARRIVAL, source, sequence, self.network.arrive, (message, target)))

    def schedule_timer(self, time: float, machine: Machine, call: Callable[[], None]) -> None:
        """A kernel has something to do later."""
        self._timers += 1
        heappush(self.heap, (time, TIMER, machine.index, self._timers, self._end, call))

    def schedule_end(self, time: float, action: int, end: Callable[[], None]) -> None:
        """A fault will end."""
        self._ends += 1
        heappush(self.heap, (time, FAULT_ENDS, action, self._ends, self._end, self.fault_ends.track(self, end)))

    def end_later(self, duration: float, end: Callable[[], None]) -> None:
        """The fault that is striking now will end after `duration` seconds, or with the calm phase if that is 0."""
        guarded = partial(end_fault, self.striking, end, self)
        if duration:
            self.schedule_end(self.now + duration, self.strike_action, guarded)
        else:
            self._at_calm.append((self.strike_action, self.fault_ends.track(self, guarded)))

    def tell(self, host: str, body: Value) -> None:
        """Send a host a message from outside the world, which arrives at once."""
        machine = self.machines[host]
        self._ends += 1
        message = Delivery("world", host, body, 0, 0, self.event_log.index, self.now)
        self.note((13, self.now, machine.index, encode(body, "world", host)))
        self.schedule_delivery(self.now, -1, self._ends, message, machine)

    def _end(self, end: Callable[[], None]) -> None:
        end()

    @property
    def troubled(self) -> bool:
        """Whether a fault has not ended."""
        return bool(self._at_calm) or any(entry[1] == FAULT_ENDS for entry in self.heap)

    def end_faults(self) -> None:
        """Let every fault that has not ended end now, in the order in which they would have; also what comes of that, such as restarts."""
        with self.drive:
            while ending := sorted(entry for entry in self.heap if entry[1] == FAULT_ENDS):
                self.heap[:] = [entry for entry in self.heap if entry[1] != FAULT_ENDS]
                heapify(self.heap)
                for entry in ending:
                    entry[4](entry[5])
            for _action, end in self._at_calm:
                end()
            self._at_calm.clear()

    def end_early(self, selects: Callable[[Fault, tuple[str, ...]], bool]) -> tuple[str, ...]:
        """End now each lasting fault for which `selects(fault, hosts)` is true.  Return the hosts that those faults had hit."""
        selected = {action for action, (fault, hosts) in self.injected.items() if selects(fault, hosts)}
        selected.add(self.strike_action)  # a fault that ends in stages registers the later ones under the current action
        ended: list[int] = []
        while True:
            timed = sorted(entry for entry in self.heap if entry[1] == FAULT_ENDS and entry[2] in selected)
            ends = [*((entry[2], entry[5]) for entry in timed), *(each for each in self._at_calm if each[0] in selected)]
            if not ends:
                return tuple(dict.fromkeys(host for action in ended if action in self.injected for host in self.injected[action][1]))
            self.heap[:] = [entry for entry in self.heap if entry[1] != FAULT_ENDS or entry[2] not in selected]
            heapify(self.heap)
            self._at_calm[:] = [each for each in self._at_calm if each[0] not in selected]
            for action, end in ends:
                ended.append(action)
                end()

    # -- slices -----------------------------------------------------------------------------------

    def run_now(self, machine: Machine) -> None:
        """Run one slice of a host from outside the heap."""
        with self.drive:
            self.run(machine)

    def run(self, machine: Machine) -> None:
        """Run one slice of a host, and note when it wants to be woken."""
        engine = machine.engine
        if engine is None or machine.paused:
            return
        if self.running is not None:
            # Within another host's slice, as when a fault at its boundary resumes this one: as soon as that slice is over.
            self.wake(machine, self.now)
            return
        clock = machine.clock
        if clock.drifts:
            clock.update()
        self.running = machine
        self.slices += 1
        try:
            deadline = engine.slice()
        except BaseException as error:  # noqa: BLE001  # of the event loop, not of the program in it
            self._broken(machine, engine, error)
            return
        self.running = None
        if watchdog.alarmed and self.drive.check():
            engine.halted = engine.poisoned = True
            deadline = None
        if self.event_log.failed is not None:
            raise self.event_log.failed
        if deadline is None:
            if engine.poisoned:
                return
            deadline = inf
        if clock.blocked or machine.slow:
            stand_still(self, machine)
        if engine.finished:
            self._exited(machine, engine.error())
        elif deadline != machine.bound or machine.wake_at == inf:
            machine.bound = deadline
            moment = clock.in_world(deadline)
            if moment < machine.wake_at:
                self.wake(machine, moment)

    def exit_now(self, machine: Machine, why: str) -> None:
        """A program has ended its process on the spot."""
        if machine.alive:
            self.crash(machine, "Exit", why, "", ())
            self._stop(machine)

    def _broken(self, machine: Machine, engine: Engine, error: BaseException) -> None:
        """A slice did not end by itself: the host spins, was broken off or interrupted, or its program damaged its event loop."""
        self.running = None
        cause = self.drive.culprit(error.__cause__ or error)
        if isinstance(error, LivelockError):
            self.crash(machine, "LivelockError", str(error), engine.where(), ())
        elif not self.drive.check():
            if isinstance(cause, KeyboardInterrupt | NeverYieldsError) and not isinstance(cause, HostInterrupt):
                raise cause
            where, lines = self.drive.describe(cause)
            self.crash(machine, type(cause).__name__, self.drive.text(cause), where, lines)
        if machine.engine is engine:
            self._stop(machine)

    def wake(self, machine: Machine, deadline: float) -> None:
        """Plan the next slice of a host."""
        machine.wake_at = deadline
        machine.wake_ticket += 1
        if deadline < inf:
            heappush(self.heap, (deadline, WAKE, machine.index, machine.wake_ticket, self._woken, (machine, machine.wake_ticket)))

    def _woken(self, item: tuple[Machine, int]) -> None:
        machine, ticket = item
        if machine.wake_ticket != ticket:
            return
        machine.wake_at = inf
        engine = machine.engine
        if engine is None or machine.paused:
            return
        deadline = engine.next_deadline()
        if deadline > -inf:
            # It may have moved since this wake-up was planned; asking costs, so only now.
            deadline = machine.clock.in_world(deadline)
            if deadline > self.now:
                self.wake(machine, deadline)
                return
        self.note((4, self.now, machine.index))
        self.run(machine)

    # -- life and death ---------------------------------------------------------------------------

    def start(self, machine: Machine) -> None:
        """Begin the first program of a machine."""
        machine.boot()
        self.event_log.emit("start", machine.name, None, {"incarnation": machine.incarnation})
        self.wake(machine, self.now)

    def kill(self, machine: Machine, *, keep: str | None = None, cause: int | None = None) -> str:
        """Stop a host for ever where it stands.

        Without `keep` only the process dies: peers' messages are lost, the disk keeps what was written.  With it the machine
        loses power and the disk keeps what `keep` says (see `fs/power_loss.py`).  Returns what to tell people about the disk.
        """
        assert machine.alive
        kept = ""
        if keep is not None:
            survived, pending = machine.disk.power_loss(self.choose_keep(machine, keep))
            kept = f"kept {survived} of {pending} units not yet synced"
        kind = "kill" if keep is None else "power-loss"
        self.event_log.emit(kind, machine.name, cause, {"mode": "process" if keep is None else "power", "kept": kept})
        if keep is not None:
            machine.powered, machine.stack = False, None
        self._stop(machine)
        return kept

    def _stop(self, machine: Machine) -> None:
        engine, handle = machine.engine, machine.handle
        assert engine is not None
        assert handle is not None
        machine.engine = machine.handle = None
        machine.paused = False
        machine.held.clear()
        if machine.disk.mappings:
            machine.disk.absorb_stores(unmap=True)
        machine.wake_ticket += 1
        machine.wake_at = inf
        if machine.stack is not None:
            machine.stack.process_killed()
        if self.running is machine:
            engine.poison(self.trap)
        self._dead.append((machine, engine))
        self.on_death(machine)

    def restart(self, machine: Machine, cause: int | None = None) -> None:
        """Begin the program of a dead host again, with what its disk kept."""
        if not machine.alive and machine.role not in (SPARE, REMOVED):
            machine.boot()
            self.event_log.emit("restart", machine.name, cause, {"incarnation": machine.incarnation})
            self.wake(machine, self.now)

    def pause(self, machine: Machine, cause: int | None = None) -> None:
        """Stop a host as SIGSTOP does: messages wait, time passes."""
        machine.paused = True
        if self.running is machine and machine.engine is not None:
            machine.engine.suspend(self.trap)
        self.event_log.emit("pause", machine.name, cause, {})

    def resume(self, machine: Machine, cause: int | None = None) -> None:
        """Let a paused host go on: it sees the time that passed and the messages that waited."""
        if machine.paused:
            machine.paused = False
            self.event_log.emit("resume", machine.name, cause, {})
            with self.drive:
                while machine.held and not machine.paused:
                    self.network.arrive((machine.held.popleft(), machine), held=True)
            if machine.engine is not None:
                self.wake(machine, max(self.now, machine.clock.in_world(machine.engine.next_deadline())))

    def _exited(self, machine: Machine, error: BaseException | None) -> None:
        if machine.stack is not None:
            machine.stack.process_ended()
        if error is None:
            self.event_log.emit("exit", machine.name, None, {})
        else:
            error = self.drive.culprit(error)
            if isinstance(error, KeyboardInterrupt) and not isinstance(error, HostInterrupt):
                self._stop(machine)
                raise error
            where, lines = self.drive.describe(error)
            self.crash(machine, type(error).__name__, self.drive.text(error), where, lines)
        self._stop(machine)

    def crash(self, machine: Machine, error: str, message: str, where: str, lines: Sequence[str]) -> None:
        """Node code failed in a way that nobody declared: the run has an invalid verdict."""
        self.incident("crash", machine.name, error=error, message=message, where=where, traceback=tuple(lines))

    def bury(self) -> None:
        """Free every dead program, and the living ones: the run is over and nothing of it will be stepped again."""
        if self._buried:
            return
        self.stopped = True
        for machine in self.machines.values():
            if machine.engine is not None:
                self._dead.append((machine, machine.engine))
                machine.engine = machine.handle = None
        bury(self, self._dead)
        self.heap.clear()
        self._buried = True

    def dissolve(self) -> None:
        """Let nothing of a buried world hold it: it is freed with the last reference from outside, and not by a later collection."""
        for machine in self.machines.values():
            machine.dissolve()
        self.network.dissolve()
        self.event_log.world = self.targeting.world = self.membership.owner = weakref.proxy(self)
        self.on_death = lambda _machine: None
        self.trap = TaskTrap(lambda _batch: None)
        self.drive = nullcontext()  # type: ignore[assignment]  # nothing will ever happen in it

    def __del__(self) -> None:
        # A world that is merely dropped is buried before its programs are freed, so that what they then do is fenced and silent.
        # The collector finalises older objects first, and a world is older than its programs.
        if self._dead or any(machine.engine is not None for machine in self.machines.values()):
            self.bury()
