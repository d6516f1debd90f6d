"""List the single faults and the held steps that fit the steps of a survey."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from pathlib import Path

from ....explore.nemeses.context import Context
from ....explore.nemeses.rehearsed.rehearsal import Site
from ....explore.nemeses.single_faults.call_sites import find_call_site
from ....explore.nemeses.single_faults.cases import interleave
from ....explore.nemeses.single_faults.player import Player
from ....explore.nemeses.single_faults.points import Points
from ....sim.fault import AT_ONCE, vary_fault
from ....sim.schedule import AWAIT, Boundary
from ..runs.core import MachineCore
from .aims import Aim, AimKind, Hit
from .hold_survey import HoldSurvey

__all__ = ["AimSurvey"]

__tracebackhide__ = True  # pytest shows the user's frames only


class AimSurvey:
    """Watches the steps of one run, without changing it."""

    def __init__(self, ctx: Context, machine: MachineCore, unit: float) -> None:
        self._machine = machine
        self._session = session = machine.cluster._kp_session
        self._player = Player(ctx, session, unit)  # it makes no calls, and only passes the rules' calls to `Points`
        self._player.has_served = True
        self._points = Points(self._player)
        self._step = 0
        self._applied = 0
        self._hits: list[Hit] = []
        self._awaits: dict[tuple[str, int], Hit] = {}
        """The first hit of each `await` in an async rule, by its file and line."""
        self._holds = HoldSurvey(self._player.rehearsal)

    @contextmanager
    def watch(self) -> Iterator[None]:
        """Follow the run inside the block."""
        with self._player.rehearsal.listen(), self._session.world.noise.observe_locks(self._holds.locks):
            yield

    def begin(self, step: int, *, is_wait: bool) -> None:
        """Take the hits from now on as those of the step at this position."""
        self._step = step
        self._holds.begin(step, is_wait=is_wait)
        self._player.rehearsal.passes.clear()
        self._player.rehearsal.aim(self._visit)

    def list_aims(self, between: Sequence[Aim]) -> list[Aim]:
        """Return the aims within the steps in turn with those `between` them, the most promising first."""
        faults = []
        for case in chain(self._points.after_commits, *self._points.list_cases()):
            if case.fault is not None and case.hit is not None and not case.is_long:
                hit = self._hits[case.hit]
                faults.append(Aim(AimKind.POINT, case.key, hit.place, case.name, case.fault, hit.step, hit.boundary, hit.time))
        return interleave([faults[::2], self._aim_at_awaits(between), list(between), faults[1::2], self._holds.list_aims()])

    def _aim_at_awaits(self, between: Sequence[Aim]) -> list[Aim]:
        """Return each fault at each `await`, where a rule may be between two requests.  A crash is brief, so that the next is answered."""
        aims = []
        for aim in between:
            fault = vary_fault(aim.fault, duration=AT_ONCE) if "crash" in aim.fault.tagged() else aim.fault
            for (file, line), hit in self._awaits.items():
                name = f"{aim.key} at the await in {Path(file).name}:{line}"
                aims.append(Aim(AimKind.POINT, (aim.key, file, line), (file, line), name, fault, hit.step, hit.boundary, hit.time))
        return aims

    def _visit(self, site: Site, boundary: Boundary) -> bool:
        session, player = self._session, self._player
        call = session.last_call
        player.operation = None if call is None or session.is_idle(call.client) else session.operations[call.operation]
        if session.applied != self._applied:
            self._applied = session.applied
            player.calls.append(None)
        ordinal = player.rehearsal.passes[boundary.host, boundary.event]
        hit = Hit(find_call_site(site), self._step, Boundary(boundary.host, boundary.event, ordinal), session.now)
        if site.event == AWAIT:
            self._awaits.setdefault(self._machine._kp_async.task.place, hit)  # type: ignore[union-attr]
            return False
        self._hits.append(hit)
        self._points.visit(site)
        self._holds.visit(site, hit, player.operation, is_first=boundary.ordinal == 1)
        return False
