"""Resolve fault targets to machines, and inject armed faults when a host hits a boundary."""

from collections.abc import Callable
from typing import Protocol

from ...properties.history import Value
from ..noise import keyed_integer

__all__ = [
    "ANY",
    "AWAIT",
    "CHILD_POINT",
    "LOOKUP",
    "TRIGGERED",
    "TWIN",
    "UNSYNCED",
    "Aim",
    "ArmedFault",
    "Target",
    "Targeting",
    "name_twin",
]

ANY = "any"
"""A wildcard.  As a boundary's host it matches every system host.  As a fault's target it means the host that hit the boundary."""

AWAIT = "rule:await"
"""The boundary of a client at which an async rule has begun to wait."""

CHILD_POINT = "child:step"
"""A boundary event that matches any scheduling point of a child process.  Schedules store this string, so it cannot change."""

LOOKUP = "name:lookup"
"""The boundary before a host asks the resolver.  Triggers and `UNSYNCED` do not count it, or stored schedules would run differently."""

UNSYNCED = "disk:unsynced"
"""A boundary event that matches any boundary at which the host's disk holds unsynced changes.

A power loss at any other moment loses nothing.
"""

TRIGGERED = "triggered"
"""A key in `Machine.armed` that makes the machine report its boundaries to the triggers of a schedule."""

TWIN = "twin"
"""The role of a machine that runs as a copy of another host.  It is no member of the system, and only its own name targets it."""


def name_twin(host: str) -> str:
    """Return the name of a host's twin in schedules and records."""
    return f"{host}-twin"


class Target(Protocol):
    """The attributes of a machine that targeting needs."""

    name: str
    role: str
    observed: dict[str, Value]
    armed: dict[str, list[ArmedFault]]

    @property
    def disk(self) -> object:
        """The machine's disk."""
        ...

    @property
    def alive(self) -> bool:
        """True while a program runs there."""
        ...

    def disarm(self, armed: ArmedFault) -> None:
        """Unregister a waiting fault, if it is registered."""
        ...


class ArmedFault:
    """A fault that waits for a boundary.  `strike` is called at the `remaining`-th occurrence of `event` from now.

    With a `role`, the fault is armed on every system host, and only events of a host that has the role count.  With a `phase`, events count
    only while the host is in that phase.  `number` is the position of the action in the schedule.
    """

    __slots__ = ("event", "number", "phase", "remaining", "role", "strike")

    def __init__(self, number: int, event: str, role: str | None, phase: str, remaining: int, strike: Callable[[], None]) -> None:
        self.number = number
        self.event = event
        self.role = role
        self.phase = phase
        self.remaining = remaining
        self.strike = strike

    def counts(self, machine: Target) -> bool:
        """Return True if the machine has the role and the phase that this fault waits for."""
        observed = machine.observed
        return (self.role is None or self.role == observed.get("role")) and (not self.phase or self.phase == observed.get("phase"))


class _World[Machine: Target](Protocol):
    machines: dict[str, Machine]
    seed: int

    def fail(self, error: Exception) -> None: ...


class Targeting[Machine: Target]:
    """Resolves the targets of faults, and injects armed faults at their injection points.

    `trigger` is the machine at whose injection point a fault is being injected, or None.
    """

    def __init__(self, world: _World[Machine]) -> None:
        self.world = world
        self.trigger: Machine | None = None
        self._choice_keys: dict[int, int] = {}
        self.after_strike: Callable[..., None] | None = None
        """Stops a simulated thread at the injection point where its host was killed or paused."""
        self.watcher: Callable[[Machine, str, str, object], Callable[[], None] | None] | None = None
        """Sees each boundary with its peer and message, and may return a function that injects a fault there."""
        self.observer: Callable[[Machine, str, str, object], None] | None = None
        """Sees each boundary just before the armed faults count it, so it can arm a fault for that very boundary."""

    def set_choice_key(self, number: int, key: int | None) -> None:
        """Let the action at position `number` choose its hosts as if it were at position `key`.  None means its own position."""
        if key is not None:
            self._choice_keys[number] = key

    def resolve(self, target: str) -> Machine | None:
        """Return the live machine that a host name or a role such as `leader` refers to, or None.

        If several live hosts report the role, the host that triggered the fault wins.  Otherwise the highest `term` wins, and ties go to
        the first name.  `any` means the host that triggered the fault.
        """
        machine = self.world.machines.get(target)
        if machine is None and self.trigger is not None and target in (ANY, self.trigger.observed.get("role")):
            machine = self.trigger
        if machine is not None:
            return machine if machine.alive else None
        holders = [m for m in self.world.machines.values() if m.alive and m.role != TWIN and m.observed.get("role") == target]
        return min(holders, key=lambda m: (-_term(m), m.name), default=None)

    def resolve_several(self, target: str, key: int) -> list[Machine]:
        """Return the live machines that a target refers to.

        The target is `minority`, `majority`, `all`, a number of system hosts, or anything that `resolve` accepts.  The run's seed and `key`
        decide which hosts make up a number.
        """
        system = [machine for machine in self.world.machines.values() if machine.role == "system"]
        counts = {"minority": (len(system) - 1) // 2, "majority": len(system) // 2 + 1, "all": len(system)}
        count = counts.get(target, int(target) if target.isdecimal() and target not in self.world.machines else None)
        if count is None or target in self.world.machines:
            machine = self.resolve(target)
            return [machine] if machine is not None else []
        key = self._choice_keys.get(key, key)
        chosen = sorted(system, key=lambda machine: keyed_integer(self.world.seed, "several", key, machine.name))[:count]
        return [machine for machine in chosen if machine.alive]

    def has_waiting_fault(self, machine: Machine) -> bool:
        """Return True if a fault is armed on `machine`, or the schedule's triggers watch it."""
        return TRIGGERED in machine.armed or any(machine.armed.values())

    def hit(self, machine: Machine, *events: str, peer: str = "", body: object = None) -> None:
        """Count a boundary of `machine`, and inject the first fault that is due.  A send or a delivery has a `peer` and a `body`."""
        is_lookup = events[0] == LOOKUP
        if self.watcher is not None and not is_lookup and (strike := self.watcher(machine, events[-1], peer, body)) is not None:
            self._strike(machine, strike, events[0])
            return
        if self.observer is not None:
            try:
                self.observer(machine, events[-1], peer, body)
            except Exception as error:  # noqa: BLE001  # it must not reach the host's code
                self.world.fail(error)
        ready: ArmedFault | None = None
        awaits_unsynced = UNSYNCED in machine.armed and any(armed.counts(machine) for armed in machine.armed[UNSYNCED])
        if awaits_unsynced and not is_lookup and self.has_unsynced(machine):
            events = (*events, UNSYNCED)
        for event in events:
            for armed in machine.armed.get(event, ()):
                if armed.counts(machine):
                    armed.remaining -= 1
                    if armed.remaining <= 0 and (ready is None or armed.number < ready.number):
                        ready = armed
        if ready is not None:
            # Inject one fault per boundary.  Others that are due wait for the next boundary, so that they happen in sequence.
            for other in self.world.machines.values():
                other.disarm(ready)
            self._strike(machine, ready.strike, events[0])

    def _strike(self, machine: Machine, strike: Callable[[], None], event: str) -> None:
        outer, self.trigger = self.trigger, machine
        try:
            strike()
        except Exception as error:  # noqa: BLE001  # a fault can be user code
            self.world.fail(error)
        finally:
            self.trigger = outer
        if self.after_strike is not None:
            self.after_strike(pausable=event not in ("send", "deliver", LOOKUP, AWAIT))

    def has_unsynced(self, machine: Machine) -> bool:
        """Return True if a power loss could lose data.  Always False for servers and under `--real`.

        Cost: linear in the pending changes, and in the files that process hosts have opened for writing.
        """
        if getattr(machine.disk, "pending", False):
            return True
        instance = getattr(machine, "instance", None)
        return instance is not None and bool(instance.has_stores())

    def define_unsynced(self, test: Callable[[Machine], bool]) -> None:
        """Let `test` instead of `has_unsynced` decide when a fault that waits for unsynced data is injected."""
        self.has_unsynced = test  # type: ignore[method-assign,assignment]


class Aim[Machine: Target](Targeting[Machine]):
    """Base class for a world that inherits the methods of `Targeting` instead of holding one."""

    def __init__(self) -> None:
        Targeting.__init__(self, self)
        self.machines: dict[str, Machine] = {}
        self.seed = 0

    def fail(self, error: Exception) -> None:
        """Report that a fault raised `error`."""
        raise NotImplementedError


def _term(machine: Target) -> int:
    term = machine.observed.get("term")
    return term if isinstance(term, int) else 0
