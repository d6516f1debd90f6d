"""Turn a failing run into a counterexample: save it, shrink it, explain it, and confirm it.

The commands, the Hypothesis machines and marked tests find failures in different ways, and all continue with `shrink_and_save`.  A failure
may have taken hours to find, and Ctrl-C or a CI timeout can end the process at any time.  That decides the order of the work:

1. Save the failure at once, in a file with `unshrunk` in its name.  Shrinking can end at another bug, so a copy stays in a subfolder.
2. Shrink it.  Smaller schedules overwrite the file as they are found, so a killed process loses little work.
3. Write the final file, and only then delete the `unshrunk` one.  The failure is on disk at every moment.
4. Explain the failure with further runs.  After an interruption the report has only the story, because a replay can add the rest.
5. Meanwhile, replay the file in a fresh process.  A failure that depends on state from earlier runs would not replay for the user.
6. If the replay differs, look for a hash seed under which the failure repeats, and otherwise for the first difference.

A failure that cannot be saved is still shrunk and explained, because the report is then its only trace.

The limits here are times, because they bound the user's wait, and one run can take a millisecond or many seconds.  So a slower machine may
end with a larger schedule, but a busy one does not (`support/time_limits.py`).  Whichever schedule is saved still replays exactly.
"""

import os
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from ...report.commands import format_replay, format_shrink, name_shrink
from ...report.failures.fitting import wrap_lines
from ...report.formatting import clean, format_count
from ...report.run_secrets import note_run_secrets
from ...report.text import conditions_text, unusual_conditions_text
from ...sim.record import Record, is_stall
from ...sim.scenario import Scenario
from ...sim.scenario.hash_seed import OWN_SEED
from ..campaign.abandon import SPARE, RunAbandoned, abandon_after
from ..campaign.check_timeout import seconds_in
from ..campaign.suspicions import LAST_TURN
from ..determinism.compare import find_divergence
from ..determinism.confirm import Confirmation, confirm_meanwhile, needs_this_process
from ..determinism.report import summarize_divergence
from ..explain import crashes, trials
from ..explain.failed_start import list_crash_cause
from ..explain.failure import EXT4_LIMIT, FailureReport, command_lines, explain_failure
from ..shrink.ordering import size
from ..shrink.shrinker import Shrinker, Shrunk
from ..shrink.slippage import describe_slippage
from ..storage.schedule_files import ORIGINALS, SAVE_ERRORS, UNSHRUNK, SaveAttempt, file_name, save, write_failure
from ..storage.withholding import list_secret_warnings
from ..support.hash_seeds import HASH_SEED
from ..support.time_limits import TimeLimit
from .other_seeds import SeededReplays

__all__ = ["Finding", "add_first_difference", "explain_in_time", "format_saved_notice", "read_shrink_limit", "shrink_and_save"]
__all__ += ["start_shrink_limit"]

LIMIT = 60.0
"""The default time limit for shrinking and explaining one failure, in seconds.

The value is a judgement of how long a user will wait for a failed test.  Reaching it loses nothing: the file records where shrinking
stopped, and `killpoint shrink` continues there.
"""

_EXPLAINING_SHARE = 1 / 6
"""The share of the limit that shrinking leaves for explaining.  Of a minute, that is enough for most searches over disk states."""

_EXPLAINING_RUNS = 20
"""The plain runs that take as long as the traced runs for the places and the story."""

_CONFIRMING = 20.0
"""The least seconds for the fresh process, which has to import the program again.  The value is a judgement."""

_DIAGNOSING = 60.0
"""The most seconds for a replay that differs: once to find a hash seed, and once to find the cause.  It is a judgement."""

BRIEF_TRIALS = 2.0
"""Seconds for each search over disk states when shrinking is off.

An unshrunk schedule makes each trial slow, and a user who turns shrinking off wants no wait.  The value is a judgement.
"""

SAVE_EVERY = 1.0
"""Minimum seconds of real time between two saves during shrinking.

Each save waits for the disk, which can take longer than a run.  The value is a judgement that keeps this cost small and the file recent.
"""

_NAME_WIDTH, _DOUBT_WIDTH, _REASON_WIDTH = 100, 200, 300
"""The most characters of each part of a notice.  These texts come from the user's code, and can have any length."""
_LONG_STRING = re.compile(r"""(?:(?<!\w)|(?<=\bb))(['"])(?![,:)\]} ])(?:(?!\1)[^\\]|\\.){6,}\1""")
"""A string that a notice leaves out.  Only the traced run of the report shows whether the program keeps it as a secret."""


class Finding(msgspec.Struct, frozen=True):
    """A shrunk, saved and explained failure.  `seconds` is the real time spent on shrinking.

    `original` is the file of the failure as it was found, or None if shrinking changed nothing.  `is_off` means that the
    time limit for shrinking was 0.  If `path` could not be written, `unsaved` is the line that says why.  `cap_note` is the
    result of `TimeLimit.describe_cap` at the end of shrinking.
    """

    shrunk: Shrunk
    path: Path
    seconds: float
    confirmation: Confirmation
    explanation: FailureReport | None = None
    original: Path | None = None
    is_off: bool = False
    unsaved: str = ""
    cap_note: str = ""

    @property
    def record(self) -> Record:
        """The run of the shrunk schedule."""
        return self.shrunk.record

    @property
    def report(self) -> FailureReport:
        """The report of the failure."""
        return self.explanation or FailureReport(self.record)

    def lines(self, replay: str | None = None, *, verbose: bool = False) -> list[str]:
        """Return the lines of the failure report.  `replay` overrides the default `killpoint replay` command."""
        lines = self.summary_lines(verbose=verbose)
        if self.unsaved:
            return [*lines, self.unsaved]
        if self.shrunk.spent or self.shrunk.stopped:
            lines.append(f"Shrink:   {format_shrink(self.path)}")
        return lines + command_lines(self.path, self.report, replay)

    def summary_lines(self, *, evidence: bool = True, verbose: bool = False) -> list[str]:
        """Return the report under a heading with the result of shrinking, without the commands that replay it."""
        record, shrunk = self.record, self.shrunk
        conditions = f"; {conditions_text(record, seed=False)}" if shrunk.before else unusual_conditions_text(record)
        effort = f"{format_count(shrunk.runs, 'run')}, {self.seconds:.1f} s{_describe_early_end(shrunk, self.cap_note)}"
        result = f"{_describe_reduction(shrunk)} ({effort})"
        if self.is_off:
            result = f"Not shrunk: {format_count(shrunk.actions, 'action')} (shrinking is off; set KILLPOINT_SHRINKING above 0)"
        return self.report.lines(f"{result}, {self.confirmation.words}{conditions}", evidence=evidence, verbose=verbose)


def _describe_early_end(shrunk: Shrunk, cap_note: str) -> str:
    """Return a clause with the reason why shrinking did not finish, or an empty string."""
    if shrunk.cut_short:
        return "; ended early because the runs hang or flood the network"
    if shrunk.stopped:
        return f"; interrupted, continue with {name_shrink()}"
    if shrunk.late:
        return f"; {cap_note or 'reached the time limit minus the reserve for explaining'}, continue with {name_shrink()}"
    if shrunk.spent:
        return f"; reached the run limit, continue with {name_shrink()}"
    return ""


def _describe_reduction(shrunk: Shrunk) -> str:
    """Return the sizes of a schedule before and after shrinking."""
    overrides = len(shrunk.schedule.overrides)
    if not shrunk.before and shrunk.actions + overrides:  # it had only noise, and any action now stands for a decision of that noise
        return f"Shrunk to {format_count(shrunk.actions + overrides, 'decision')}"
    if not shrunk.before:
        return "Shrunk to random noise alone" if shrunk.schedule.noise else "Shrunk to an empty schedule"
    before = f"{format_count(shrunk.before, 'action')}{_describe_noise(shrunk.decisions)}"
    return f"Shrunk from {before} to {shrunk.actions}{_describe_noise(overrides)}"


def _describe_noise(decisions: int) -> str:
    return f" and {format_count(decisions, 'random decision')}" if decisions else ""


class _UnshrunkFile:
    """The temporary file that holds a failure while it is being shrunk."""

    def __init__(self, scenario: type[Scenario], shrinker: Shrinker, folder: Path, name: str) -> None:
        self._scenario = scenario
        self._shrinker = shrinker
        self.path = folder / file_name(name, shrinker.best, UNSHRUNK)
        self.exists = False
        self._save()

    def _save(self) -> None:
        self._saved = self._shrinker.best
        with suppress(*SAVE_ERRORS):  # any old file is intact, and the final save reports the error
            write_failure(self.path, self._saved, self._scenario)
            self.exists = True
        self._pause = TimeLimit(SAVE_EVERY)

    def improve(self) -> None:
        """Save the best schedule so far if it is smaller and `SAVE_EVERY` seconds have passed."""
        if not self._pause.is_reached():
            return
        # Some passes hold a larger schedule for a while.
        if size(self._shrinker.best.schedule, self._scenario) < size(self._saved.schedule, self._scenario):
            self._save()


class _ShrinkingClock:
    """Ends shrinking in time for the explanation, and for the full run that a result of glances needs.

    Attributes:
        proves_later: Whether that run may come after the limit.  The proof of a stall can take half of the default one.
    """

    def __init__(self, shrinker: Shrinker, limit: TimeLimit) -> None:
        self._shrinker = shrinker
        self._first = self._kept = shrinker.best
        self.proves_later = is_stall(shrinker.best) and not _is_limit_given()
        self._limit = limit
        self._due = self.seconds = limit.seconds * (1 - _EXPLAINING_SHARE)
        self._asked_at = self._longest_run = self._kept_run = 0.0
        self._needs_trials = crashes.has_crashed_disk(shrinker.best)

    @property
    def reserved(self) -> float:
        """The seconds that the explanation gets, even if shrinking overruns.

        Slow runs need more than the usual share.  The trials that find a cause on the disk get their time on top, because the report needs
        them more than the shrinker's last passes.
        """
        seconds = max(_EXPLAINING_RUNS * self._kept_run, self._limit.seconds * _EXPLAINING_SHARE)
        if self._needs_trials:
            seconds += min(trials.RUNS * self._kept_run, crashes.LIMIT)
        return min(seconds, self._limit.seconds / 2)

    def is_late(self) -> bool:
        """Return True if no further candidate may start.  The time between two calls counts as one run."""
        now = self._limit.spent
        self._longest_run = max(self._longest_run, now - self._asked_at)
        if self._shrinker.record is not self._kept:  # the explanation repeats only the smallest run
            self._kept, self._kept_run = self._shrinker.record, now - self._asked_at
        elif self._kept is self._first:
            self._kept_run = self._longest_run
        self._asked_at = now
        if self._shrinker.is_unconfirmed and not self.proves_later and now + self._estimate_full_run() >= self._due:
            self._due = now
        if now + self.reserved >= self._limit.seconds:
            self._due = min(self._due, now)
        return now >= self._due

    def _estimate_full_run(self) -> float:
        """Return the seconds to keep for one more glance and a full run, with a margin."""
        if self._shrinker.best is self._first:  # only glances were measured, and a full run waits about 20 times as long
            return min(20 * self._longest_run, self.seconds / 2)
        return 1.5 * self._longest_run


def read_shrink_limit() -> float:
    """Return the time limit for shrinking and explaining in seconds, from `KILLPOINT_SHRINKING` or `LIMIT`.  0 disables shrinking.

    Raises:
        ValueError: The variable is not a non-negative number.
    """
    return seconds_in("KILLPOINT_SHRINKING", LIMIT, "shrinking may take")


def start_shrink_limit(scenario: type[Scenario]) -> TimeLimit:
    """Start the limit of `read_shrink_limit`.  It counts wall time if the user has given more than 0 seconds."""
    seconds = read_shrink_limit()
    return TimeLimit(seconds) if _is_limit_given() else TimeLimit.by_default(seconds, scenario)


def _is_limit_given() -> bool:
    return bool(os.environ.get("KILLPOINT_SHRINKING")) and read_shrink_limit() > 0


def explain_in_time(
    record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False, spent: float = 0.0
) -> FailureReport:
    """Explain a failure within the time limit, of which shrinking has used `spent` seconds.

    Raises:
        ValueError: `KILLPOINT_SHRINKING` is invalid.
    """
    limit = read_shrink_limit()
    seconds = max(limit - spent, limit * _EXPLAINING_SHARE)  # explaining keeps its share even if shrinking has overrun
    trial_seconds = EXT4_LIMIT if limit else BRIEF_TRIALS
    return explain_failure(record, scenario, stop, trial_seconds=trial_seconds, seconds=seconds, is_given=_is_limit_given())


def format_saved_notice(path: Path | None, record: Record | None = None) -> str:
    """Return the message that announces a failure before shrinking, with the reason of any `record`.  `path` is None if it is unsaved."""
    activity = "shrunk" if read_shrink_limit() else "confirmed"
    notice = f"A failure was found and is saved in {path} while it is being {activity}."
    if path is None:
        notice = "A failure was found, but cannot be saved."
    if record is None or record.failure is None:
        return notice
    note_run_secrets(record)  # so that `clean` can mask a secret that the reason quotes
    reason = f"    {clean(record.failure.signature[0], _NAME_WIDTH)}: {clean(record.failure.reason, _REASON_WIDTH)}"
    lines = [_LONG_STRING.sub("\\1...\\1", line) for line in (reason, *list_crash_cause(record))]
    return "\n".join([notice, *wrap_lines(lines)])


def shrink_and_save(
    scenario: type[Scenario],
    shrinker: Shrinker,
    *,
    folder: Path,
    name: str,
    saved: Callable[[Path | None], None] = lambda _path: None,
    begin: Callable[[str], None] = lambda _activity: None,
    original: Path | None = None,
    notes: Mapping[str, str] = frozendict(),
) -> Finding:
    """Save a failure, shrink and explain it within the time limit, save the result, and confirm it in a fresh process.

    `saved` is called with the path of the temporary file, which exists until the final file is written.  `original` is a file
    that already has the failure, so that no copy is needed.  `notes` are stored in the final file.  `begin` is called with the name
    of each activity, for progress messages.  If the folder cannot be written, `saved` gets None, and the result has `unsaved`.

    Raises:
        ValueError: `KILLPOINT_SHRINKING` is invalid.  The failure is saved first.
    """
    begin("saving the failure")
    draft = _UnshrunkFile(scenario, shrinker, folder, name)
    unshrunk = shrinker.best
    backup = None
    if original is None:
        with suppress(*SAVE_ERRORS):  # the final save reports the error
            backup = save(unshrunk, scenario, folder / ORIGINALS, name)
    saved(draft.path if draft.exists else None)
    limit = start_shrink_limit(scenario)  # after the save, so that a mistyped variable cannot lose the failure
    clock = _ShrinkingClock(shrinker, limit)
    shrinker.late = clock.is_late
    shrinker.better = draft.improve
    if limit.seconds:
        begin("shrinking")
    with abandon_after(limit.start_another(clock.seconds), LAST_TURN if clock.proves_later else SPARE):
        shrunk = shrinker.shrink()
    begin("saving the failure")
    seconds, spent, cap_note = limit.wall_seconds, limit.spent, limit.describe_cap()
    if backup is not None and shrunk.schedule == unshrunk.schedule:  # the final file would be a duplicate, and the draft still exists
        with suppress(OSError):
            backup.unlink()
        backup = None
    path = folder / file_name(name, shrunk.record)
    if not needs_this_process(shrunk.schedule):
        notes = {**notes, HASH_SEED: str(OWN_SEED or 0)}  # a random seed cannot be read, so the confirmation tests whether 0 will do
    with SaveAttempt(folder) as attempt:
        save(shrunk.record, scenario, folder, name, upcoming=shrunk.next, original=backup, notes=notes)
        draft.path.unlink(missing_ok=True)
    original = original or backup
    stop = shrinker.interrupted
    confirming = limit.start_another(max(limit.left, _CONFIRMING))
    with confirm_meanwhile(path, shrunk.record, lambda: bool(attempt.problem) or stop(), confirming) as wait_for_confirmation:
        begin("explaining the failure")
        report = explain_in_time(shrunk.record, scenario, stop, min(spent, limit.seconds - clock.reserved))
        with suppress(RunAbandoned), abandon_after(limit, SPARE):  # a stop may cost this warning, but not the report
            if original is not None and not stop():
                doubt = describe_slippage(unshrunk, shrunk.record, shrunk.deleted_to, scenario)
                if doubt:
                    report = _warn_of_other_bug(report, unshrunk, original, doubt)
        begin("confirming the failure in a fresh process")
        confirmation = wait_for_confirmation()
    finding = Finding(shrunk, path, seconds, confirmation, report, original, not limit.seconds, attempt.problem, cap_note)
    if finding.confirmation.differs and OWN_SEED is None:
        begin("looking for a hash seed that repeats the failure")
        with suppress(*SAVE_ERRORS):  # the first file is intact
            finding = _fix_hash_seed(finding, scenario, name, notes, _limit_diagnosis(stop, scenario))
    if finding.confirmation.differs or (finding.report.story is not None and finding.report.story.differs):
        begin("looking for the first difference between replays")
        report = add_first_difference(finding.report, scenario, finding.record.schedule.scenario, finding.path, stop)
        finding = msgspec.structs.replace(finding, explanation=report)
    if not finding.unsaved and (warnings := list_secret_warnings(scenario, shrunk.schedule, unshrunk.schedule)):
        report = msgspec.structs.replace(finding.report, warnings=(*finding.report.warnings, *warnings))
        finding = msgspec.structs.replace(finding, explanation=report)
    return finding


def _limit_diagnosis(stop: Callable[[], bool], scenario: type[Scenario]) -> Callable[[], bool]:
    limit = TimeLimit.by_default(_DIAGNOSING, scenario)
    return lambda: stop() or limit.is_reached()


def add_first_difference(
    report: FailureReport, scenario: type[Scenario], reference: str, path: Path, stop: Callable[[], bool]
) -> FailureReport:
    """Compare replays of a file in fresh processes, and return the report with their first difference and its remedy."""
    lines = summarize_divergence(find_divergence(reference, path, _limit_diagnosis(stop, scenario)))
    return msgspec.structs.replace(report, warnings=(*report.warnings, *lines))


def _fix_hash_seed(finding: Finding, scenario: type[Scenario], name: str, notes: Mapping[str, str], stop: Callable[[], bool]) -> Finding:
    """Find the failure again under a fixed hash seed, and replace its file.  Return `finding` if no seed repeats it exactly."""
    assert finding.record.failure is not None
    replays = SeededReplays(explain_in_time, stop)
    found = replays.find_seed(finding.path, finding.record.failure.signature[0])
    if found is None:
        return finding
    seed, digest = found
    report = replays.report(finding.path, seed)
    if report is None:
        words = f"it fails in a fresh process with PYTHONHASHSEED={seed}; search again with that variable to get a file that replays"
        return msgspec.structs.replace(finding, confirmation=Confirmation(False, words))
    if report.record.digest != digest:  # the seed is not the only cause
        return finding
    notes = {**notes, HASH_SEED: str(seed)}
    path = save(report.record, scenario, finding.path.parent, name, upcoming=finding.shrunk.next, original=finding.original, notes=notes)
    if finding.path not in (path, finding.original):
        finding.path.unlink(missing_ok=True)
    shrunk = msgspec.structs.replace(finding.shrunk, record=report.record)
    confirmation = Confirmation(True, "found again and confirmed in a fresh process")
    return msgspec.structs.replace(finding, shrunk=shrunk, path=path, confirmation=confirmation, explanation=report)


def _warn_of_other_bug(report: FailureReport, first: Record, path: Path, doubt: str) -> FailureReport:
    """Return the report with the warning that shrinking may have ended at another bug, and the command that replays the first one."""
    assert first.failure is not None
    command = f"    {format_replay(path)}"
    warning = (
        f"This may be another bug than the one that was found, because {clean(doubt, _DOUBT_WIDTH)}.  The first failure is kept:",
        f"    {clean(first.failure.name, _NAME_WIDTH)}: {clean(first.failure.reason, _REASON_WIDTH)}",
        command,
    )
    return msgspec.structs.replace(report, warnings=(*report.warnings, *warning), commands=(*report.commands, command))
