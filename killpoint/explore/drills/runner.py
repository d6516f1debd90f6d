"""Plan, run and check a series of drills.  An exception in one drill does not stop the others."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import closing

import msgspec

from ...properties.verdict import Status
from ...report.drills.result import DrillReport
from ...sim.base.user_errors import describe_user_error
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import Session
from .drill import Drill
from .evaluate import judged

__all__ = ["Ended", "Runner", "StoppedError", "conduct", "simulated"]


class StoppedError(Exception):
    """The run of a drill was interrupted, so the drill has no result."""


Runner = Callable[[Drill, Schedule], Record]
"""A function that runs a drill's schedule, in the simulator or as a real run."""


class Ended(msgspec.Struct, frozen=True):
    """The result of a drill: a report, or the exception that prevented one."""

    drill: Drill
    schedule: Schedule | None = None
    report: DrillReport | None = None
    error: Exception | None = None

    @property
    def status(self) -> Status:
        """The status of the report.  A drill that raised an exception is invalid."""
        return self.report.status if self.report is not None else Status.INVALID

    @property
    def reason(self) -> str:
        """The reason why the drill did not pass, or an empty string."""
        if self.report is not None:
            return self.report.reason
        return f"crashed: {describe_user_error(self.error)}" if self.error is not None else ""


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
    """Run drills in order and yield their results.

    `command` returns the shell command that repeats a drill.  `stop` is called before each drill, and ends the series by returning True.
    """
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
        except Exception as error:  # noqa: BLE001  # user code may raise anything, and the other drills must still run
            yield Ended(drill, schedule, error=error)
        else:
            yield Ended(drill, schedule.replace(certificates=record.schedule.certificates), report)


def simulated(
    schedule: Schedule,
    scenario: type[Scenario],
    *,
    each: Callable[[float], None] = lambda _seconds: None,
    stop: Callable[[], bool] = lambda: False,
) -> Record:
    """Simulate a schedule to its end without checking properties, and return the record.

    `each` is called with the virtual time after every action.  `stop` is called before every action.

    Raises:
        StoppedError: `stop` returned True.
    """
    with closing(Session.under(schedule, scenario, judge=False)) as session:
        for action in schedule.actions:
            if stop():
                raise StoppedError
            session.apply(action)
            each(session.now)
        return session.finish()
