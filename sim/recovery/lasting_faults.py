"""Decide which faults of a run last, and whether the remaining hosts owe service under them.

These conditions are checked in the run itself, so they hold for every schedule that a shrinker or a user makes.
"""

from collections.abc import Sequence
from math import inf

from ...properties.history import Complete, Incident
from ..budget import impaired
from ..fault import Fault
from ..faults import Partition, Pause, Split
from ..record import Strike
from ..scenario import Scenario
from ..world import World

__all__ = ["LastingFaults", "can_last"]


def can_last(fault: Fault, clients: Sequence[str]) -> bool:
    """Return True for a fault that its target's peers can notice and work around."""
    if isinstance(fault, Partition):
        # No protocol replaces a leader whose peers are content with it, and which only clients or outsiders cannot reach.
        if not fault.system or not set(clients).isdisjoint(fault.companions):
            return False
        return fault.shape in ("isolate", "halves") or not (fault.outsiders or fault.clients)
    return isinstance(fault, Pause | Split) or "crash" in fault.tagged()


class LastingFaults:
    """The active faults of a run that can last, and will not end in the next `seconds`.

    Attributes:
        strikes: Their injections, in order.
        end: The virtual time at which the first of them ends by itself.
    """

    def __init__(self, world: World, scenario: Scenario, strikes: Sequence[Strike], seconds: float) -> None:
        self._world = world
        self._scenario = scenario
        self._active = [each for each in world.fault_ends.annotate(strikes) if each.struck and each.ended is None]
        self.strikes = [each for each in self._active if self._can_last(each) and self._find_end(each) > world.now + seconds]
        self.end = min(map(self._find_end, self.strikes), default=inf)

    def _get_fault(self, strike: Strike) -> Fault:
        fault: Fault = self._world.injected[strike.action][0]
        return fault

    def _can_last(self, strike: Strike) -> bool:
        return can_last(self._get_fault(strike), self._world.clients) and set(strike.hosts).issubset(self._world.system)

    def _find_end(self, strike: Strike) -> float:
        return strike.time + (self._get_fault(strike).duration or inf)

    def end_others(self) -> None:
        """End all other faults now."""
        for strike in self._active:
            if strike not in self.strikes:
                self._world.end_action(strike.action)

    def find_excuse(self, first_success: Complete | None) -> str | None:
        """Return the reason why the system need not serve, or None."""
        world = self._world
        if not self.strikes:
            return "no kill, pause or partition lasted long enough"
        if first_success is None or first_success.index > self.strikes[0].index:
            return "no call had succeeded before the fault, so the system may not have formed yet"
        roster = world.membership
        if roster.deploying:
            return "a release was under way"
        if len(self.find_quorum()) < max(len(roster.services) - self._scenario._kp_count_tolerated(roster.jobs), 1):
            return "too few hosts were healthy and connected"
        return None

    def find_quorum(self) -> list[str]:
        """Return healthy hosts of which each pair has a link in both directions."""
        world = self._world
        unfit = impaired(world) | self._find_recovering()
        hosts = [name for name in world.membership.services if name not in unfit]
        is_cut = world.network.is_cut

        def count_cuts(name: str) -> int:
            return sum(is_cut(name, peer) or is_cut(peer, name) for peer in hosts)

        # The greedy choice may miss the largest quorum.  That demands less, and so raises no false alarm.
        while any(map(count_cuts, hosts)):
            hosts.remove(max(hosts, key=count_cuts))
        return hosts

    def _find_recovering(self) -> set[str | None]:
        """Return the hosts that had less than `calm` to recover from a restart.  They may need the very host that the fault has hit."""
        since = self.strikes[0].time - self._scenario.calm
        incidents = (event for event in self._world.event_log.history if isinstance(event, Incident))
        return {event.host for event in incidents if event.kind == "restart" and event.time > since}

    def describe(self) -> list[str]:
        """Return a line for each fault."""
        lines = []
        for strike in self.strikes:
            fault = self._get_fault(strike)
            hosts = "" if fault._kp_list_targets() == strike.hosts else f" ({', '.join(strike.hosts)})"
            lines.append(f"lasting fault: {fault.describe()}{hosts}, from {strike.time:.3f} s on")
        return lines
