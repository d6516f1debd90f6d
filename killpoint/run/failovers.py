"""Measure failovers from the roles that hosts observe.

The leader is the host that most recently took the role.  A failover starts when the leader dies, is paused, is cut off from a majority of
the hosts, or gives up the role.  It ends when a host takes the role.  If the leader resumes or is reconnected while it still holds the
role, there was no failover.
"""

from collections import Counter
from collections.abc import Iterable

from ..properties.history import History, Incident, Observe, Value
from ..report.formatting import link_pairs
from ..sim.record import DEATHS
from ..tables import Table

__all__ = ["FAILOVERS", "failover_table"]

FAILOVERS = ("cause", "old_leader", "new_leader", "start", "end", "seconds")


class _Tracker:
    def __init__(self, role: str, hosts: Iterable[str]) -> None:
        self.rows: list[tuple[Value, ...]] = []
        self._role = role
        self._members = set(hosts)
        self._holders: set[str] = set()
        self._paused: set[str] = set()
        self._cuts: Counter[tuple[str, str]] = Counter()
        self._leader: str | None = None
        self._lost: tuple[str, float] | None = None
        """The cause and the start of the failover in progress."""

    def observe(self, event: Observe) -> None:
        if event.values["role"] != self._role:
            self._holders.discard(event.host)
            if event.time < 0 and event.host == self._leader:  # a set-up assigns the roles
                self._leader = min(self._holders, default=None)
            self._update("step-down", event.time)
        elif event.host not in self._holders:
            self._holders.add(event.host)
            self.finish(event.host, event.time)
            self._leader = event.host

    def incident(self, event: Incident) -> None:
        host = event.host or ""
        if event.kind in DEATHS:
            self._holders.discard(host)
            self._paused.discard(host)
        if event.kind == "pause":
            self._paused.add(host)
        elif event.kind == "resume":
            self._paused.discard(host)
        elif event.kind == "cut":
            self._cuts.update(link_pairs(event.detail))
        elif event.kind == "heal":
            self._cuts -= Counter(link_pairs(event.detail))
        elif event.kind == "calm":
            self._cuts.clear()
        elif event.kind == "add":
            self._members.add(host)
        elif event.kind == "remove":
            self._members.discard(host)
        self._update("partition" if event.kind == "cut" else event.kind, event.time)

    def _update(self, cause: str, time: float) -> None:
        leader = self._leader
        if leader is None:
            return
        reach = sum(not (self._cuts[leader, peer] or self._cuts[peer, leader]) for peer in self._members)
        works = leader in self._holders and leader not in self._paused and 2 * reach > len(self._members)
        self._lost = None if works else self._lost or (cause, time)

    def finish(self, successor: str | None, time: float | None) -> None:
        if self._lost is not None:
            cause, start = self._lost
            self.rows.append((cause, self._leader, successor, start, time, None if time is None else time - start))
        self._lost = None


def failover_table(history: History, role: str | None, hosts: Iterable[str]) -> Table:
    """Return one row for each failover of `role` among `hosts`.  The table is empty if `role` is None.

    A failover that was still in progress when the run stopped has no `new_leader`, `end` or `seconds`.
    """
    if role is None:
        return Table((), columns=FAILOVERS)
    tracker = _Tracker(role, hosts)
    for event in history:
        if isinstance(event, Incident):
            tracker.incident(event)
        elif isinstance(event, Observe) and "role" in event.values:
            tracker.observe(event)
    tracker.finish(None, None)
    return Table((dict(zip(FAILOVERS, row, strict=True)) for row in tracker.rows), columns=FAILOVERS)
