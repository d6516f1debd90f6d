"""The run that all crashes have in common, which stops at every boundary and asks what to do there.

What a crash changes is what the same crash changes as an action of a schedule: `tests/explore/crashes` compares the digests.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from ...properties.history import History
from ...properties.verdict import Status
from ...sim.interpose import current as running
from ...sim.monitoring import judged
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Action, Schedule
from ...sim.session import LINGER, Session
from ...sim.targeting import UNSYNCED
from .points import Crash, Point, injected

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["AFTER", "Trunk"]

AFTER = 1
"""Calls of the workload that still come after a crash: whether the system works again shows in few, and each costs time."""

QUIET, LOOK = 0.6, 0.1
"""Virtual seconds in which nothing is told or written, after which nothing more is waited for; and those between two looks."""


class Trunk(Session):
    """A session whose boundaries are asked about.  `ask` gets a point and its machine, and returns the crash that strikes there, or None.

    `hosts` are those that can crash.
    """

    hosts: frozenset[str]
    ask: Callable[[Point, Machine], Crash | None]
    again = False
    """Whether to go on asking after a crash."""
    patient = True
    """Whether the calm phase lasts as long as in any run, and not only until all is quiet.  If so, the digest is that of the schedule."""

    @classmethod
    def of(cls, schedule: Schedule, scenario: type[Scenario]) -> Trunk:
        """A trunk under everything that a schedule says, but for its actions."""
        trunk = cls.under(schedule, scenario)
        assert isinstance(trunk, Trunk)
        return trunk

    def follow(self, calls: Sequence[Action], hosts: frozenset[str], ask: Callable[[Point, Machine], Crash | None]) -> None:
        """Carry out the workload, or what is left of it after a crash."""
        self.hosts, self.ask = hosts, ask
        self.crashes: list[Crash] = []
        self.crossings: Counter[tuple[str, str]] = Counter()
        self.calls = 0
        self.last = len(calls)
        self.watch()
        with self.world.drive:
            for call in calls:
                if self.calls >= self.last:
                    break
                busy = self._busy
                self.apply(call)
                self.calls += 1
                if self.crashes:
                    self.last += self._busy - busy  # a client that still waits for the host that died does not call

    def watch(self) -> None:
        """Ask at every boundary from now on."""
        for name in self.hosts:
            self.world.machines[name].armed = _Everything(self, self.world.machines[name])

    def crossed(self, machine: Machine, event: str) -> bool:
        """A host crosses a boundary.  True if it crashes there."""
        self.crossings[machine.name, event] += 1
        point = Point(machine.name, event, self.crossings[machine.name, event], self.world.now, str(machine.observed.get("phase", "")))
        with running.outside():
            try:
                crash = self.ask(point, machine)
            except Exception as error:  # noqa: BLE001  # raised here, it would reach the host's code, which might swallow it
                self.world.fail(error)
                return False
        if crash is None:
            return False
        self.crashes.append(crash)
        self.last = self.calls + AFTER + 1  # with the call that is being made
        return True

    def strike(self) -> None:
        """The crash strikes, as it would as an action that has waited for this boundary."""
        number = len(self.crashes) - 1
        self._strike(number, injected(self.crashes[number]))
        if not self.again:
            for name in self.hosts:
                self.world.machines[name].armed = {}

    def conclude(self) -> Record:
        """The calm phase and the verdicts, in a process that ends right after them: nothing is freed.

        Who is not patient is, after all, if a property does not hold: perhaps it needs only time.
        """
        self.calm()
        record = self._make_record()
        if self.patient or self.stopped or record.status is Status.VALID:
            return record
        with self.world.drive:
            self.world.advance(self.scenario.calm)
            self._look()
        history = self.world.history
        verdicts = tuple(judged(each, history) for each in self.properties)
        return msgspec.structs.replace(record, history=History.simulated(history), verdicts=verdicts)

    def _calm_down(self) -> None:
        if self.patient or not self.crashes:  # the crash may still come, while the last calls are carried out
            super()._calm_down()
            return
        world = self.world
        world.incident("calm")
        world.noise.calm()
        world.end_faults()
        for machine in world.machines.values():
            machine.armed = {}
            world.restart(machine)
        self._settle(LINGER + self.scenario.calm)
        self._look()

    def _settle(self, within: float) -> None:
        """Let time pass until nobody waits for an answer and all has been quiet for a while."""
        world = self.world
        end, seen, since = world.now + within, (-1, -1), world.now
        while world.now < end and not self.stopped:
            world.advance(LOOK)
            state = len(world.history), sum(machine.disk_operations for machine in world.machines.values())
            if state != seen:
                seen, since = state, world.now
            elif world.now - since >= QUIET and all(desk.open is None for desk in self._desks.values()):
                return

    def _look(self) -> None:
        """The final operations."""
        desk = next(iter(self._desks.values()), None)
        for spec in self.operations.values():
            if spec.final and desk is not None and not self.stopped:
                self._final(desk, spec)


class _Everything(dict[str, Any]):
    """What waits at the boundaries of a machine: at each of them the trunk does."""

    def __init__(self, trunk: Trunk, machine: Machine) -> None:
        super().__init__(trunk=())  # a machine where nothing waits does not ask
        self._trunk = trunk
        self._machine = machine

    def get(self, event: str, default: Any = None) -> Any:
        """What waits for this event."""
        return default if event in ("disk", UNSYNCED) else (_Waiting(self._trunk, event),)


class _Waiting:
    """An action that waits, as far as `Aim.cross` looks at one."""

    number = 0
    remaining = 1

    def __init__(self, trunk: Trunk, event: str) -> None:
        self._trunk = trunk
        self.event = event
        self.strike = trunk.strike

    def counts(self, machine: Machine) -> bool:
        """Whether it strikes here."""
        return self._trunk.crossed(machine, self.event)
