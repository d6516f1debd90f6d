"""List the single faults and the held steps that fit a sequence of steps."""

from __future__ import annotations

from itertools import chain

from ...explore.nemeses.context import Context
from ...explore.nemeses.rehearsed.rehearsal import Site
from ...explore.nemeses.single_faults.call_sites import find_call_site
from ...explore.nemeses.single_faults.cases import interleave
from ...explore.nemeses.single_faults.player import Player
from ...explore.nemeses.single_faults.points import Points
from ...sim.schedule import Boundary
from ...sim.session import Session
from .aims import Aim, Hit
from .hold_survey import HoldSurvey
from .sequences import Repetition

__all__ = ["AimSurvey"]

__tracebackhide__ = True  # pytest shows the user's frames only


class AimSurvey:
    """Watches the first items of a repetition."""

    def __init__(self, ctx: Context, session: Session, unit: float) -> None:
        self._session = session
        self._player = Player(ctx, session, unit)  # it makes no calls, and only passes the rules' calls to `Points`
        self._player.has_served = True
        self._points = Points(self._player)
        self._item = 0
        self._applied = 0
        self._hits: list[Hit] = []
        self._holds = HoldSurvey(self._player.rehearsal)

    def watch(self, repetition: Repetition, exposed: range, between: list[Aim]) -> list[Aim]:
        """Play the items to the end of `exposed`.  Return their aims in turn with those `between` items, the most promising first."""
        rehearsal = self._player.rehearsal
        with rehearsal.observe(), self._session.world.noise.observe_locks(self._holds.locks):
            for self._item in range(exposed.stop):
                rehearsal.aim(None)
                repetition.prepare()
                rehearsal.passes.clear()
                if self._item in exposed:
                    self._holds.begin(self._item, is_wait=repetition.is_wait_next())
                    rehearsal.aim(self._visit)
                repetition.play_next()
        faults = []
        for case in chain(self._points.after_commits, *self._points.list_cases()):
            if case.fault is not None and case.hit is not None and not case.is_long:
                hit = self._hits[case.hit]
                faults.append(Aim(case.key, hit.place, case.name, case.fault, hit.item, hit.boundary, hit.time))
        return interleave([faults[::2], between, faults[1::2], self._holds.list_aims()])

    def _visit(self, site: Site, boundary: Boundary) -> bool:
        session, player = self._session, self._player
        call = session.last_call
        player.operation = None if call is None or session.is_idle(call.client) else session.operations[call.operation]
        if session.applied != self._applied:
            self._applied = session.applied
            player.calls.append(None)
        ordinal = player.rehearsal.passes[boundary.host, boundary.event]
        hit = Hit(find_call_site(site), self._item, Boundary(boundary.host, boundary.event, ordinal), session.now)
        self._hits.append(hit)
        self._points.visit(site)
        self._holds.visit(site, hit, player.operation, is_first=boundary.ordinal == 1)
        return False
