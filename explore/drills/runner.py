"""Going through drills: each is planned, run, and judged; one that crashes does not stop the others."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import msgspec

from ...properties.verdict import Status
from ...report.drill import DrillReport
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import Session
from ...sim.user_errors import told
from .drill import Drill
from .evaluate import judged

__all__ = ["Ended", "Runner", "StoppedError", "conduct", "simulated"]


class StoppedError(Exception):
    """Somebody has stopped the run of a drill, of which nothing can be said then."""


Runner = Callable[[Drill, Schedule], Record]
"""Carries out the schedule of a drill: in a simulation, or on real processes."""


class Ended(msgspec.Struct, frozen=True):
    """How a drill ended: with a report, or with the error that kept it from one."""

    drill: Drill
    schedule: Schedule | None = None
    report: DrillReport | None = None
    error: Exception | None = None

    @property
    def status(self) -> Status:
        """A drill that crashed has failed."""
        return self.report.status if self.report is not None else Status.INVALID

    @property
    def reason(self) -> str:
        """Why it did not pass, in a sentence; empty if it did."""
        if self.report is not None:
            return self.report.reason
        return f"crashed: {told(self.error)}" if self.error is not None else ""


def conduct(
    drills: Iterable[Drill],
    scenario: type[Scenario],
    plan: Callable[[Drill], Schedule],
    runner: Runner,
    *,
    command: Callable[[Drill], str],
    real: bool = False,
    stop: Callable[[], bool] = lambda: False,
) -> Iterator[Ended]:
    """Run drills one after another; `command` is what repeats one.  `stop` is asked before each."""
    for drill in drills:
        if stop():
            return
        schedule = None
        try:
            schedule = plan(drill)
            record = runner(drill, schedule)
            report = judged(drill, record, scenario, command=command(drill), real=real)
        except StoppedError:
            return
        except Exception as error:  # noqa: BLE001  # of the scenario, its properties or faults; the others go on
            yield Ended(drill, schedule, error=error)
        else:
            yield Ended(drill, schedule, report)


def simulated(
    schedule: Schedule,
    scenario: type[Scenario],
    *,
    each: Callable[[float], None] = lambda _seconds: None,
    stop: Callable[[], bool] = lambda: False,
) -> Record:
    """Run a schedule in the simulation, to its end whatever is violated; the record has no verdicts yet.

    `each` is told the virtual time, and `stop` is asked between two actions.

    Raises:
        StoppedError: `stop` said so.
    """
    session = Session.under(schedule, scenario, judge=False)
    try:
        for action in schedule.actions:
            if stop():
                raise StoppedError
            session.apply(action)
            each(session.now)
        return session.finish()
    finally:
        session.close()
