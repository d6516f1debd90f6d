"""Inject the faults of a run, and record the effect of each.

A fault is due at a time, at a boundary, or when a trigger fires.  All three end in `Injector.strike`, and so do the crashes of a sweep.
Each therefore leaves the same kind of entry in the history, the trace and the digest.

A fault that does not apply, or whose boundary is never reached, is recorded and is not an error.  The shrinker deletes arbitrary actions,
and the remaining ones must still be a valid schedule.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from ...properties.history import Value
from ..fault import ANY, FaultOutcome
from ..faults.cancellation import Cancellation
from ..injecting.targeting import ArmedFault
from ..record import Strike
from ..recording.digest import Tag
from ..scenario import ScenarioError
from ..schedule import Inject
from ..workload.clients import Clients
from ..world import World
from .injection import inject_fault, outcome_detail

__all__ = ["Injector"]


class Injector:
    """Injects faults into one world.  A fault's `number` is its position in the schedule.  Error messages name the scenario as `label`.

    Attributes:
        strikes: The effects of the faults so far, in order.
        waiting: The faults that wait for a boundary or an await, by number.
        hits_before: See `Record`.
    """

    def __init__(self, world: World, clients: Clients, label: str) -> None:
        self._world = world
        self._clients = clients
        self._label = label
        self.strikes: list[Strike] = []
        self.waiting: dict[int, Inject] = {}
        self.hits_before: dict[int, dict[str, int]] = {}

    def has_struck(self) -> bool:
        """Return True if any fault has had an effect."""
        return any(strike.struck for strike in self.strikes)

    def strike(self, number: int, action: Inject, delivered: FaultOutcome | None = None) -> None:
        """Inject a fault now and record its outcome.  A cancellation waits for its await, and then comes back as `delivered`."""
        world = self._world
        fault = action.fault
        if isinstance(fault, Cancellation):
            if delivered is None:
                self.waiting[number] = action
                self._clients.canceller.arm(fault, world, lambda outcome: self.strike(number, action, outcome))
                return
            del self.waiting[number]
        target = str(getattr(fault, "target", getattr(fault, "issuer", "")))
        client = self._clients.states.get(target)
        if client is not None and client.machine.name != target:
            host = client.machine.name
            raise ScenarioError(f"{self._label}: with shared_memory=True, {target} runs on {host}; aim the fault at {host}")
        world.targeting.set_choice_key(number, action.choice_key)
        # A fault can run a host, which can reach the boundary of another fault.  So strikes nest.
        outer = world.strike_index, world.strike_action, world.striking
        detail: dict[str, Value] = {"action": number, "fault": fault.kind(), "target": target}
        index = world.strike_index = world.event_log.emit("strike", None, None, detail)
        world.strike_action, world.striking = number, fault
        # Read the phases before the fault can change them.
        phases = {name: str(machine.observed.get("phase", "")) for name, machine in world.machines.items()}
        hits = {name: sum(machine.hits.values()) for name, machine in world.machines.items()}
        with world.drive:
            result = delivered or inject_fault(fault, number, world)
        world.strike_index, world.strike_action, world.striking = outer
        if "theft" in fault.tagged():  # RevocationEnforced reads these from the history when the run ends
            detail.update(effect=result.effect, thieves=tuple(name for name in result.hosts if world.machines[name].role == "outsider"))
        if world.event_log.trace is not None:
            world.event_log.amend(index, outcome_detail(result))
        if result.effect == "struck":
            world.injected[number] = fault, result.hosts
            self.hits_before[number] = {name: hits[name] for name in result.hosts}
        phase = phases[result.hosts[0]] if result.hosts else ""
        strike = Strike(number, fault.kind(), result.effect, world.now, index, phase, result.hosts, result.detail, losses=result.losses)
        self.strikes.append(replace(strike, cancelled=result.cancelled))
        world.note((Tag.FAULT, world.now, number, result.effect, result.detail))

    def arm(self, number: int, action: Inject, hits: int | None = None) -> None:
        """Arm a fault at a boundary: on the named host, or on all system hosts if the boundary names a role or `any`."""
        boundary = action.boundary
        assert boundary is not None
        machine = self._world.machines.get(boundary.host)
        machines = [machine] if machine is not None else [self._world.machines[name] for name in self._world.system]
        self.waiting[number] = action

        def reached() -> None:
            del self.waiting[number]
            self.strike(number, action)

        role = None if machine is not None or boundary.host == ANY else boundary.host
        armed = ArmedFault(number, boundary.event, role, boundary.phase, hits or max(boundary.ordinal, 1), reached)
        for machine in machines:
            machine.arm(armed)

    def disarm(self, keep: Sequence[int]) -> None:
        """Disarm all faults, and record them as never reached.  Those in `keep` stay in `waiting`, for the caller to inject."""
        world = self._world
        for machine in world.machines.values():
            machine.armed.clear()
        for number in [number for number in self.waiting if number not in keep]:
            self.strikes.append(Strike(number, self.waiting.pop(number).fault.kind(), "never-reached", world.now, world.event_log.index))
        self._clients.canceller.disarm()

    def dissolve(self) -> None:
        """Break the reference cycles through armed faults.  See `World.dissolve`."""
        del self._world
