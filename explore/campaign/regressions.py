"""Replay saved failures before a campaign, so that the user learns first whether known bugs are fixed.

These runs are separate from the campaign and do not change the numbers of its schedules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import msgspec

from ...report.crash_report import CrashReport, crash_report_lines
from ...report.formatting import format_count
from ...report.races import RaceReport, race_report_lines
from ...report.statements import StatementReport, statement_report_lines
from ...report.text import conditions_text, failing_lines, run_lines
from ...sim import codec
from ...sim.fs.models import EXT4
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Inject, Schedule
from ...sim.session import run
from ..annotated_run import add_contacted_hosts
from ..catalog import refers_to
from ..explain.crashes import explain_crashes
from ..explain.races import explain_races
from ..explain.statements import explain_statements
from ..ext4_check import Ext4Check, ext4_lines
from ..finding import UNSHRUNK, compare_with_ext4
from ..stale import stale_warning

__all__ = ["SavedFailure", "applies_under", "saved_failures"]


class SavedFailure(msgspec.Struct, frozen=True):
    """A saved failure and the record of its replay.  `stale` is the result of `stale_warning`."""

    path: Path
    record: Record
    stale: str | None = None
    ext4: Ext4Check | None = None
    crash_report: CrashReport | None = None
    race_report: RaceReport | None = None
    statement_report: StatementReport | None = None

    @property
    def shrunk(self) -> bool:
        """False if the file was saved before shrinking finished."""
        return not self.path.name.endswith(UNSHRUNK)

    def lines(self) -> list[str]:
        """Return the report lines for a saved failure that still fails."""
        schedule = self.record.schedule
        size = format_count(len(schedule.actions), "action")
        return [
            *failing_lines(self.record),
            f"Has failed before and still fails: {size}; {conditions_text(self.record, seed=False)}:",
            *run_lines(self.record),
            *statement_report_lines(self.statement_report),
            *race_report_lines(self.race_report),
            *crash_report_lines(self.crash_report),
            *ext4_lines(self.ext4),
            f"Replay:   killpoint replay {self.path}",
            f"Look:     killpoint replay {self.path} --html run.html",
        ]


def applies_under(schedule: Schedule, scenario: type[Scenario]) -> bool:
    """Return False for a saved schedule whose disks may lose more than the scenario's persistence model allows."""
    return scenario.persistence != EXT4 or schedule.persistence == EXT4


def saved_failures(
    scenario: type[Scenario],
    folder: Path,
    *,
    mutant: str | None = None,
    budget: str | None = None,
    stop: Callable[[], bool] = lambda: False,
) -> Iterator[SavedFailure]:
    """Replay the schedules in `folder` that match the scenario, mutant and budget, in order of file name.

    Skip files that are not schedules or no longer fit the scenario.  If the user selected fault kinds, skip schedules that inject only
    other kinds.  `stop` is called before each run.
    """
    chosen = {kind for kind, _ in scenario.faults} if getattr(scenario, "chosen_faults", False) else None
    for path in sorted(folder.glob("*.json")):
        with suppress(codec.ScheduleError):
            header = codec.header(path)
            if header.mutant != mutant or budget not in (None, header.budget) or not refers_to(header.scenario, scenario, path):
                continue
            if not applies_under(header, scenario):
                continue
            filed = codec.read(path, scenario)
            schedule = filed.schedule
            faults = {action.fault.kind() for action in schedule.actions if isinstance(action, Inject)}
            if chosen is not None and faults and not faults & chosen:
                continue
            if stop():
                return
            record = run(schedule, scenario)
            stale, ext4 = stale_warning(filed, record, scenario), compare_with_ext4(record, scenario, stop)
            report = explain_crashes(record, scenario, stop)
            races, statements = explain_races(record, scenario), explain_statements(record, scenario)
            yield SavedFailure(
                path, record if record.failure is None else add_contacted_hosts(record, scenario), stale, ext4, report, races, statements
            )
