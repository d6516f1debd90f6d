"""Turn a failing run into a counterexample: save it, shrink it, confirm it, and summarize it.

`killpoint explore` and the Hypothesis machines find failures in different ways, and share these steps.

Shrinking takes up to a minute by default, and the process may be killed at any time.  So the failure is first saved in a file with
`unshrunk` in its name.  Smaller schedules overwrite that file as they are found, and the final file replaces it.
"""

from __future__ import annotations

import os
import re
import shlex
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from random import Random
from subprocess import Popen
from types import MappingProxyType

import msgspec

from ..properties._support.atomic_write import write_atomically
from ..properties.graph_check import GraphCheck
from ..report.crash_report import CrashReport, crash_report_lines
from ..report.formatting import clean, format_count
from ..report.races import RaceReport, race_report_lines
from ..report.shared_state import SharedStateCause, shared_cause_lines
from ..report.statements import StatementReport, statement_report_lines
from ..report.stats import Tally
from ..report.text import conditions_text, failing_lines, logged_error_lines, run_lines, unusual_conditions_text
from ..report.verdicts import indent_lines
from ..sim import codec
from ..sim.fault import draw_from_mix
from ..sim.record import Record
from ..sim.scenario import Scenario
from .annotated_run import add_contacted_hosts
from .campaign.abandon import RunAbandoned
from .campaign.check_timeout import seconds_in
from .conditions import declared_conditions
from .determinism.confirm import INTERRUPTED, Confirmation, await_confirmation, start_replay
from .explain.crashes import explain_crashes
from .explain.races import explain_races
from .explain.shared_state import explain_shared_state
from .explain.statements import explain_statements
from .ext4_check import Ext4Check, check_on_ext4, ext4_lines
from .graph_confirm import confirm_on_graph, graph_lines
from .nemeses.base import NemesisLike
from .nemeses.selection import requested
from .shrink.shrinker import Shrinker, Shrunk
from .stale import strike_notes

__all__ = ["UNSHRUNK", "Finding", "compare_with_ext4", "encode_run", "file_name", "format_saved_notice", "make_empty_tally"]
__all__ += ["next_step", "read_shrink_limit", "sanitize_name", "save", "shrink_and_save"]

UNSHRUNK = ".unshrunk.json"
"""The suffix of a schedule file that is being shrunk, or whose process died during shrinking."""

LIMIT = 60.0
"""The default time limit for shrinking one failure, in seconds of real time."""

EXT4_LIMIT = 30.0
"""Seconds of real time that checking one failure under ext4 may take."""

STEP = "next step of shrinking"
"""The key of the note in a schedule file that records the step at which shrinking resumes."""

SAVE_EVERY = 1.0
"""Minimum seconds of real time between two saves during shrinking.  Each save waits for the disk."""


class Finding(msgspec.Struct, frozen=True):
    """A shrunk, saved failure and the results of its follow-up checks.  `seconds` is the real time spent on shrinking."""

    shrunk: Shrunk
    path: Path
    seconds: float
    confirmation: Confirmation
    graph_check: GraphCheck | None = None
    ext4: Ext4Check | None = None
    crash_report: CrashReport | None = None
    race_report: RaceReport | None = None
    statement_report: StatementReport | None = None
    shared_cause: SharedStateCause | None = None

    @property
    def record(self) -> Record:
        """The run of the shrunk schedule."""
        return self.shrunk.record

    def lines(self, replay: str | None = None) -> list[str]:
        """Return the lines of the failure report.  `replay` overrides the default `killpoint replay` command."""
        command = f"killpoint replay {shlex.quote(str(self.path))}"
        lines = self.summary_lines() + logged_error_lines(self.record)
        if self.shrunk.spent or self.shrunk.stopped:
            lines.append(f"Shrink:   killpoint shrink {shlex.quote(str(self.path))}")
        return [*lines, f"Replay:   {replay or command}", f"Look:     {command} --html run.html"]

    def summary_lines(self) -> list[str]:
        """Return the evidence, the result of shrinking and the schedule."""
        record, shrunk = self.record, self.shrunk
        lines = failing_lines(record)
        conditions = f"; {conditions_text(record, seed=False)}" if shrunk.before else unusual_conditions_text(record)
        lines.append(
            f"{_describe_reduction(shrunk)} "
            f"({format_count(shrunk.runs, 'run')}, {self.seconds:.1f} s"
            f"{_describe_early_end(shrunk)}), "
            f"{self.confirmation.words}{conditions}:"
        )
        lines += run_lines(record) or indent_lines(["(no action is needed)"])
        lines += statement_report_lines(self.statement_report) + race_report_lines(self.race_report)
        lines += graph_lines(self.graph_check) + crash_report_lines(self.crash_report) + ext4_lines(self.ext4)
        lines += shared_cause_lines(self.shared_cause)
        return lines


def _describe_early_end(shrunk: Shrunk) -> str:
    """Return a clause with the reason why shrinking did not finish, or an empty string."""
    if shrunk.cut_short:
        return "; ended early because the runs hang or flood the network"
    if shrunk.stopped:
        return "; interrupted, continue with `killpoint shrink`"
    if shrunk.late:
        return "; reached the time limit, continue with `killpoint shrink`"
    if shrunk.spent:
        return "; reached the run limit, continue with `killpoint shrink`"
    return ""


def _describe_reduction(shrunk: Shrunk) -> str:
    """Return the sizes of a schedule before and after shrinking."""
    overrides = len(shrunk.schedule.overrides)
    if not shrunk.before and shrunk.actions + overrides:  # it had only noise, and any action now stands for a decision of that noise
        return f"Shrunk to {format_count(shrunk.actions + overrides, 'decision')}"
    if not shrunk.before:
        return "Shrunk to an empty schedule"
    before, after = (f" and {format_count(many, 'decision')} of noise" if many else "" for many in (shrunk.decisions, overrides))
    return f"Shrunk from {format_count(shrunk.before, 'action')}{before} to {shrunk.actions}{after}"


def make_empty_tally(scenario: type[Scenario], mutant: str | None = None, nemesis: str | NemesisLike | None = None) -> Tally:
    """Return an empty tally that lists the faults, operations, injection points and conditions that a campaign should cover."""
    tally = Tally()
    # The name of an entry in a fault mix may differ from the kind of its faults, so draw one fault to find out.
    kinds = [draw_from_mix(kind, Random(0), scenario.cast()).kind() for kind in scenario.faults]
    functions = [spec.name for spec in scenario.mutant(mutant).operations().values() if spec.weight > 0 or spec.final]
    aims = {"role": scenario.roles, "phase": scenario.phases, "kill point": scenario.killpoints}
    named = [f"{what} {name}" for what, names in aims.items() for name in names]
    serves_clients = scenario._serves_clients and scenario.mutant(mutant)._draws_calls()
    hosts = scenario.hosts if serves_clients else ()
    tally.expect(faults=kinds, functions=functions, hosts=hosts, aims=named)
    tally.liveness = [prop.name for prop in scenario.mutant(mutant).liveness]
    tally.needs_calls = serves_clients
    tally.conditions = dict.fromkeys(declared_conditions(scenario.mutant(mutant)), 0)
    tally.nemeses = {each.name: 0 for each in requested(scenario.mutant(mutant), nemesis)}
    return tally


def sanitize_name(name: str) -> str:
    """Return `name` with only the characters that are safe in a file name.  The result may be empty."""
    return re.sub(r"[^A-Za-z0-9_.-]+", "-", name).strip(".-")


def file_name(name: str, record: Record | str, suffix: str = ".json") -> str:
    """Return a safe file name made of `name` and the start of the run's digest, such as `TestRegister-3fa91c02.json`."""
    digest = record if isinstance(record, str) else record.digest
    return f"{sanitize_name(name) or 'schedule'}-{digest[:8]}{suffix}"


def save(record: Record, scenario: type[Scenario], folder: Path, name: str, *, upcoming: int = 0) -> Path:
    """Write the schedule and failure of a run to a file in `folder`, and return its path.

    `upcoming` is the step at which shrinking should resume.

    Raises:
        OSError: The folder is not writable.
    """
    path = folder / file_name(name, record)
    _write(path, record, scenario, {STEP: str(upcoming)} if upcoming else {})
    return path


def next_step(filed: codec.Filed, record: Record) -> int:
    """Return the step at which to resume shrinking a saved schedule.  Return 0 if the file records none or the run has changed."""
    noted = filed.made_by.get(STEP, "")
    same = filed.failure is not None and filed.failure.digest == record.digest
    return int(noted) if same and noted.isascii() and noted.isdigit() and len(noted) < 10 else 0


def encode_run(record: Record, scenario: type[Scenario], notes: Mapping[str, str] = MappingProxyType({})) -> str:
    """Return the content of a run's schedule file: the schedule, any failure, the injected faults, and the digest of the code."""
    verdict = record.failure
    failure = None if verdict is None else codec.Failure(*verdict.signature, verdict.reason, record.digest)
    code = scenario.mutant(record.schedule.mutant).code_digest()
    return codec.encode(record.schedule, failure=failure, code=code, notes={**strike_notes(record), **notes})


def _write(path: Path, record: Record, scenario: type[Scenario], notes: Mapping[str, str] = MappingProxyType({})) -> None:
    """Write a schedule file, and sync its folder so that the file survives a power loss."""
    assert record.failure is not None, "only a failing run is worth keeping"
    write_atomically(path, [encode_run(record, scenario, notes).encode()])
    with suppress(OSError):  # some file systems cannot sync folders
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


class _UnshrunkFile:
    """The temporary file that holds a failure while it is being shrunk."""

    def __init__(self, scenario: type[Scenario], shrinker: Shrinker, folder: Path, name: str) -> None:
        self._scenario = scenario
        self._shrinker = shrinker
        self.path = folder / file_name(name, shrinker.best, UNSHRUNK)
        self._save()

    def _save(self) -> None:
        self._saved = self._shrinker.best
        _write(self.path, self._saved, self._scenario)
        self._due = time.monotonic() + SAVE_EVERY

    def improve(self) -> None:
        """Save the best schedule so far if it has changed and `SAVE_EVERY` seconds have passed."""
        if time.monotonic() >= self._due and self._shrinker.best is not self._saved:
            with suppress(OSError):  # the old file is intact, and the final save reports the error
                self._save()


def read_shrink_limit() -> float:
    """Return the time limit for shrinking in seconds, from `KILLPOINT_SHRINKING` or `LIMIT`.  0 disables shrinking.

    Raises:
        ValueError: The variable is not a non-negative number.
    """
    return seconds_in("KILLPOINT_SHRINKING", LIMIT, "shrinking may take")


def compare_with_ext4(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> Ext4Check | None:
    """Return `check_on_ext4` of a failing run, which gives up after `EXT4_LIMIT` seconds."""
    due = time.monotonic() + EXT4_LIMIT
    return check_on_ext4(record, scenario, lambda: stop() or time.monotonic() >= due)


def format_saved_notice(path: Path, record: Record | None = None) -> str:
    """Return the message that announces a saved failure before shrinking starts, with the reason if `record` is given."""
    notice = f"A failure was found and is saved in {path} while it is being shrunk."
    if record is None or record.failure is None:
        return notice
    return f"{notice}\n    {clean(record.failure.signature[0], 100)}: {clean(record.failure.reason, 300)}"


def shrink_and_save(
    scenario: type[Scenario], shrinker: Shrinker, *, folder: Path, name: str, saved: Callable[[Path], None] = lambda _path: None
) -> Finding:
    """Save a failure, shrink it within the time limit, save the result, and confirm it in a fresh process.

    `saved` is called with the path of the temporary file, which exists until the final file is written.

    Raises:
        OSError: The folder is not writable.
        ValueError: `KILLPOINT_SHRINKING` is invalid.  The failure is saved first.
    """
    draft = _UnshrunkFile(scenario, shrinker, folder, name)
    saved(draft.path)
    started = time.monotonic()
    due = started + read_shrink_limit()
    shrinker.late = lambda: time.monotonic() >= due
    shrinker.better = draft.improve
    shrunk = shrinker.shrink()
    seconds = time.monotonic() - started
    path = save(shrunk.record, scenario, folder, name, upcoming=shrunk.next)
    draft.path.unlink(missing_ok=True)
    if not shrinker.interrupted():
        with suppress(RunAbandoned), start_replay(path) as replay:
            return _follow_up(scenario, shrinker, shrunk, path, seconds, replay)
    return Finding(shrunk, path, seconds, INTERRUPTED)


def _follow_up(scenario: type[Scenario], shrinker: Shrinker, shrunk: Shrunk, path: Path, seconds: float, replay: Popen[str]) -> Finding:
    """Explain a saved failure while a fresh process replays it, and then wait for that process."""
    shrunk = msgspec.structs.replace(shrunk, record=add_contacted_hosts(shrunk.record, scenario))
    ext4 = compare_with_ext4(shrunk.record, scenario, shrinker.interrupted)
    report = explain_crashes(shrunk.record, scenario, shrinker.interrupted)
    races = None if shrinker.interrupted() else explain_races(shrunk.record, scenario)
    statements = None if shrinker.interrupted() else explain_statements(shrunk.record, scenario)
    graph_check = confirm_on_graph(shrunk.record, scenario)
    cause = explain_shared_state(shrunk.record, scenario, shrinker.interrupted)
    confirmation = await_confirmation(replay, shrunk.record, shrinker.interrupted)
    return Finding(shrunk, path, seconds, confirmation, graph_check, ext4, report, races, statements, cause)
