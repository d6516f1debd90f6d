"""Turn a failing run into the exception that fails a test."""

import shlex
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from ..explore.campaign.abandon import abandon_runs, interruptible
from ..explore.explain.failure import FailureReport, command_lines
from ..explore.findings.finding import Finding, explain_in_time, format_saved_notice, shrink_and_save
from ..explore.findings.regressions import SavedFailure
from ..explore.shrink.shrinker import Shrinker
from ..explore.storage.schedule_files import SaveAttempt, file_name, save
from ..explore.storage.withholding import list_secret_warnings
from ..explore.support.options import ExploreOptions
from ..explore.support.throttle import PYTEST_INTERVAL, Throttle
from ..properties._secrets.masking import mask_document
from ..report.cells import is_interactive
from ..report.formatting import clean, format_count
from ..report.text import conditions_text
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.schedule import Call, is_rule_action
from .errors import PropertyFailedError

__all__ = ["Reporter", "attach_notes", "attach_report"]


def attach_notes(failed: PropertyFailedError, notes: Sequence[str], heading: str = "Notes:") -> None:
    """Append the text of `hypothesis.note` calls to a report."""
    if notes:
        lines = mask_document("\n".join(notes)).splitlines()
        failed.args = ("\n    ".join([f"{failed}\n{heading}", *(clean(line, 10_000) for line in lines)]),)


def attach_report(error: BaseException | None, failed: PropertyFailedError, options: ExploreOptions) -> BaseException:
    """Return the user's own exception with the report as a note, so that it keeps its type and traceback.  Without one, return the report."""
    if error is None:
        return failed
    error.add_note(str(failed))
    options.notes.update(schedule=str(failed.path), replay=failed.replay)
    return error


def _advise_on_standard_calls(record: Record) -> list[str]:
    """Return the line to add if a user's own check has failed after calls that the user's rules have not seen."""
    machine, failure = record.schedule.machine, record.failure
    if machine is None or failure is None or failure.name != machine.check or not any(step.rule for step in machine.steps):
        return []
    if failure.signature[1] not in ("AssertionError", "Failed"):  # any other exception has compared nothing with a model
        return []
    names = dict.fromkeys(each.operation for each in record.schedule.actions if isinstance(each, Call) and not is_rule_action(each))
    if not names:
        return []
    rules = " = ".join(f"call_{name}" for name in names)
    return [
        f"A standard rule has called {', '.join(names)}, which a model in your rules does not see.",
        f"If your rules should be the only callers, add to {machine.name}: {rules} = None",
    ]


@dataclass
class Reporter:
    """Saves, shrinks and reports the failures of one test.

    Attributes:
        name: The start of the names of the test's files.
        flags: The further options of pytest that a replay needs, each after a space.
        tried: The number of runs up to the failure, in words.
        again: The options that repeat the search.
        notes: Sentences about the test that each report adds.
        unsaved: The line that says why the latest failure has no file.
    """

    scenario: type[Scenario]
    options: ExploreOptions
    name: str
    flags: str = ""
    tried: str = ""
    again: str = ""
    notes: list[str] = field(default_factory=list)
    unsaved: str = ""

    def shrink(self, record: Record, *, announce: bool = True) -> Finding:
        """Save, shrink, confirm and explain a failing run.  If `announce`, print a notice before shrinking.

        Raises:
            KeyboardInterrupt: Ctrl-C was pressed.  The report so far is printed first, because pytest shows none for such a test.
        """

        def tell(path: Path | None) -> None:
            if announce:
                self.options.tell(format_saved_notice(path, record))
            if path is None and self.again:
                self.options.tell(f"    Seed: {self.again}")

        throttle = Throttle(PYTEST_INTERVAL, time.monotonic() + PYTEST_INTERVAL)

        def show_progress() -> None:
            if throttle.admit(time.monotonic()):
                left = format_count(len(shrinker.best.schedule.actions), "action")
                self.options.tell(f"{clean(self.name, 200)}: shrinking, {left} left after {format_count(shrinker.runs, 'run')}")

        with interruptible() as stop, abandon_runs(stop):
            shrinker = Shrinker(self.scenario, record, each=show_progress, stop=stop)
            finding = shrink_and_save(self.scenario, shrinker, folder=self.options.folder, name=self.name, saved=tell)
        self.unsaved = finding.unsaved
        if stop():
            self.options.tell("\n".join(finding.lines(verbose=self.options.verbose)))
            raise KeyboardInterrupt
        return finding

    def report_shrunk(self, record: Record) -> PropertyFailedError:
        """Shrink a failing run, and return its report."""
        finding = self.shrink(record)
        return self.make_error(finding.summary_lines(verbose=self.options.verbose), finding.path, finding.record, finding.report)

    def report_unshrunk(
        self, record: Record, heading: str, *, evidence: bool = True, repeats: bool = True, file_notes: Mapping[str, str] | None = None
    ) -> PropertyFailedError:
        """Save a failing run as it is, and return its report.  Further runs explain it only if its schedule `repeats` the failure."""
        path = self.options.folder / file_name(self.name, record)
        with SaveAttempt(self.options.folder) as attempt:
            save(record, self.scenario, self.options.folder, self.name, notes=file_notes or {})
            heading = f"{heading}: {path}"
            self.notes += list_secret_warnings(self.scenario, record.schedule)
        self.unsaved = attempt.problem
        heading = f"{heading}; {conditions_text(record, seed=False)}"
        report = explain_in_time(record, self.scenario) if repeats else FailureReport(record)
        return self.make_error(report.lines(heading, evidence=evidence, verbose=self.options.verbose), path, record, report)

    def report_saved(self, saved: SavedFailure, *, evidence: bool = True) -> PropertyFailedError:
        """Return the report of a saved failure that still fails."""
        return self.make_error(
            saved.report.lines(saved.heading, evidence=evidence, verbose=self.options.verbose), saved.path, saved.record, saved.report
        )

    def make_error(self, lines: Sequence[str], path: Path, record: Record, report: FailureReport) -> PropertyFailedError:
        """Return the exception with the lines of a report and the commands that replay `path`."""
        replay = self.options.replay_command(path) + self.flags
        if self.unsaved and self.options.node:
            again = self.again or f"--killpoint-seed={self.options.seed}"
            replay = f"pytest {shlex.quote(self.options.node)} {again}{self.flags}"
        return PropertyFailedError(
            [*lines, *self.notes, *_advise_on_standard_calls(record), *self.list_commands(path, report)],
            path,
            replay,
            self.scenario,
            record,
        )

    def list_commands(self, path: Path, report: FailureReport | None) -> list[str]:
        """Return the last lines of a report."""
        lines = command_lines(self.options.portable(path), report, self.options.replay_command(path) + self.flags)
        if self.unsaved:
            lines = [self.unsaved]
        if self.tried:
            lines.insert(0, f"Tried:    {self.tried}")
        if self.again or self.unsaved:
            lines += self.list_seed()
        return lines

    def list_seed(self) -> list[str]:
        """Return the line with the options that repeat the search.  A cell needs none, because it keeps its seed."""
        if is_interactive() and not self.options.node:
            return []
        return [f"Seed:     {self.again or f'--killpoint-seed={self.options.seed}'}"]
