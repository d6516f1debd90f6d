"""The baseline run of a crash sweep, which asks a callback at every injection point whether to crash there.

Such a crash has the same effect as the equivalent action of a schedule.  The tests in `tests/explore/crashes` compare the digests.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from ...properties.history import History
from ...properties.verdict import Status
from ...sim.base.disk_points import WRITE
from ...sim.base.marks import make_mark
from ...sim.interpose import current as running
from ...sim.record import Record
from ...sim.recording import check_events, property_name
from ...sim.schedule import UNSYNCED, Action
from ...sim.session import LINGER, Session
from ...sim.threaded import as_real_thread
from ..crash_points.points import Crash, Point, crash_action

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["AFTER", "BaselineRun"]

AFTER = 1
"""The number of workload calls to make after a crash.  Few are needed to show that the system works again, and each costs time."""

QUIET, LOOK = 0.6, 0.1
"""A run has settled after `QUIET` virtual seconds without history events or disk operations.  It is polled every `LOOK` seconds."""


class BaselineRun(Session):
    """A session that calls `ask` at every injection point of `hosts`.

    `ask` receives the point and its machine.  It returns the crash to inject there, or None.
    """

    hosts: frozenset[str]
    ask: Callable[[Point, Machine], Crash | None]
    again = False
    """If True, keep calling `ask` after a crash."""
    patient = True
    """If True, the recovery phase runs in full, so the digest equals a replay's.  If False, it ends once the run has settled."""

    def follow(self, calls: Sequence[Action], hosts: frozenset[str], ask: Callable[[Point, Machine], Crash | None]) -> None:
        """Apply the workload's calls.  After a crash, make only `AFTER` more calls."""
        self.hosts, self.ask = hosts, ask
        self.crashes: list[Crash] = []
        self.hits: Counter[tuple[str, str]] = Counter()
        self.calls = 0
        self.last = len(calls)
        self.watch()
        with self.world.drive:
            for call in calls:
                if self.calls >= self.last:
                    break
                busy = self._clients.skipped
                self.apply(call)
                self.calls += 1
                if self.crashes:
                    self.last += self._clients.skipped - busy  # a call that a blocked client skipped does not count

    def watch(self) -> None:
        """Start calling `ask` at every injection point."""
        for name in self.hosts:
            self.world.machines[name].arm_everywhere(_ArmedEverywhere(self))

    def visit_point(self, machine: Machine, event: str) -> bool:
        """Handle a host reaching an injection point.  Return True if the host should crash there."""
        self.hits[machine.name, event] += 1
        point = Point(machine.name, event, self.hits[machine.name, event], self.world.now, str(machine.observed.get("phase", "")))
        with running.outside(), as_real_thread():
            try:
                crash = self.ask(point, machine)
            except Exception as error:  # noqa: BLE001  # raised here, it would reach the host's code, which might swallow it
                self.world.fail(error)
                return False
        if crash is None:
            return False
        self.crashes.append(crash)
        self.last = self.calls + AFTER + 1  # one more for the call in progress
        return True

    def strike(self) -> None:
        """Inject the most recently chosen crash, exactly as a schedule's action would."""
        number = len(self.crashes) - 1
        self._injector.strike(number, crash_action(self.crashes[number]))
        if not self.again:
            for name in self.hosts:
                self.world.machines[name].disarm_all()

    def conclude(self) -> Record:
        """Run the recovery phase and return the record.  The world may not be freed, so the process should exit afterwards."""
        record = self._judge()
        # The crashes were not applied as actions, but the check of recovery replays the schedule.
        schedule = record.schedule.replace(actions=(*map(crash_action, self.crashes), *record.schedule.actions))
        return self._check_recovery(msgspec.structs.replace(record, schedule=schedule))

    def _judge(self) -> Record:
        """Run the recovery phase and collect the verdicts of the properties.

        If a shortened recovery phase does not end with a valid verdict, wait for the full length and check again.  The system may only need
        more time.
        """
        self.calm()
        record = self._make_record()
        if not self._may_shorten() or self.stopped or record.status is Status.VALID:
            return record
        with self.world.drive:
            self.world.advance(self.scenario.calm)
            self._hooks.prolong_phase(self.world)
            self._call_final_operations()
        history = self.world.event_log.history
        verdicts = tuple(check_events(each, history) for each in self.properties)
        marks = {property_name(each): make_mark(verdict) for each, verdict in zip(self.properties, verdicts, strict=True)}
        return msgspec.structs.replace(record, history=History.simulated(history), verdicts=verdicts, marks=marks)

    def _may_shorten(self) -> bool:
        """Return True if the recovery phase may end early.  It may not if the scenario sets the length of its runs."""
        return not self.patient and not self._header.until_return and self.scenario.run_for is None

    def _calm_down(self) -> None:
        if not self._may_shorten() or not self.crashes:  # a crash may still occur during the last calls
            super()._calm_down()
            return
        world = self.world
        self._recovery.mark_start()
        world.noise.calm()
        world.end_faults()
        for machine in world.machines.values():
            machine.disarm_all()
            world.restart(machine)
        self._settle(LINGER + self.scenario.calm)
        self._hooks.prolong_phase(world)
        self._call_final_operations()

    def _settle(self, within: float) -> None:
        """Advance time by at most `within` seconds, until no call is open and the run has been quiet for `QUIET` seconds."""
        world = self.world
        end, seen, since = world.now + within, (-1, -1), world.now
        while world.now < end and not self.stopped:
            world.advance(LOOK)
            state = len(world.event_log.history), sum(machine.disk_operations for machine in world.machines.values())
            if state != seen:
                seen, since = state, world.now
            elif world.now - since >= QUIET and not self._clients.has_open_call():
                return

    def _call_final_operations(self) -> None:
        """Read the written keys back, and call the scenario's final operations."""
        self._recovery.read_back()
        self._recovery.call_finals()


class _ArmedEverywhere(dict[str, Any]):
    """A replacement for `Machine.armed` that has a pending trigger at every injection point."""

    def __init__(self, trunk: BaselineRun) -> None:
        super().__init__(trunk=())  # must not be empty, or the machine skips the lookup
        self._trunk = trunk

    def get(self, event: str, default: Any = None) -> Any:
        """Return the triggers that wait for this event."""
        return default if event in ("disk", WRITE, UNSYNCED) else (_Trigger(self._trunk, event),)


class _Trigger:
    """A stand-in for an armed fault, with only the attributes that `Targeting.hit` uses."""

    number = 0
    remaining = 1

    def __init__(self, trunk: BaselineRun, event: str) -> None:
        self._trunk = trunk
        self.event = event
        self.strike = trunk.strike

    def counts(self, machine: Machine) -> bool:
        """Return True if a crash should be injected at this point."""
        return self._trunk.visit_point(machine, self.event)
