"""Decide whether a drawn fault is injected at its time or waits for an injection point."""

from random import Random

from ...sim.fault import ANY, Cast, Fault, vary_fault
from ...sim.faults import KillChild, Pause, PowerLoss
from ...sim.schedule import CHILD_POINT, UNSYNCED, Boundary, Inject
from ..calibration import choose, log_uniform
from .swarm import Swarm

__all__ = ["Placement"]


class Placement:
    """Decide whether each fault is injected at a fixed time or at an injection point, using the probabilities in `Swarm`."""

    def __init__(self, cast: Cast, swarm: Swarm) -> None:
        self._cast = cast
        self._swarm = swarm

    def can_retarget(self, fault: Fault) -> bool:
        """Return True if the fault has a target that may be replaced.  A fault drawn for a host outside the system keeps its target."""
        return getattr(fault, "target", None) not in (None, *self._cast.outsiders)

    def anywhere(self, at: float, fault: Fault, random: Random) -> Inject:
        """Return an action that injects the fault at `at` seconds, or at any injection point after that."""
        swarm = self._swarm
        if isinstance(fault, PowerLoss) and random.random() < swarm.at_unsynced:
            return self._before_sync(at, fault, random)
        if isinstance(fault, KillChild) and random.random() < swarm.at_point:
            return self._at_scheduling_point(at, fault, random)
        if not swarm.points or random.random() >= swarm.at_point:
            return Inject(at, fault)
        return self._at_point(at, fault, random)

    def at_target(self, at: float, fault: Fault, random: Random) -> Inject:
        """Return an action like `anywhere`, but prefer the injection points of the fault's own target."""
        swarm = self._swarm
        if not swarm.points:
            return Inject(at, fault)
        if isinstance(fault, PowerLoss) and random.random() < swarm.at_unsynced:
            return self._before_sync(at, fault, random)
        if isinstance(fault, Pause) and random.random() < 0.8:
            # A host that is paused between receiving a message and handling it acts on stale information when it resumes.
            return Inject(at, fault, Boundary(self.host_of(fault), "deliver"))
        chance = random.random()
        if chance < 0.5 or "crash" not in fault.tagged():  # the exact start matters little for a fault that lasts
            return Inject(at, fault)
        if chance < 0.75:
            return self._at_point(at, fault, random)
        point = choose(random, swarm.points)
        return Inject(at, fault, Boundary(self.host_of(fault), point.event, 1 + min(int(random.expovariate(0.5)), 40)))

    def _before_sync(self, at: float, fault: PowerLoss, random: Random) -> Inject:
        """Make a power loss wait until its target, or any host, has unsynced data."""
        host = self.host_of(fault)
        if host != ANY and self.can_retarget(fault) and random.random() < 0.5:
            host = ANY
            fault = vary_fault(fault, target=ANY)
        return Inject(at, fault, Boundary(host, UNSYNCED, 1 + min(int(random.expovariate(0.3)), 40)))

    def _at_scheduling_point(self, at: float, fault: KillChild, random: Random) -> Inject:
        """Make the kill of a child wait until a child is at work.  At a fixed time, most of them are idle."""
        events = {point.event for point in self._swarm.points if point.event != "deliver"}
        event, most = CHILD_POINT, 30
        if events and random.random() < 0.7:
            event, most = random.choice(sorted(events)), 5
        boundary = Boundary(self.host_of(fault), event, int(log_uniform(random, 1, most)))
        return Inject(at, vary_fault(fault, running=True), boundary)

    def _at_point(self, at: float, fault: Fault, random: Random) -> Inject:
        point = choose(random, self._swarm.points)
        host = point.role or ANY
        # The fault usually hits the host at the injection point, and sometimes another host at that moment.
        if self.can_retarget(fault) and random.random() < 0.75:
            fault = vary_fault(fault, target=host)
        phase = point.phase if random.random() < 0.8 else ""
        ordinal = 1 + min(int(random.expovariate(self._swarm.ordinal_rate)), 40)
        return Inject(at, fault, Boundary(host, point.event, ordinal, phase))

    def host_of(self, fault: Fault) -> str:
        """Return the fault's target if that is one host or a role, and `any` otherwise."""
        target = getattr(fault, "target", None)
        return target if target in (*self._cast.hosts, *self._cast.roles, *self._cast.outsiders) else ANY
