"""Run a failing schedule again with changed crashes, to test a possible cause."""

from collections.abc import Callable, Mapping, Sequence

from ...properties.verdict import Status
from ...sim.base.run_options import BRIEF
from ...sim.fault import AT_ONCE
from ...sim.faults import Kill
from ...sim.record import Record, is_stall
from ...sim.rerun import rerun
from ...sim.scenario import Scenario
from ...sim.schedule import Boundary, Inject, Schedule, pin_choices
from .observer import CrashObserver, Edit, ObservedCrash

__all__ = ["CrashTrials", "OutOfRunsError"]

RUNS = 60
"""The most trials for one failure."""


class OutOfRunsError(Exception):
    """The limit of runs or of time was reached, or the user has interrupted."""


class CrashTrials:
    """Variations of one failing run.  Each method costs one run, and raises `OutOfRunsError` at the limit."""

    def __init__(self, record: Record, scenario: type[Scenario], crashes: Sequence[ObservedCrash], stop: Callable[[], bool]) -> None:
        assert record.failure is not None
        self.runs = 0
        self._schedule = record.schedule
        self._property = record.failure.name
        self._scenario = scenario
        self._crashes = [(crash.host, crash.kind) for crash in crashes]
        self._stop = stop
        self._is_stall = is_stall(record)

    def passes(self, edits: Mapping[int, Edit]) -> bool:
        """Return True if all crashes still happen with these edits, and the property that failed holds."""
        held, crashes = self._run(self._schedule, edits)
        return held and [(crash.host, crash.kind) for crash in crashes[: len(self._crashes)]] == self._crashes

    def passes_with_kill(self, crash: ObservedCrash, boundary: int) -> bool:
        """Return True if the property holds when the host is instead killed at its disk operation with the ordinal `boundary`."""
        kill = Inject(0.0, Kill(target=crash.host, duration=AT_ONCE), Boundary(crash.host, "disk", boundary))
        others = [action for place, action in enumerate(pin_choices(self._schedule.actions)) if place != crash.action]
        held, crashes = self._run(self._schedule.replace(actions=(kill, *others)), {})
        return held and any(each.host == crash.host and each.interrupted and each.interrupted.boundary == boundary for each in crashes)

    def _run(self, schedule: Schedule, edits: Mapping[int, Edit]) -> tuple[bool, list[ObservedCrash]]:
        if self.runs >= RUNS or self._stop():
            raise OutOfRunsError
        self.runs += 1
        if self._is_stall and rerun(schedule, self._scenario, CrashObserver(edits), BRIEF).failure is not None:
            return False, []
        observer = CrashObserver(edits)
        record = rerun(schedule, self._scenario, observer)
        held = all(verdict.status is Status.VALID for verdict in record.verdicts if verdict.name == self._property)
        return held and record.failure is None, observer.crashes
