"""Find out whether a failure that involves a power loss also occurs under the `ext4` persistence model.

The schedule runs again under `ext4`, once for each combination of the disk states that its power losses can leave there.  The `keep` of the
schedule is not reused, because it counts the units of another model.  The answer is "no" only if every combination was run to a verdict.
"""

from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING, Literal

import msgspec

from ...properties.history import Incident
from ...properties.verdict import Status
from ...report.formatting import clean, format_count
from ...sim.base.run_options import FULL, RunOptions
from ...sim.base.user_errors import AuthorError
from ...sim.disk.states import crash_states
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.faults import DiskLoss, DiskSwap
from ...sim.record import Record, is_stall
from ...sim.scenario import Scenario
from ...sim.schedule import EXT4, Schedule
from ...sim.session import open_session
lazy from ..support.reasons import same_reason

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["Ext4Check", "check_on_ext4", "ext4_lines"]

RUNS = 300
"""The most runs of one check, and the most states that are enumerated for one power loss."""

SAMPLES = 8
"""The number of pseudo-random states to try for a power loss that has more than `RUNS` states."""

_REPLACING = (DiskLoss.kind(), DiskSwap.kind())
"""Faults that cut the power only in order to throw the disk away."""

_Moment = tuple[str, float, int]
"""A host, the virtual time, and the number of events so far."""


class Ext4Check(msgspec.Struct, frozen=True):
    """Whether a failure occurs under `ext4`, after `runs` runs.  `detail` is why that is unknown, or the reason of a different failure."""

    occurs: Literal["yes", "no", "unknown"]
    runs: int = 0
    detail: str = ""


def ext4_lines(check: Ext4Check | None) -> list[str]:
    """Return the line that reports a check, or no line if there was nothing to check."""
    if check is None:
        return []
    if check.occurs == "yes" and not check.runs:  # the run itself used ext4, as its heading says
        return []
    if check.occurs == "yes":
        return [f"Also fails under ext4, in another way: {clean(check.detail, 300)}" if check.detail else "Also occurs under ext4."]
    if check.occurs == "no":
        tried = "the only disk state that it allows was" if check.runs == 1 else f"all {check.runs} disk states that it allows were"
        return [f"Does not occur under ext4 at this point: {tried} tried."]
    return [f"Unknown whether it occurs under ext4: {clean(check.detail, 300)}."]


def check_on_ext4(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> Ext4Check | None:
    """Check a failing run under `ext4`.  Return None if the failure does not depend on data that a power loss has lost.

    `stop` is called before each run.  If it returns True, the result is unknown.  Cost: up to `RUNS` runs.
    """
    replaced = {(host, strike.time) for strike in record.strikes if strike.fault in _REPLACING for host in strike.hosts}
    losses = (event for event in record.history if isinstance(event, Incident) and event.kind == "power-loss")
    # The files of process hosts lose sectors in the same way under every persistence model.
    incidents = (event for event in losses if event.detail.get("unit") != "sector")
    if record.failure is None or all((event.host, event.time) in replaced for event in incidents):
        return None
    if record.schedule.persistence == EXT4:
        return Ext4Check("yes")
    search = _Search(scenario)
    try:
        with ignoring_breakpoints():
            return search.compare(record, stop)
    except AuthorError as error:
        return Ext4Check("unknown", search.runs, f"a run ended with an error ({error})")


class _Search:
    """A depth-first search over the disk states of successive power losses."""

    def __init__(self, scenario: type[Scenario]) -> None:
        self.runs = 0
        self._scenario = scenario
        self._untried: list[list[str]] = []
        """For each power loss of the current run, its `keep` in this run and the values that are still untried."""
        self._losses: list[_Moment] = []
        self._unsynced: dict[tuple[_Moment, int, int], bool] = {}
        self._gap = ""

    def compare(self, record: Record, stop: Callable[[], bool]) -> Ext4Check | None:
        """Run the schedule as it is, and then under `ext4` until it fails or no state is left.  Return None if no loss matters."""
        assert record.failure is not None
        options = RunOptions(brief=is_stall(record))  # these two runs are only compared with each other
        again, losses = self._run(record.schedule, options).failure, self._losses
        intact = self._run(record.schedule, options, keep_all=True).failure
        if again is None or again.signature != record.failure.signature or not losses:
            return Ext4Check("unknown", 0, "the failure did not occur in a second run")
        if intact is not None and intact.signature == again.signature and intact.reason == again.reason:
            return None
        while self.runs < RUNS and not stop():
            self.runs += 1
            other = self._run(record.schedule.replace(persistence=EXT4))
            if other.failure is not None:
                same = other.failure.signature == record.failure.signature and same_reason(other.failure, record.failure, self._scenario)
                return Ext4Check("yes", self.runs, "" if same else f"{other.failure.name}: {other.failure.reason}")
            if self._losses[:1] != losses[:1]:
                return Ext4Check("unknown", self.runs, "under ext4 the run diverges before the power loss")
            if other.status is not Status.VALID:
                self._gap = self._gap or "a property is undecided after one of its disk states"
            while self._untried and len(self._untried[-1]) == 1:
                self._untried.pop()
            if not self._untried:
                return Ext4Check("unknown" if self._gap else "no", self.runs, self._gap)
            del self._untried[-1][0]
        return Ext4Check("unknown", self.runs, f"the check stopped after {format_count(self.runs, 'disk state')} without a failure")

    def _run(self, schedule: Schedule, options: RunOptions = FULL, *, keep_all: bool = False) -> Record:
        session = open_session(schedule, self._scenario, options)
        world, self._losses = session.world, []
        has_unsynced = world.targeting.has_unsynced

        def choose_keep(machine: Machine, keep: str) -> str:
            if world.striking is not None and world.striking.kind() in _REPLACING:
                return keep
            self._losses.append((machine.name, world.now, world.event_log.index))
            if keep_all:
                return "all"
            return self._choose(machine) if schedule.persistence == EXT4 else keep

        def had_unsynced(machine: Machine) -> bool:
            # ext4 has less that is unsynced.  A fault that waits for that must still strike where it did.
            key = (machine.name, world.now, world.event_log.index), machine.disk_operations, machine.sends
            if schedule.persistence != EXT4 and not keep_all:
                self._unsynced[key] = has_unsynced(machine)
            return self._unsynced[key] if key in self._unsynced else has_unsynced(machine)

        world.intercept_power_losses(choose_keep)
        world.targeting.define_unsynced(had_unsynced)
        with closing(session):
            with world.drive:
                for action in schedule.actions:
                    session.apply(action)
            return session.finish()

    def _choose(self, machine: Machine) -> str:
        if len(self._losses) > len(self._untried):
            states = crash_states(machine.disk, RUNS, SAMPLES)
            self._untried.append(list(states.keeps.values()))
            if not states.complete:
                self._gap = f"it allows more than {RUNS} disk states at a power loss, and a sample of them did not fail"
        return self._untried[len(self._losses) - 1][0]
