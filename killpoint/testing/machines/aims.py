"""List the single faults and the held messages that fit a sequence of steps."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from itertools import chain
from typing import NamedTuple

from ...explore.nemeses.context import Context
from ...explore.nemeses.rehearsed.holds import draw_delay
from ...explore.nemeses.rehearsed.rehearsal import CLIENT, Site
from ...explore.nemeses.single_faults.call_sites import CallSite, find_call_site
from ...explore.nemeses.single_faults.cases import OUTAGE_SECONDS, interleave
from ...explore.nemeses.single_faults.player import Player
from ...explore.nemeses.single_faults.points import Points
from ...sim.fault import Fault, vary_fault
from ...sim.schedule import Boundary
from ...sim.session import Session
from .sequences import Repetition

__all__ = ["Aim", "AimSurvey"]

__tracebackhide__ = True  # pytest shows the user's frames only

_MOST_MESSAGES = 200
"""The kinds of message that can be held in one sequence.  Encrypted messages all differ."""


class Aim(NamedTuple):
    """A fault, and its place in a sequence.

    Attributes:
        key: Its identity in every sequence.
        family: The identity of its line of code.
        item: The position of the item before which it is armed.
        boundary: Its injection point, counted from there, or None for a fault between two items.
        time: The virtual time of that point.
        timeout: For a held message, the time limit of the open call in seconds, or else 0.  None for any other fault.
    """

    key: Hashable
    family: Hashable
    name: str
    fault: Fault
    item: int
    boundary: Boundary | None = None
    time: float = 0.0
    timeout: float | None = None


class _Hit(NamedTuple):
    place: CallSite
    item: int
    boundary: Boundary
    time: float


class AimSurvey:
    """Watches the first items of a repetition."""

    def __init__(self, ctx: Context, session: Session, unit: float) -> None:
        self._session = session
        self._ctx = ctx
        self._player = Player(ctx, session, unit)  # it makes no calls, and only tells `Points` about those of the rules
        self._player.has_served = True
        self._points = Points(self._player)
        self._item = 0
        self._applied = 0
        self._hits: list[_Hit] = []
        self._messages: set[Hashable] = set()
        self._holds: list[Aim] = []

    def watch(self, repetition: Repetition, exposed: range, between: list[Aim]) -> list[Aim]:
        """Play the items to the end of `exposed`.  Return their aims in turn with those `between` items, the most promising first."""
        rehearsal = self._player.rehearsal
        with rehearsal.observe():
            for self._item in range(exposed.stop):
                rehearsal.aim(None)
                repetition.prepare()
                rehearsal.passes.clear()
                rehearsal.aim(self._visit if self._item in exposed else None)
                repetition.play_next()
        faults = []
        for case in chain(self._points.after_commits, *self._points.list_cases()):
            if case.fault is not None and case.hit is not None and not case.is_long:
                hit = self._hits[case.hit]
                faults.append(Aim(case.key, hit.place, case.name, case.fault, hit.item, hit.boundary, hit.time))
        return interleave([faults[::2], between, faults[1::2], self._holds])

    def _visit(self, site: Site, boundary: Boundary) -> bool:
        session, player = self._session, self._player
        call = session.last_call
        player.operation = None if call is None or session.is_idle(call.client) else session.operations[call.operation]
        if session.applied != self._applied:
            self._applied = session.applied
            player.calls.append(None)
        ordinal = player.rehearsal.passes[boundary.host, boundary.event]
        self._hits.append(_Hit(find_call_site(site), self._item, Boundary(boundary.host, boundary.event, ordinal), session.now))
        self._points.visit(site)
        if site.event == "send":
            self._holds += self._list_holds(site, is_first=boundary.ordinal == 1)
        return False

    def _list_holds(self, site: Site, *, is_first: bool) -> Iterator[Aim]:
        """Yield the ways to hold a message of a new kind: alone, or with the remaining copies of its broadcast."""
        spec = self._player.operation
        key = site, spec and spec.name
        if key in self._messages or len(self._messages) >= _MOST_MESSAGES:
            return
        self._messages.add(key)
        delay = draw_delay(self._player.rehearsal, site, OUTAGE_SECONDS)
        if delay is None:
            return
        name = f"message {len(self._messages)} from {site.host} to {site.peer}" + ("" if spec is None else f" in {spec.name}")
        hit = self._hits[-1]
        aim = Aim(key, (hit.place, "one"), name, delay, hit.item, hit.boundary, hit.time, 0.0 if spec is None else spec.timeout)
        yield aim
        if not is_first and site.peer != CLIENT and not self._ctx.contract.is_limited:
            yield aim._replace(
                key=(key, "all"), family=(hit.place, "all"), name=f"{name}, with the later copies", fault=vary_fault(delay, target="all")
            )
