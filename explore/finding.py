"""A finding: a failure as it is handed to people, shrunk, saved, confirmed, and told in a dozen lines.

`killpoint explore` and Hypothesis machines find failures in different ways; from there on they do the same, here.

Shrinking goes on while it makes progress, for a minute at most unless somebody sets another limit, and a process can end at any moment.  So
the failure is saved before shrinking begins, in a file that says `unshrunk` in its name; smaller schedules replace its content as they are
found, and the shrunk one takes its place in the end.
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
from types import MappingProxyType

import msgspec

from ..properties._support.atomic_write import write_whole
from ..properties.graph_check import GraphCheck
from ..report.crash_report import CrashReport, crash_report_lines
from ..report.formatting import counted
from ..report.stats import Tally
from ..report.text import conditions_text, failing_lines, run_lines
from ..report.verdicts import indented
from ..sim import codec
from ..sim.mix import drawn
from ..sim.record import Record
from ..sim.scenario import Scenario
from .annotated_run import retold
from .campaign.check_timeout import seconds_in
from .conditions import declared_conditions
from .crashes.script import Script
from .determinism.confirm import Confirmation, confirm
from .explain.crashes import explain_crashes
from .ext4_check import Ext4Check, check_on_ext4, ext4_lines
from .graph_confirm import confirm_on_graph, graph_lines
from .nemeses.base import NemesisLike
from .nemeses.selection import requested
from .shrink.shrinker import Shrinker, Shrunk
from .stale import strike_notes

__all__ = ["UNSHRUNK", "Finding", "being_shrunk", "compare_with_ext4", "encode_run", "expected", "file_name", "found", "limit"]
__all__ += ["next_step", "save"]

UNSHRUNK = ".unshrunk.json"
"""How the name of a file ends whose schedule is still being shrunk, or was when its process ended."""

LIMIT = 60.0
"""Seconds of real time that shrinking one failure may take, unless the environment says otherwise."""

EXT4_LIMIT = 30.0
"""Seconds of real time that checking one failure under ext4 may take."""

STEP = "next step of shrinking"
"""The note in a file that says with which step its shrinking goes on."""

SAVE_EVERY = 1.0
"""Seconds of real time between two savings of what shrinking has made so far: each waits for the disk."""


class Finding(msgspec.Struct, frozen=True):
    """One failure.  `seconds` is real time spent on shrinking."""

    shrunk: Shrunk
    path: Path
    seconds: float
    confirmation: Confirmation
    graph_check: GraphCheck | None = None
    ext4: Ext4Check | None = None
    crash_report: CrashReport | None = None

    @property
    def record(self) -> Record:
        """The run of the shrunk schedule."""
        return self.shrunk.record

    def lines(self, replay: str | None = None) -> list[str]:
        """What to show; `replay` is the command that replays it, if it is not the command line's own."""
        command = f"killpoint replay {shlex.quote(str(self.path))}"
        return [*self.summary_lines(), f"Replay:   {replay or command}", f"Look:     {command} --html run.html"]

    def summary_lines(self) -> list[str]:
        """Return the evidence, the result of shrinking and the schedule."""
        record, shrunk = self.record, self.shrunk
        schedule = record.schedule
        lines = failing_lines(record)
        decisions = shrunk.decisions, len(schedule.overrides)
        before, after = (f" and {counted(many, 'decision')} of noise" if many else "" for many in decisions)
        what = "time was" if shrunk.late else "runs were"
        lines.append(
            f"Shrunk from {counted(shrunk.before, 'action')}{before} to {shrunk.actions}{after} "
            f"({counted(shrunk.runs, 'run')}, {self.seconds:.1f} s"
            f"{'; ended early, since each takes long' if shrunk.cut_short else ''}"
            f"{f'; its {what} the limit, `killpoint shrink` goes on' if shrunk.spent else ''}"
            f"{'; interrupted, `killpoint shrink` goes on' if shrunk.stopped else ''}), "
            f"{self.confirmation.words}; {conditions_text(record, seed=False)}:"
        )
        lines += run_lines(record) or indented(["(no action is needed)"])
        lines += graph_lines(self.graph_check) + crash_report_lines(self.crash_report) + ext4_lines(self.ext4)
        return lines


def expected(scenario: type[Scenario], mutant: str | None = None, nemesis: str | NemesisLike | None = None) -> Tally:
    """An empty tally that knows what ought to happen: every kind of fault strikes, every operation succeeds once."""
    tally = Tally()
    # What a mix calls itself need not be what its faults are called; one draw tells.
    kinds = [drawn(kind, Random(0), scenario.cast()).kind() for kind in scenario.faults]
    functions = [spec.name for spec in scenario.operations().values() if spec.weight > 0 or spec.final]
    aims = {"role": scenario.roles, "phase": scenario.phases, "kill point": scenario.killpoints}
    named = [f"{what} {name}" for what, names in aims.items() for name in names]
    hosts = () if issubclass(scenario, Script) else scenario.hosts  # a script is meant to return
    tally.expect(faults=kinds, functions=functions, hosts=hosts, aims=named)
    tally.needs_calls = not issubclass(scenario, Script)
    tally.conditions = dict.fromkeys(declared_conditions(scenario.mutant(mutant)), 0)
    tally.nemeses = {each.name: 0 for each in requested(scenario.mutant(mutant), nemesis)}
    return tally


def file_name(name: str, record: Record | str) -> str:
    """`TestRegister-3fa91c02.json`: a name that a file system takes, and the first digits of the run's digest."""
    digest = record if isinstance(record, str) else record.digest
    return f"{re.sub(r'[^A-Za-z0-9_.-]+', '-', name).strip('.-') or 'schedule'}-{digest[:8]}.json"


def save(record: Record, scenario: type[Scenario], folder: Path, name: str, *, upcoming: int = 0) -> Path:
    """Write the schedule of a failing record, with how it failed, and with which step its shrinking is to go on.

    Raises:
        OSError: the folder cannot be written to.
    """
    path = folder / file_name(name, record)
    _write(path, record, scenario, {STEP: str(upcoming)} if upcoming else {})
    return path


def next_step(filed: codec.Filed, record: Record) -> int:
    """With which step the shrinking of a saved schedule goes on: the first, unless its file says another and it still runs as it did."""
    noted = filed.made_by.get(STEP, "")
    same = filed.failure is not None and filed.failure.digest == record.digest
    return int(noted) if same and noted.isascii() and noted.isdigit() and len(noted) < 10 else 0


def encode_run(record: Record, scenario: type[Scenario], notes: Mapping[str, str] = MappingProxyType({})) -> str:
    """Return the schedule file of a run: its schedule, its failure if it has one, the faults that struck, and the digest of the code."""
    verdict = record.failure
    failure = None if verdict is None else codec.Failure(*verdict.signature, verdict.reason, record.digest)
    code = scenario.mutant(record.schedule.mutant).code_digest()
    return codec.encode(record.schedule, failure=failure, code=code, notes={**strike_notes(record), **notes})


def _write(path: Path, record: Record, scenario: type[Scenario], notes: Mapping[str, str] = MappingProxyType({})) -> None:
    """Write a file whose name survives a power cut, as its content does."""
    assert record.failure is not None, "only a failing run is worth keeping"
    write_whole(path, [encode_run(record, scenario, notes).encode()])
    with suppress(OSError):  # there are file systems that cannot sync folders
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


class _Draft:
    """The file of a failure that is being shrunk."""

    def __init__(self, scenario: type[Scenario], shrinker: Shrinker, folder: Path, name: str) -> None:
        self._scenario = scenario
        self._shrinker = shrinker
        self.path = folder / file_name(name, shrinker.best).replace(".json", UNSHRUNK)
        self._save()

    def _save(self) -> None:
        self._saved = self._shrinker.best
        _write(self.path, self._saved, self._scenario)
        self._due = time.monotonic() + SAVE_EVERY

    def improve(self) -> None:
        """Save the smallest schedule so far, if the file does not hold it and the last time is long enough ago."""
        if time.monotonic() >= self._due and self._shrinker.best is not self._saved:
            with suppress(OSError):  # the file is as it was; the last saving says what is wrong
                self._save()


def limit() -> float:
    """How many seconds shrinking may take: `KILLPOINT_SHRINKING`, or a minute.  With 0 a failure stays as it was found.

    Raises:
        ValueError: the variable holds no such number.
    """
    return seconds_in("KILLPOINT_SHRINKING", LIMIT, "shrinking may take")


def compare_with_ext4(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> Ext4Check | None:
    """Return `check_on_ext4` of a failing run, which gives up after `EXT4_LIMIT` seconds."""
    due = time.monotonic() + EXT4_LIMIT
    return check_on_ext4(record, scenario, lambda: stop() or time.monotonic() >= due)


def being_shrunk(path: Path) -> str:
    """What to say once a failure is in a file."""
    return f"A failure was found and is saved in {path} while it is being shrunk."


def found(
    scenario: type[Scenario], shrinker: Shrinker, *, folder: Path, name: str, saved: Callable[[Path], None] = lambda _path: None
) -> Finding:
    """Save a failure, shrink it for as long as `limit` says, save it in its final form, confirm it in a fresh process.

    `saved` is told the name of the first file, which is there until the final one is.

    Raises:
        OSError: the folder cannot be written to.
        ValueError: the limit in the environment is no number of seconds; the failure is saved.
    """
    draft = _Draft(scenario, shrinker, folder, name)
    saved(draft.path)
    started = time.monotonic()
    due = started + limit()
    shrinker.late = lambda: time.monotonic() >= due
    shrinker.better = draft.improve
    shrunk = shrinker.shrink()
    seconds = time.monotonic() - started
    path = save(shrunk.record, scenario, folder, name, upcoming=shrunk.next)
    draft.path.unlink(missing_ok=True)
    shrunk = msgspec.structs.replace(shrunk, record=retold(shrunk.record, scenario))
    ext4 = compare_with_ext4(shrunk.record, scenario, shrinker.interrupted)
    report = explain_crashes(shrunk.record, scenario, shrinker.interrupted)
    return Finding(shrunk, path, seconds, confirm(path, shrunk.record), confirm_on_graph(shrunk.record, scenario), ext4, report)
