"""Report an example of a state machine that Hypothesis has shrunk."""

from __future__ import annotations

import os
from binascii import crc32
from pathlib import Path

from ..explore.campaign.loop import pin_failure
from ..explore.findings.finding import explain_in_time, format_saved_notice
from ..explore.findings.regressions import SavedFailure
from ..explore.nemeses.default import DIRECTED
from ..explore.storage.schedule_files import UNSHRUNK, SaveAttempt, file_name, write_failure
from ..explore.support.options import ExploreOptions
from ..properties._secrets.masking import note_settings
from ..report.formatting import clean
from ..report.text import conditions_text, failing_lines, schedule_lines
from ..sim.engines.debugging import ignoring_breakpoints
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.schedule import Schedule
from ..sim.session import run as run_schedule
from .errors import PropertyFailedError
from .reports import Reporter
from .scripts import save_script
from .stateful import STEPS, StepsFailure
from .step_player import MachineSource

__all__ = ["FirstFailure", "report_replayed_steps", "report_steps", "restore_exception"]


class FirstFailure:
    """The failure that Hypothesis is shrinking.  Its file outlives a test that is interrupted or killed meanwhile."""

    def __init__(self, scenario: type[Scenario], options: ExploreOptions, name: str) -> None:
        self._scenario = scenario
        self._options = options
        self._name = name
        self._path: Path | None = None

    def announce(self, run: Record | Schedule, error: BaseException) -> None:
        """Print the failure, and save it if a property has failed.  A schedule alone cannot repeat the failure of a rule."""
        if isinstance(run, Record) and isinstance(error, PropertyFailedError):
            run = pin_failure(run, self._scenario)
            self._path = self._options.folder / file_name(self._name, run, UNSHRUNK)
            try:
                write_failure(self._path, run, self._scenario)
            except OSError:  # the final save reports the error
                self._path = None
            self._options.tell(format_saved_notice(self._path, run))
        else:
            note_settings(os.environ)  # before the message is cut
            self._options.tell(f"A failure was found and is being shrunk.\n    {type(error).__name__}: {clean(str(error), 300)}")

    def discard(self) -> None:
        """Remove the file, once the shrunk failure is saved."""
        if self._path is not None:
            self._path.unlink(missing_ok=True)


def restore_exception(failed: PropertyFailedError, source: MachineSource, options: ExploreOptions) -> BaseException:
    """Return the user's own exception with the report as a note, if a rule or an invariant has failed.  Cost: one run."""
    if failed.record is None or failed.record.schedule.machine is None:
        return failed
    source.errors.clear()
    with ignoring_breakpoints():
        run_schedule(failed.record.schedule, source.kind.scenario)
    if not source.errors:
        return failed
    error = source.errors.pop()
    error.add_note(str(failed))
    options.notes.update(schedule=str(failed.path), replay=failed.replay)
    return error


def report_steps(reporter: Reporter, failure: StepsFailure, *, shrinks: bool) -> BaseException:
    """Save and describe a failing example.

    Hypothesis cannot take hand-overs, triggers or the noise apart.  If `shrinks` and a property has failed, Killpoint's shrinker does.
    """
    error, run = failure.error, failure.run
    notes = {STEPS: failure.steps}
    if not isinstance(run, Record):
        name = file_name(reporter.name, f"{crc32(failure.steps.encode()):08x}")
    else:
        is_reducible = run.pinned is not None or bool(run.schedule.noise) or DIRECTED in run.nemeses
        run = pin_failure(run, reporter.scenario)
        if shrinks and is_reducible and isinstance(error, PropertyFailedError):
            finding = reporter.shrink(run, file_notes=notes)
            lines = [
                *_list_reason_and_steps(finding.record, error),
                *finding.summary_lines(evidence=False, verbose=reporter.options.verbose),
            ]
            return reporter.make_error(lines, finding.path, finding.record, finding.report)
        name = file_name(reporter.name, run)
    path = reporter.options.folder / name
    with SaveAttempt(reporter.options.folder) as attempt:
        save_script(path, run, reporter.scenario, notes)
    reporter.unsaved = attempt.problem
    return _describe(reporter, error, run, path)


def report_replayed_steps(reporter: Reporter, failure: StepsFailure, saved: SavedFailure) -> BaseException:
    """Describe an example whose saved steps fail again.  Show the file's schedule if it fails alike, because it may be shorter."""
    run = failure.run
    if isinstance(run, Record):
        verdict, filed = run.failure, saved.record.failure
        is_alike = verdict is not None and filed is not None and verdict.signature == filed.signature
        run = saved.record if is_alike else pin_failure(run, reporter.scenario)
    return _describe(reporter, failure.error, run, saved.path)


def _describe(reporter: Reporter, error: BaseException, run: Record | Schedule, path: Path) -> BaseException:
    """Return the exception to raise.  A user's own one keeps its type and traceback, and gets the schedule and the commands as a note."""
    lines = []
    report = None
    if isinstance(run, Record):
        heading = f"Schedule ({conditions_text(run, seed=False)})"
        report = explain_in_time(run, reporter.scenario)
        lines = report.lines(heading, evidence=False, verbose=reporter.options.verbose)
        if isinstance(error, PropertyFailedError):
            return reporter.make_error([*_list_reason_and_steps(run, error), *lines], path, run, report)
    elif run.actions:
        lines = ["Schedule:", *schedule_lines(run)]
    error.add_note("\n".join([*lines, *reporter.list_commands(path, report)]))
    if not reporter.unsaved:
        reporter.options.notes.update(schedule=str(path), replay=reporter.options.replay_command(path))
    return error


def _list_reason_and_steps(run: Record, error: PropertyFailedError) -> list[str]:
    """Return the lines that explain the violation, and the steps that Hypothesis has noted on the error."""
    return [*failing_lines(run), *getattr(error, "__notes__", ())]
