"""Explore a marked test: replay its known failures, run it without reordering, then with noise, and report the first failure."""

from __future__ import annotations

import shlex
import time
import unittest
import warnings
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from ..explore.determinism.compare import check_determinism
from ..explore.determinism.report import divergence_lines
from ..explore.explain.races import explain_races
from ..explore.explain.statements import explain_statements
from ..explore.finding import format_saved_notice, sanitize_name, save, shrink_and_save
from ..explore.generate import generate
from ..explore.marked.scenario import CONCURRENT, TIMED_OUT, MarkedTest
from ..explore.options import PROFILES, ExploreOptions
from ..explore.shrink.shrinker import Shrinker
from ..explore.stale import stale_warning
from ..properties._support.gc_control import gc_frozen
from ..properties.verdict import Status
from ..report.formatting import clean, format_count
from ..report.races import race_report_lines
from ..report.statements import statement_report_lines
from ..report.stats import Tally
from ..report.text import failing_lines, output_lines, run_lines, unusual_conditions_text
from ..sim import codec
from ..sim.base.frames import is_program
from ..sim.base.user_errors import SimulatorError
from ..sim.record import Record
from ..sim.recording.outcomes import Handling
from ..sim.runtime.debugging import ignoring_breakpoints
from ..sim.schedule import Noise, Schedule
from ..sim.session import Session, run
from .errors import KillpointWarning, NotDeterministicError, PropertyFailedError, UndecidedError
from .leaks import find_changes, take_snapshot

__all__ = ["MarkedSearch", "NotExploredError"]

__tracebackhide__ = True  # pytest shows the user's frames only

EXAMPLES, LEAST, SECONDS = 200, 5, 10.0
"""By default a test runs `EXAMPLES` times.  A slow one stops after `SECONDS` of real time, once it has run `LEAST` times."""

_SLOW_RUN = 0.1
"""The real seconds per run from which shrinking is announced."""

_SKIPS = (pytest.skip.Exception, pytest.xfail.Exception, unittest.SkipTest)
_UNSUPPORTED = "cannot be simulated"
_LIMITS = ("crash:NeverYields", "crash:Flood", "crash:LivelockError", "crash:Unfinished")
"""The kinds of evidence of a test that exceeds a limit of the simulator."""


class NotExploredError(AssertionError):
    """A test cannot be explored.  `category` groups such tests in the summary."""

    in_its_own_words = True  # the pytest plugin shows the message without a traceback

    def __init__(self, category: str, reason: str) -> None:
        super().__init__(f"{category}: {reason}")
        self.category = category

    @classmethod
    def for_unsupported(cls, reason: str) -> NotExploredError:
        """Return the error of a test that the simulator cannot run."""
        return cls(_UNSUPPORTED, reason)


class MarkedSearch:
    """The exploration of one marked test.

    Args:
        scenario: The test's scenario.
        options: The options of the pytest session.
        shared: The values that outlive a run, by name.
        examples: The marker's number of runs, if it has one.
        explicit: False for a test that only `--killpoint-all` has selected.

    Attributes:
        error: The test's own exception in the reported run.  It is None for a hang.
    """

    def __init__(
        self, scenario: type[MarkedTest], options: ExploreOptions, shared: Mapping[str, object], *, examples: int | None, explicit: bool
    ) -> None:
        self._scenario = scenario
        self._options = options
        self._shared = shared
        self._explicit = explicit
        self._name = sanitize_name(scenario.label())[:100] or "test"
        self._examples = options.examples or examples
        if self._examples is None and options.profile != "default":
            self._examples = PROFILES[options.profile]
        self._tally = Tally(needs_calls=False)
        self._leaks: list[str] = []
        self._concurrent = True
        self._started = time.monotonic()
        self.error: BaseException | None = None

    def run(self) -> PropertyFailedError | None:
        """Return the report of the first failure, or None.

        Raises:
            NotExploredError: The test cannot be simulated, or its runs depend on each other.
            ScheduleError: The file of `--killpoint-replay` is not a schedule of this test.
        """
        self._scenario._check_nemesis(self._options.nemesis if self._explicit else None)
        try:
            if self._options.replay is not None:
                return self._replay_requested(self._options.replay)
            with gc_frozen():
                return self._run_quietly() or self._replay_known() or self._explore()
        except SimulatorError as error:
            raise NotExploredError.for_unsupported(str(error)) from error

    def _draw(self, number: int) -> Schedule:
        return generate(self._scenario, self._options.seed, number)

    def _run_and_catch(self, schedule: Schedule) -> Record:
        """Execute a schedule, and keep the test's exception in `error`."""
        errors: list[BaseException] = []
        session = Session.under(schedule, self._scenario)
        session.world.errors.on_report = errors.append
        try:
            for action in schedule.actions:
                session.apply(action)
            record = session.finish()
        finally:
            session.close()
        self.error = errors[0] if errors else None
        if isinstance(self.error, _SKIPS):
            raise self.error
        if self.error is not None:
            _hide_simulator(self.error)
        return record

    # -- without reordering -----------------------------------------------------------------------

    def _run_quietly(self) -> PropertyFailedError | None:
        """Run the schedule without noise twice, to find failures that need no reordering and state that leaks between runs."""
        schedule = self._draw(0)
        before = take_snapshot(self._shared)
        record = self._run_and_catch(schedule)
        self._tally.add(record)
        if record.failure is not None:
            self._refuse_unmarked(record)
            path = save(record, self._scenario, self._options.folder, self._name)
            return self._describe(record, path, f"It {_classify(record)}")
        self._leaks = find_changes(before, take_snapshot(self._shared))
        self._require_independent_runs()
        self._concurrent = record.statistics.conditions.get(CONCURRENT, True)
        if self._leaks and self._explicit:
            _warn(f"{self._scenario.label()} {self._describe_leaks()}")
        return None

    def _refuse_unmarked(self, record: Record) -> None:
        """Raise `NotExploredError` for a failure that needs no reordering, unless the test has the marker."""
        assert record.failure is not None
        if self._explicit:
            return
        reason = record.failure.reason
        if self.error is not None:
            reason = clean(f"{type(self.error).__name__}: {self.error}".partition("\n")[0], 200)
        raise NotExploredError(_classify(record), reason)

    def _require_independent_runs(self) -> None:
        """Raise `NotExploredError` if the schedule without noise, which has passed, now fails."""
        record = self._scenario.find_schedules(self._options.seed).repeat_quiet_run()
        if record.failure is None:
            return
        cause = "It may keep state in an imported module."
        if self._leaks:
            cause = f"It {self._describe_leaks()}"
        lines = ["it passed at first, and fails when it is repeated in the same order.", cause, *failing_lines(record)]
        raise NotExploredError("depends on earlier runs", "\n".join(lines if self._explicit else lines[:1]))

    def _describe_leaks(self) -> str:
        names = ", ".join(f"`{clean(name, 80)}`" for name in self._leaks[:3])
        return f"changes {names}, so its runs do not start from the same state.  Create that state in the test or in a function's fixture."

    # -- saved schedules --------------------------------------------------------------------------

    def _replay_requested(self, path: Path) -> PropertyFailedError | None:
        if not self._owns(path):
            raise codec.ScheduleError(f"{path} is a schedule of {codec.header(path).scenario}, and not of {self._scenario.reference}")
        failed = self._replay(path, "Replayed")
        if failed is None and "stale" in self._options.notes:
            raise unittest.SkipTest(self._options.notes["stale"])
        return failed

    def _replay_known(self) -> PropertyFailedError | None:
        for path, heading in self._list_known():
            if (failed := self._replay(path, heading)) is not None:
                return failed
        return None

    def _list_known(self) -> Iterator[tuple[Path, str]]:
        if self._options.corpus is not None:
            for path in filter(self._owns, sorted(self._options.corpus.glob("*.json"))):
                yield path, "A schedule of the regression corpus"
        for path in sorted(self._options.folder.glob(f"{self._name}-*.json")):
            with suppress(codec.ScheduleError):  # not a schedule
                if self._owns(path):
                    yield path, "Has failed before"

    def _owns(self, path: Path) -> bool:
        """Return True if a file names this test.  Its folder does not count, because the file may come from another checkout."""
        file, _, name = codec.header(path).scenario.partition("::")
        return (Path(file).name, name) == (self._scenario.file.name, self._scenario.label())

    def _replay(self, path: Path, heading: str) -> PropertyFailedError | None:
        filed = codec.read(path, self._scenario)
        record = self._run_and_catch(filed.schedule)
        self._options.notes["summary"] = f"replayed {path}"
        if record.failure is not None:
            return self._describe(record, path, heading)
        stale = stale_warning(filed, record, self._scenario)
        if stale is not None and self._options.replay is not None:
            self._options.add_note("stale", f"{path}: {stale}")
        return None

    # -- with noise -------------------------------------------------------------------------------

    def _explore(self) -> PropertyFailedError | None:
        self._options.notes["seed"] = str(self._options.seed)
        if not self._concurrent and not self._explicit:
            self._options.notes["sequential"] = "yes"
            return None
        due = self._started + SECONDS
        for number in range(1, self._examples or EXAMPLES):
            if self._examples is None and number >= LEAST and time.monotonic() >= due:
                break
            record = run(self._draw(number), self._scenario)
            self._tally.add(record)
            if record.failure is not None:
                return self._shrink(record)
        self._write_notes()
        self._check_determinism()
        return None

    def _shrink(self, record: Record) -> PropertyFailedError:
        scenario, options = self._scenario, self._options
        self._require_independent_runs()
        with ignoring_breakpoints():
            quiet = self._run_and_catch(record.schedule.replace(noise=Noise(), overrides=()))
            if quiet.failure is not None:  # it depends on random numbers or on the clock
                self._refuse_unmarked(quiet)
            finding = shrink_and_save(
                scenario, Shrinker(scenario, record), folder=options.folder, name=self._name, saved=partial(self._announce_saved, record)
            )
            self._run_and_catch(finding.record.schedule)
        tried = f"Tried:    {format_count(self._tally.schedules, 'run')}"
        seed = f"Seed:     --killpoint-seed={options.seed}"
        if self._tally.schedules > LEAST and self._examples is None:
            seed += f" --killpoint-examples={self._tally.schedules}"
        lines = finding.summary_lines()[len(failing_lines(finding.record)) :]
        return self._make_report(finding.record, finding.path, [*lines, *output_lines(finding.record), tried], seed)

    def _announce_saved(self, record: Record, path: Path) -> None:
        if time.monotonic() - self._started > _SLOW_RUN * self._tally.schedules:  # otherwise the report follows at once
            self._options.tell(format_saved_notice(path, record))

    def _describe(self, record: Record, path: Path, heading: str) -> PropertyFailedError:
        lines = [f"{heading}: {path}{unusual_conditions_text(record)}", *run_lines(record)]
        with ignoring_breakpoints():
            lines += statement_report_lines(explain_statements(record, self._scenario))
            lines += [*race_report_lines(explain_races(record, self._scenario)), *output_lines(record)]
        return self._make_report(record, path, lines)

    def _make_report(self, record: Record, path: Path, lines: list[str], *last: str) -> PropertyFailedError:
        """Return the failure with its commands.  The evidence comes first, unless pytest shows the test's own exception."""
        options = self._options
        replay = options.replay_command(path)
        if not self._explicit:
            replay += " --killpoint-all"
        if self.error is None:
            lines = [*failing_lines(record), *lines]
        if self._leaks:
            lines.append(f"The test {self._describe_leaks()}")
        lines += [f"Replay:   {replay}", f"Look:     killpoint replay {shlex.quote(str(options.portable(path)))} --html run.html", *last]
        return PropertyFailedError(lines, path, replay, self._scenario, record)

    def _write_notes(self) -> None:
        tally, options = self._tally, self._options
        summary = format_count(tally.schedules, "run")
        if self._examples is None and tally.schedules < EXAMPLES:
            summary += f" (stopped after {SECONDS:g} s; set examples= for more)"
        if timed_out := tally.conditions.get(TIMED_OUT):
            summary += f", of which {timed_out:,} ended in a timeout that was made to expire"
        options.notes["summary"] = summary
        if tally.unpreempted:
            options.notes["threads"] = "  ".join(tally.unpreempted)
        if not self._concurrent:
            options.add_note("vacuous", "It starts no thread and no event loop, so there was nothing to reorder.")
        tally.conditions.pop(CONCURRENT, None)
        tally.conditions.pop(TIMED_OUT, None)
        for warning in tally.warnings:
            options.add_note("vacuous", warning)
        if tally.status is Status.UNKNOWN:
            options.notes["unknown"] = " ".join(f"{name}: {reason.rstrip('.')}." for name, reason in tally.reasons.items())
            if options.fail_on_unknown:
                raise UndecidedError(f"Some verdicts were unknown.  {options.notes['unknown']}")

    def _check_determinism(self) -> None:
        options, reference = self._options, self._scenario.reference
        if options.determinism:
            report = check_determinism(reference, schedules=options.determinism, seed=options.seed)
            if report.divergence is not None:
                raise NotDeterministicError("\n".join(divergence_lines(reference, report)))


def _classify(record: Record) -> str:
    """Return the category of a failure that needs no noise."""
    assert record.failure is not None
    refused = any(error.handling in (Handling.REFUSED, Handling.ESCAPED) for error in record.errors)
    if refused or record.failure.signature[1] in _LIMITS:
        return _UNSUPPORTED
    return "fails without any reordering"


def _hide_simulator(error: BaseException) -> None:
    """Remove the frames of the simulator and the event loop from the start of a traceback."""
    entry = error.__traceback__
    while entry is not None and not is_program(entry.tb_frame.f_code.co_filename):
        entry = entry.tb_next
    if entry is not None:
        error.__traceback__ = entry


def _warn(message: str) -> None:
    """Warn without failing the test, also in a project whose warnings are errors."""
    try:
        warnings.warn(message, KillpointWarning, stacklevel=2)
    except KillpointWarning:
        with warnings.catch_warnings(action="always"):
            warnings.warn(message, KillpointWarning, stacklevel=2)
