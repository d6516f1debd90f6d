"""The times for which a system reacts to calls and to the outage of each host.  `nemeses/short_runs/measurement.py` measures them.

A system **reacts** while its hosts reach new sites, which are new kinds of message or new call stacks, and until calls succeed again.
All times are virtual seconds.
"""

from typing import NamedTuple

from ...sim.scenario import Scenario
from ...sim.scenario.replicas import group_replicas

__all__ = ["REVOCATION", "Effect", "Point", "Reaction", "Reactions"]

REVOCATION = "a revocation"
"""The name under which the revocation of a stolen key stands among the operations."""


class Point(NamedTuple):
    """The new site number `ordinal` of a host, counted from 1 since a call, an outage or a return has begun.

    Attributes:
        sort: `reply` for a send to a client, `acknowledgement` for a send after a disk operation, or else the event up to its colon.
        is_background: Whether it comes after the end of its call.
    """

    host: str
    ordinal: int
    sort: str
    is_background: bool = False


class Effect(NamedTuple):
    """The points that something makes the hosts reach, and the time until the last of them.  `variant` has chosen the arguments of a call."""

    points: tuple[Point, ...] = ()
    seconds: float = 0.0
    variant: int = 0


class Reaction(NamedTuple):
    """How the system reacts to the outage of one host.

    Attributes:
        hosts: That host, and then the others that play the same part.
        outage: The effect of its outage.
        recovery: The effect of its return.
        failover: The time until writes succeeded again without it, or None if they did so at once or never.
    """

    hosts: tuple[str, ...]
    outage: Effect = Effect()
    recovery: Effect = Effect()
    failover: float | None = None


class Reactions(NamedTuple):
    """The measurements of a scenario.

    Attributes:
        parts: One entry for each group of hosts that run the same code.
        calls: The effect of each operation, and of `REVOCATION`.
        theft: The time until the thief has used a stolen key.
        period: The time in which each periodic task of the idle system runs once, as far as the work limit allows.
        longest_timer: The longest sleep or timeout that a host or a client has set.
        idle: The keys of the sites that hosts reach without calls.
        known: The keys of all sites that they reach without faults.
        work: The work of a start, one outage and its return.
    """

    parts: tuple[Reaction, ...] = ()
    calls: tuple[tuple[str, Effect], ...] = ()
    theft: float = 0.0
    period: float = 0.0
    longest_timer: float = 0.0
    idle: frozenset[int] = frozenset()
    known: frozenset[int] = frozenset()
    work: int = 0

    def find_part(self, host: str) -> Reaction:
        """Return the entry of a host, which is empty if the host was not measured."""
        return next((part for part in self.parts if host in part.hosts), Reaction((host,)))

    def list_parts(self, scenario: type[Scenario], host: str) -> list[Reaction]:
        """Return the parts of all hosts with this host's program.  A failover may give the host any of these parts."""
        groups, _ = group_replicas(scenario)
        return [self.find_part(each) for each in next((group for group in groups if host in group), [host])]

    def find_slowest_failover(self) -> Reaction | None:
        """Return the entry with the longest failover, or None if no host has one."""
        return max((part for part in self.parts if part.failover), key=lambda part: part.failover or 0.0, default=None)
