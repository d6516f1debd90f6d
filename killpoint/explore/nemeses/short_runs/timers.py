"""Follow the timers that hosts set.

Most timeouts are cancelled within milliseconds, so a timer's length says little about the pace of a system.  Its **lifetime** does, which is
the time for which it has really been pending.
"""

from collections.abc import Sequence

from ....sim.world import World

__all__ = ["TimerWatch"]


class TimerWatch:
    """Follows the timers of some hosts.  Call `look` between events.

    Attributes:
        longest: The longest length for which a timer was set, in seconds.
        longest_life: The longest lifetime of a timer that has ended.  A caller may reset it.
    """

    def __init__(self, world: World, hosts: Sequence[str]) -> None:
        self.longest = self.longest_life = 0.0
        self._world = world
        self._slices = dict.fromkeys(hosts, -1)
        self._pending: dict[str, dict[float, float]] = {host: {} for host in hosts}
        """For each host, the time at which each timer was first seen, by its deadline."""

    def look(self) -> None:
        """Read the timers of the hosts that have run since the last call."""
        now = self._world.now
        for host, slices in self._slices.items():
            machine = self._world.machines[host]
            if machine.slices == slices:
                continue
            self._slices[host] = machine.slices
            timers = [] if machine.engine is None else machine.engine.list_timers()
            earlier, deadlines = self._pending[host], [round(now + seconds, 4) for seconds in timers]
            self._pending[host] = {deadline: earlier.get(deadline, now) for deadline in deadlines}
            ended = [now - since for deadline, since in earlier.items() if deadline not in self._pending[host]]
            self.longest = max([self.longest, *timers])
            self.longest_life = max([self.longest_life, *ended])

    def has_pending(self, since: float) -> bool:
        """Return True if a timer that was set by this time has not ended."""
        return any(seen <= since for timers in self._pending.values() for seen in timers.values())
