"""Collect the cases of a run without faults, and put them in the order of the list."""

from ....sim.schedule import Boundary
from ...inspection.cost import is_replicated
from ..rehearsed.rehearsal import Site
from .cases import Case, Rank, interleave, list_further_outages, spread_costly
from .handshakes import Handshakes
from .periodic import survey_periodic_threads
from .player import Player
from .points import Points
from .requests import Requests

__all__ = ["Survey"]

_BEFORE_EARLY, _BEFORE_LATER = 3, 24
"""The cases at points that look new which come before those of each `Rank`."""


class Survey:
    """Collects cases while a `Player` makes its calls.  Pass `visit` to `Rehearsal.aim`."""

    def __init__(self, player: Player) -> None:
        self._player = player
        self._ctx = player.rehearsal.ctx
        self._requests = Requests(player)
        self._handshakes = Handshakes(player)
        self._points = Points(player)

    def visit(self, site: Site, boundary: Boundary) -> bool:
        """List the cases of a hit."""
        self._requests.visit(site, boundary.host)
        self._handshakes.visit(site, boundary.host)
        self._points.visit(site)
        return False

    def finish(self, *, has_outages: bool) -> list[Case]:
        """Survey the periodic threads too, and return the cases."""
        new, alike, further = map(self._estimate, self._points.list_cases())
        outages = list_further_outages(self._ctx.scenario, self._ctx.header.mutant, self._ctx.header.jobs or ()) if has_outages else []
        stalls = self._estimate(self._requests.stalls)
        later = spread_costly(interleave([alike, _select(stalls, Rank.LATER), self._estimate(self._requests.repeats)]))
        added = [self._estimate(self._handshakes.list_cases()), self._estimate(outages)]
        added.append(survey_periodic_threads(self._player))  # only now, because its waits would distort the estimates
        ranked = {rank: interleave(_select(row, rank) for row in added) for rank in Rank}
        cases = _weave(spread_costly(new), _weave(later, ranked[Rank.LATER], _BEFORE_EARLY), _BEFORE_LATER)
        # Outages of replicas are costly, and the director already makes them reconnect.
        cases = _weave(cases, ranked[Rank.EARLY], _BEFORE_LATER if is_replicated(self._ctx.scenario) else _BEFORE_EARLY)
        return cases + spread_costly(interleave([_select(stalls, Rank.LAST), further, ranked[Rank.LAST]]))

    def list_after_commits(self) -> list[Case]:
        """Return the crashes that follow a commit in a store, which `finish` leaves out."""
        return self._estimate(self._points.after_commits)

    def count_omissions(self) -> dict[str, int]:
        """Return the numbers of things that the cases do not cover, by their text in a summary."""
        served = {attempt.call.operation for attempt in self._player.calls if attempt is not None and attempt.succeeded}
        return {
            "later hits of listed points": self._points.merged,
            "points with more disk states": self._points.count_sampled(),
            "operations that did not succeed": len(self._player.rehearsal.operations) - len(served),
            "stalls that the scenario does not allow": self._requests.forbidden_stalls + self._handshakes.forbidden_stalls,
            "waits for sleeping threads beyond the work limit": 1 if self._player.shortfall else 0,
        }

    def _estimate(self, cases: list[Case]) -> list[Case]:
        return [case._replace(work=self._player.estimate_work(case)) for case in cases]


def _select(cases: list[Case], rank: Rank) -> list[Case]:
    return [case for case in cases if case.rank is rank]


def _weave(cases: list[Case], others: list[Case], head_start: int) -> list[Case]:
    """Return the first `head_start` cases, and then the remaining ones in turn with the others."""
    return cases[:head_start] + interleave([cases[head_start:], others])
