"""The `World` that faults act on in a real run, by killing and pausing processes and cutting links.

A fault with `for_real` set runs the same code as in the simulator, because both worlds are a `FaultWorld`.  Other faults, such as clock
drift, have no effect here, and their outcome reports that.
"""

import signal
import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Protocol, TypeGuard

import trio

from ..properties.history import Value
from ..sim.base.exit_status import CLEAN_STATUSES
from ..sim.fault import Fault, FaultOutcome
from ..sim.faults import Flap, Partition, Swizzle
from ..sim.injecting.fault_ends import FaultEnds, bind_end
from ..sim.injecting.membership import REMOVED, SPARE, Membership, Roster
from ..sim.session.injection import call_strike, outcome_detail
from .control_channel import BoundaryHit, HostEvent
from .event_log import RealEventLog
from .machine import RealMachine
from .network import RealNetwork

if TYPE_CHECKING:
    from ..sim.fault_world import FaultWorld
    from ..sim.scenario import Scenario

__all__ = ["BOOT_TIMEOUT", "RealWorld"]

BOOT_TIMEOUT = 30.0
"""The seconds that a process may take to load its program."""

FLUSH_INTERVAL = 0.01
"""The seconds between attempts to flush queued messages to the processes."""

_NOT_FOR_REAL = FaultOutcome("nothing", detail="cannot be injected in a real run")
_CLIENT_SOCKETS = "cuts the messages of clients, but not sockets that they open themselves"


class _RealFault(Protocol):
    def strike(self, world: FaultWorld[RealMachine]) -> FaultOutcome: ...


def _is_for_real(fault: Fault) -> TypeGuard[_RealFault]:
    """Return True if the fault declares that it needs no simulator.  A test compares that with the signature of each bundled kind."""
    return fault.for_real


class RealWorld(Membership[RealMachine]):
    """The processes, links and active faults of a real run.  `tolerates` is the fault budget, as in the simulator's `World`."""

    def __init__(
        self, machines: Mapping[str, RealMachine], scenario: Scenario, nursery: trio.Nursery, *, seed: int, tolerates: int | None
    ) -> None:
        super().__init__()
        self.machines = dict(machines)
        self.system = tuple(name for name, machine in machines.items() if machine.role == "system")
        self.clients = scenario.client_names()
        self.seed = seed
        self.tolerates = tolerates
        self.max_faulty = scenario._kp_limit_faulty()
        self.scenario = scenario
        self.membership: Roster[RealMachine] = self  # faults reach `Roster` through this name
        self.diary = RealEventLog()
        self.network = RealNetwork(self._broadcast_cuts)
        self.failed: Exception | None = None
        self.over = False
        self.strike_index: int | None = None
        self.strike_action = 0
        self.striking: Fault | None = None
        self._nursery = nursery
        self._pending: dict[int, Callable[[], None]] = {}
        self.fault_ends = FaultEnds()
        self._ends = 0

    @property
    def now(self) -> float:
        """The seconds since the run began."""
        return time.monotonic() - self.diary.began

    def incident(self, kind: str, host: str | None = None, cause: int | None = None, **detail: Value) -> int:
        """Record an incident at the current time and return its arrival number."""
        return self.diary.write(self.now, kind, host, detail, cause)

    def fail(self, error: Exception) -> None:
        """Record an error raised by a fault.  The first such error ends the run."""
        self.failed = self.failed or error

    # -- starting and stopping --------------------------------------------------------------------

    def boot(self, machine: RealMachine, ready: Callable[[], None]) -> None:
        """Start a process, and call `ready` once it has loaded its program."""
        news = machine.start_process(self.network.cuts)
        self._nursery.start_soon(self._read_process_reports, machine, news, ready)

    async def _read_process_reports(self, machine: RealMachine, news: trio.socket.SocketType, ready: Callable[[], None]) -> None:
        incarnation = machine.incarnation
        reported_exit = False

        def on_event(happening: HostEvent) -> None:
            nonlocal reported_exit
            if happening.kind == "ready":
                ready()
                return
            if happening.clean_exit and machine.stopping is not None:
                happening = HostEvent(happening.time, "exit", {})
            if happening.kind == "observe":
                machine.observed.update(happening.detail)
            reported_exit = reported_exit or happening.kind in ("exit", "crash")
            self.diary.append_host_event(machine.name, incarnation, happening)

        def on_injection_point(point: BoundaryHit) -> None:
            if machine.alive and machine.incarnation == incarnation:
                self.hit(machine, *point.boundaries)
                machine.release_from_injection_point()

        await machine.read_reports(news, on_event, on_injection_point)
        was_stopping = machine.stopping is not None
        status = machine.reap()
        if status is None or reported_exit:
            return
        if was_stopping and status == -signal.SIGTERM:
            self.incident("kill", machine.name, mode="process", kept="")
        elif was_stopping and status in CLEAN_STATUSES:
            self.incident("exit", machine.name)
        else:
            message = f"the process ended with status {status}; what it printed is in {machine.folder}"
            self.incident("crash", machine.name, error="Exit", message=message, where="", traceback=())

    def start(self, machine: RealMachine) -> None:
        """Start a machine for the first time."""

        def on_loaded() -> None:
            self.incident("start", machine.name, incarnation=1)
            machine.start_program()

        self.boot(machine, on_loaded)

    def kill(self, machine: RealMachine, *, keep: str | None = None, cause: int | None = None) -> str:
        """Kill a host's process.  A power loss acts like a kill here, because unsynced writes cannot be discarded."""
        assert machine.alive
        moment = machine.kill()
        kept = "" if keep is None else "as a kill: what a real machine had cached stays"
        kind = "kill" if keep is None else "power-loss"
        detail = {"mode": "process" if keep is None else "power", "kept": kept}
        self.diary.write(moment - self.diary.began, kind, machine.name, detail, cause)
        return kept

    def terminate(self, machine: RealMachine, cause: int | None = None) -> None:
        """Send SIGTERM to a live host's process."""
        self.incident("sigterm", machine.name, cause)
        machine.terminate()

    def restart(self, machine: RealMachine, cause: int | None = None) -> None:
        """Restart a host that is down.  It counts as up once its process has loaded the program."""
        if machine.state == "down" and machine.role not in (SPARE, REMOVED):
            machine.state = "starting"
            self._nursery.start_soon(self._restart, machine, cause)

    async def _restart(self, machine: RealMachine, cause: int | None) -> None:
        await machine.silent.wait()
        if self.over:
            return

        def on_loaded() -> None:
            self.incident("restart", machine.name, cause, incarnation=machine.incarnation)
            machine.start_program()

        self.boot(machine, on_loaded)

    async def flush_queues_forever(self) -> None:
        """Keep flushing queued messages to the processes until cancelled."""
        while True:
            await trio.sleep(FLUSH_INTERVAL)
            for machine in self.machines.values():
                machine.flush_queue()

    def pause(self, machine: RealMachine, cause: int | None = None) -> None:
        """Pause a host with SIGSTOP."""
        machine.stop(on=True)
        self.incident("pause", machine.name, cause)

    def resume(self, machine: RealMachine, cause: int | None = None) -> None:
        """Resume a paused host with SIGCONT."""
        if machine.paused:
            self.incident("resume", machine.name, cause)
            machine.stop(on=False)

    def _broadcast_cuts(self) -> None:
        for machine in self.machines.values():
            machine.cut(self.network.cuts)

    # -- faults -----------------------------------------------------------------------------------

    def strike(self, number: int, fault: Fault) -> tuple[int, FaultOutcome]:
        """Inject a fault now.  Return its incident's arrival number and its outcome."""
        target = str(getattr(fault, "target", getattr(fault, "issuer", "")))
        outer = self.strike_index, self.strike_action, self.striking
        index = self.strike_index = self.incident("strike", None, None, action=number, fault=fault.kind(), target=target)
        self.strike_action, self.striking = number, fault
        strike = partial(fault.strike, self) if _is_for_real(fault) else None
        result = _NOT_FOR_REAL if strike is None else call_strike(fault, number, self, strike)
        if result.effect == "struck" and isinstance(fault, Partition | Flap | Swizzle) and fault.separates(self.clients):
            result = FaultOutcome(result.effect, result.hosts, _CLIENT_SOCKETS)
        self.diary.amend(index, outcome_detail(result))
        self.strike_index, self.strike_action, self.striking = outer
        return index, result

    def schedule_timer(self, time: float, _machine: RealMachine, call: Callable[[], None]) -> None:
        """Call `call` at `time`, in seconds since the run began."""
        self._nursery.start_soon(self._call_at, time, call)

    def schedule_end(self, time: float, _action: int, end: Callable[[], None]) -> None:
        """Call `end` at `time` to end a fault, or earlier if the recovery phase begins."""
        self._ends += 1
        self._pending[self._ends] = self.fault_ends.track(self, end)
        self._nursery.start_soon(self._call_at, time, partial(self._end_fault, self._ends))

    def end_later(self, duration: float, end: Callable[[], None]) -> None:
        """End the fault being injected after `duration` seconds, or at the recovery phase if `duration` is 0."""
        guarded = bind_end(end, self)
        if duration:
            self.schedule_end(self.now + duration, self.strike_action, guarded)
        else:
            self._ends += 1
            self._pending[self._ends] = self.fault_ends.track(self, guarded)

    def watch_effect(self, _action: int, _count: Callable[[], int]) -> Callable[[], None]:
        """Watch nothing.  The supervisor cannot see what a fault changes inside a process, so every injected fault counts as effective."""
        return lambda: None

    @property
    def troubled(self) -> bool:
        """True while any fault is active."""
        return bool(self._pending) or self.is_any_stopping()

    def end_faults(self) -> None:
        """End all active faults now.  While a host shuts down, the stages that they schedule wait for the next call."""
        while self._pending:
            for number in list(self._pending):
                self._end_fault(number)
            if self.is_any_stopping():
                return

    def is_any_stopping(self) -> bool:
        """Return True while a host shuts down after SIGTERM."""
        return any(machine.stopping is not None for machine in self.machines.values())

    async def _call_at(self, time: float, call: Callable[[], None]) -> None:
        await trio.sleep(max(time - self.now, 0.0))
        try:
            call()
        except Exception as error:  # noqa: BLE001  # faults may be user code
            self.fail(error)

    def _end_fault(self, number: int) -> None:
        end = self._pending.pop(number, None)
        if end is not None:
            try:
                end()
            except Exception as error:  # noqa: BLE001  # faults may be user code
                self.fail(error)

    # -- interface for scenarios ------------------------------------------------------------------

    def tell(self, host: str, body: Value) -> None:
        """Send a host a message from outside the system under test."""
        self.machines[host].tell(body)
