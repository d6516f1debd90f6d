"""Replay the schedules that a test runs before it explores: the corpus, its saved failures, and the example database."""

import json
import unittest
from contextlib import suppress
from pathlib import Path
from typing import TypeGuard

from hypothesis import Phase

from ....explore.campaign.doubtful_runs import repeat_saved_doubts
from ....explore.catalog import refers_to
from ....explore.explain.failure import FailureReport
from ....explore.findings.finding import explain_in_time
from ....explore.findings.regressions import NearbyResult, SavedFailure, saved_failures
from ....explore.storage.unchanged import list_replay_doubts
from ....properties.verdict import Status
from ....report.campaigns.ledger import Ledger
from ....sim import codec
from ....sim.base.doubts import Doubt, Severity, list_waived
from ....sim.record import Record
from ....sim.scenario import Scenario
from ....sim.schedule import EXT4, Action, Call, Schedule, is_rule_action
from ....sim.session import run
from ...doubts import list_failing, make_doubt_error, note_doubts
from ...errors import PropertyFailedError
from ...reports import Reporter, attach_notes, attach_report
from ..replays.action_player import ALL_INVARIANTS
from ..runs.core import MachineCore
from ..runs.step_log import WHOLE_MACHINE
from ..search.config import Config
from ..search.failed_run import STEPS, FailedRun, hash_rules
from ..search.stateful import replay_steps
from ..standard.overrides import is_standard
from .nearby import run_nearby

__all__ = ["Regressions"]

__tracebackhide__ = True  # pytest shows the user's frames only


def _is_standard_call(action: Action) -> TypeGuard[Call]:
    return isinstance(action, Call) and not is_rule_action(action)


class Regressions:
    """The saved schedules of one test.  Each replaying method returns the exception of the first that fails, or None."""

    def __init__(self, kind: type[MachineCore], config: Config) -> None:
        self._kind = kind
        self._config = config
        self._options = config.options
        self._reporter = Reporter(kind.scenario, config.options, config.name)
        # Hypothesis's database stores failures under this key, so it does not follow the format of the files.
        self._key = f"killpoint.schedule/1 {kind.__module__} {config.name} {kind.scenario.label()} {kind.mutant} {kind.budget}".encode()
        self._key += b" ext4" if kind.scenario.persistence == EXT4 else b""
        self.doubts: list[Doubt] = []
        self.checks = Ledger()
        self.replayed = 0
        self.has_ended_run = False

    def replay_file(self, path: Path) -> BaseException | None:
        """Replay the file given to `--killpoint-replay`.

        Raises:
            ScheduleError: it is not a schedule of this scenario and mutant.
            SkipTest: it passes, but can no longer test what it was saved for.
        """
        kind, schedule = self._kind, codec.header(path)
        # The file may have been saved in another checkout, so only the class name of its reference counts.
        same_class = ":" in schedule.scenario and schedule.scenario.rpartition(":")[2] == kind.scenario.__qualname__
        if not (schedule.scenario in (kind.reference, kind.scenario.label()) or same_class) or schedule.mutant != kind.mutant:
            wanted = f"{kind.scenario.label()} with {kind.mutant}" if kind.mutant else kind.scenario.label()
            raise codec.ScheduleError(f"{path} is not a schedule of {wanted}, which {self._config.name} explores")
        saved = SavedFailure(path, kind.scenario, execute=self._execute)
        failed = self._replay(saved)
        repeated = repeat_saved_doubts(saved.filed, saved.record, kind.scenario)
        note_doubts(self._options, repeated)
        if failed is None and (failing := list_failing([*self.doubts, *repeated], self._options)):
            return make_doubt_error(failing)
        if failed is None and "stale" in self._options.notes:
            raise unittest.SkipTest(self._options.notes["stale"])
        return failed

    def replay_known(self) -> BaseException | None:
        """Replay the corpus, then the failures in the folder, then those in the example database.

        Raises:
            ScheduleError: a file of the corpus is not a schedule.  Skipping it would silently lose a regression test.
        """
        kind, config = self._kind, self._config
        corpus = self._options.corpus if config.has_phase(Phase.explicit) else None
        folder = self._options.folder if config.has_phase(Phase.reuse) else None
        names = (config.name, kind.scenario.label())
        for saved in saved_failures(
            kind.scenario,
            folder,
            mutant=kind.mutant,
            budget=kind.budget,
            corpus=corpus,
            names=names,
            owns=self._owns,
            execute=self._execute,
            out=self._options.folder,
            search_nearby=self._search_nearby,
        ):
            if (failed := self._replay(saved)) is not None:
                return failed
        return self._replay_database()

    def remember(self, failed: PropertyFailedError) -> None:
        """Store a shrunk schedule in Hypothesis's example database, which a team may share."""
        if self._config.database is not None:
            self._config.database.save(self._key, failed.path.read_bytes())

    def _execute(self, schedule: Schedule) -> Record:
        """Run a schedule with this test's machine in place of its own, or without any if it belongs to another test."""
        kind, saved = self._kind, schedule.machine
        if saved is not None:
            has_check = saved.check == WHOLE_MACHINE or hasattr(kind, saved.check)
            fits = has_check and (saved.is_restricted or not kind._kp_is_restricted())
            fits = fits and all(hasattr(kind, step.rule) for step in saved.steps if step.rule)
            is_own = fits or saved.name == kind.__name__ or self._options.replay is not None
            if not is_own and any(map(is_rule_action, schedule.actions)):  # their arguments may be ids that only the old code issued
                schedule = schedule.replace(actions=(), overrides=())
            if is_own and (removed := self._list_removed_calls(schedule)):
                kept = (each for each in schedule.actions if not _is_standard_call(each) or each.operation not in removed)
                schedule = schedule.replace(actions=tuple(kept))
            machine = self._config.source.register(saved.check) if is_own else None
            schedule = schedule.replace(machine=machine).with_steps(saved.steps)
        return run(schedule, kind.scenario)

    def _list_removed_calls(self, schedule: Schedule) -> list[str]:
        """Return the operations that a machine's file calls from standard rules which this machine no longer has."""
        if schedule.machine is None:
            return []
        called = dict.fromkeys(action.operation for action in schedule.actions if _is_standard_call(action))
        return [name for name in called if not is_standard(self._kind, f"call_{name}")]

    def _search_nearby(self, record: Record, scenario: type[Scenario]) -> NearbyResult:
        """Run the nearby timings of a passing run, unless they need no machine and have just passed for another."""
        passed = self._options.passed_nearby
        if passed is None or record.schedule.machine is not None:
            return run_nearby(self._config, self._execute, record, scenario)
        key = self._kind.scenario, repr(record.schedule), record.digest
        if key in passed:
            return NearbyResult(passed[key])
        result = run_nearby(self._config, self._execute, record, scenario)
        if result.failing is None:
            passed[key] = result.tried
        return result

    def _owns(self, reference: str, path: Path) -> bool:
        """Return True if a file names this very scenario.  Two test files may have scenarios of the same name."""
        return reference == self._kind.reference or refers_to(reference, self._kind.scenario, path)

    def _count(self, record: Record) -> None:
        self.replayed += 1
        self.has_ended_run |= any(verdict.status is not Status.UNKNOWN for verdict in record.verdicts)

    def _replay(self, saved: SavedFailure) -> BaseException | None:
        """Replay a file.  If it still fails and has not been shrunk, shrink it now."""
        filed = saved.filed
        self._count(saved.record)
        self._options.notes["summary"] = f"replayed {saved.path}"
        if saved.notice and saved.record.failure is None:
            self._note_move(saved.notice)
        elif saved.notice:
            self._reporter.notes.append(saved.notice)
        stale = None
        if removed := self._list_removed_calls(filed.schedule):
            stale = f"It calls {', '.join(removed)} from a standard rule, which {self._kind.__name__} has removed or replaced."
        self._note_owner(saved)
        if filed.schedule.machine is not None and saved.record.failure is None:
            if saved.record.schedule.machine is None:  # the test of its own machine judges it
                return None
            if saved.record.verdicts[0].status is Status.UNKNOWN:
                stale = stale or str(saved.record.verdicts[0])
        outcome = self._replay_choices(saved)
        if isinstance(outcome, BaseException):
            return outcome
        stale = outcome or stale
        if saved.record.failure is None:
            mark, doubts, _ = saved.judge(stale)
            self.checks.owe(saved.path.name)
            self.checks.mark(saved.path.name, mark)
            self.doubts += doubts
            note_doubts(self._options, self.doubts)
            return None
        if saved.shrunk or not self._config.has_phase(Phase.shrink):
            return self._reporter.report_saved(saved)
        failed = self._reporter.report_shrunk(saved.record)
        if not self._reporter.unsaved:
            saved.discard_draft()
        return failed

    def _note_owner(self, saved: SavedFailure) -> None:
        """Note for the plugin whether this test has checked a machine's file, or else the names that another machine needs."""
        machine = saved.filed.schedule.machine
        if machine is None:
            return
        names = []
        if saved.record.schedule.machine is None and "stale-schedule" not in list_waived(self._kind.scenario.waive):
            members = {machine.check, *(step.rule for step in machine.steps)} - {"", WHOLE_MACHINE}
            names = [machine.name, *sorted(members)]
        files = json.loads(self._options.notes.get("files", "{}"))
        path = str(saved.path.absolute())
        if files.get(path) != []:  # an earlier machine of the same test may have checked it
            self._options.notes["files"] = json.dumps(files | {path: names})

    def _replay_choices(self, saved: SavedFailure) -> BaseException | str | None:
        """Check a file that has Hypothesis's choices instead of usable steps.  Return its failure, or the reason why it is stale."""
        kind, filed = self._kind, saved.filed
        steps = filed.made_by.get(STEPS)
        if steps is None or not kind.is_stateful():
            return None
        needs_steps = filed.failure is None or filed.schedule.machine is not None  # the schedule alone cannot show the failure
        if saved.record.failure is not None and not needs_steps:
            return None
        has_same_rules = hash_rules(kind) in steps.split(" ")
        # A restricted machine may be unable to make the actions of another.
        if filed.failure is None and (has_same_rules or not kind._kp_is_restricted()):
            record = run(filed.schedule.replace(machine=self._config.source.register(ALL_INVARIANTS)), kind.scenario)
            if record.failure is not None:
                saved.record = record
                return self._reporter.report_saved(saved)
            if has_same_rules and record.verdicts[0].status is Status.VALID:
                return None
        outcome = replay_steps(kind, self._config, steps, filed.schedule)
        if isinstance(outcome, FailedRun):
            return self._report_steps(outcome, saved)
        if outcome is not None and needs_steps:
            return f"its steps cannot be repeated, because {outcome}, so the check that once failed may not have run."
        return None

    def _report_steps(self, found: FailedRun, saved: SavedFailure) -> BaseException:
        """Report a file whose failure Hypothesis has repeated."""
        record = found.reproduce()
        report = FailureReport(found.record) if record is None else explain_in_time(record, self._kind.scenario)
        lines = report.lines(saved.heading, verbose=self._options.verbose)
        failed = self._reporter.make_error(lines, saved.path, report.record, report)
        if found.error is not None:  # `run_machine` adds the notes of a failed property
            attach_notes(failed, found.notes)
        self._config.source.first_failure = found.record
        return attach_report(found.error, failed, self._options)

    def _note_move(self, notice: str) -> None:
        """Show that a fault has moved.  It stays out of `doubts`, because most fixes move a fault, and a strict test must then pass."""
        if "stale-schedule" not in list_waived(self._kind.scenario.waive):
            note_doubts(self._options, [Doubt("stale-schedule", Severity.NOTE, notice, "This is usual after a fix.")])

    def _replay_database(self) -> PropertyFailedError | None:
        """Replay the stored schedules.  As in Hypothesis, an entry is deleted once it passes."""
        kind, config, database = self._kind, self._config, self._config.database
        if database is None or not config.reuses_database:
            return None
        for entry in sorted(database.fetch(self._key)):
            with suppress(codec.ScheduleError):
                filed = codec.decode(entry, "the example database", kind.scenario)
                record = self._execute(filed.schedule.replace(scenario=kind.reference))
                self._count(record)
                if record.failure is not None:
                    return self._reporter.report_unshrunk(record, "Found in Hypothesis's example database")
                if filed.schedule.machine is not None and record.schedule.machine is None:  # the same test runs its machine too
                    continue
                if not self.doubts:  # a file in the folder usually has the same schedule
                    self.doubts += list_replay_doubts(filed, record, kind.scenario, "A schedule in Hypothesis's example database")
                    note_doubts(self._options, self.doubts)
            database.delete(self._key, entry)
        return None
