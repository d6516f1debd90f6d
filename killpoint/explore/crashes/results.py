"""Count the crashes and failures of a sweep, and save the counts so that an interrupted sweep can resume.

Outcomes arrive in the order of the plan, so the number of the next crash is enough to resume.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from ...properties._support.atomic_write import write_atomically
from ...report.campaigns.crashes import Row
from ...report.campaigns.ledger import Ledger
from ...sim.base.doubts import Doubt
from ..crash_points.points import KILL, KINDS, Crash, CrashOutcome
from ..storage.secret_check import mask_results
from ..support.reasons import reason_pattern
from ..support.sources import LocalSources, ModuleSource, export_sources, import_sources
from .sweep import BoundaryCount

__all__ = ["DETAILED", "FORMAT", "SweepState", "SweepStateError", "SweepTally", "SweepViolation", "load_sweep_state", "save_sweep_state"]

FORMAT = "killpoint.crashes/2"

DETAILED = 5
"""The most reasons of one property and kind that are saved and shrunk.  Shrinking one may take a minute."""


class SweepStateError(ValueError):
    """The saved state of a sweep is missing, damaged, or belongs to another sweep."""


class SweepViolation(msgspec.Struct):
    """The failures with one property, kind of evidence and reason pattern: their count, and the crashes of the first."""

    property: str
    kind: str
    reason: str
    crashes: tuple[Crash, ...]
    calls: int
    count: int = 0
    place: str = ""


class SweepTally(msgspec.Struct):
    """The results of a sweep so far.  `next` is the number of the first of the `total` crashes that has no outcome yet.

    `unreached` is the cause of the first planned crash that did not happen, and `undecided` the reason of the first `unknown` verdict.
    `sources` identifies the code that ran.  `doubts` has the first doubt of each code, and `checks` the marks of the runs.
    """

    total: int = 0
    next: int = 0
    left_out: int = 0
    rows: list[Row] = []
    violations: list[SweepViolation] = []
    unreached: str = ""
    undecided: str = ""
    sources: dict[str, ModuleSource] = {}
    doubts: dict[str, Doubt] = {}
    checks: Ledger = msgspec.field(default_factory=Ledger)

    def expect(self, boundaries: Iterable[BoundaryCount], total: int, left_out: int = 0) -> None:
        """Record the plan: its boundaries, the number of crashes to run, and the number that the user's limit excludes.

        Raises:
            SweepStateError: The sweep is being resumed, and its number of crashes has changed.
        """
        if self.next and self.total != total:
            had = f"the interrupted sweep had {self.total:,} crashes, and this one has {total:,}"
            raise SweepStateError(f"{had}: leave out --resume to start over")
        self.total, self.left_out = total, left_out
        for boundary in boundaries:
            row = self._row(boundary.host, boundary.event)
            row.crossed, row.skipped = boundary.crossed, boundary.skipped

    def add(self, outcomes: Sequence[CrashOutcome], source: str = "") -> list[SweepViolation]:
        """Count the outcomes of the next crash, and return the new violations.  `source` is the text of a plain script."""
        new = []
        for outcome in outcomes:
            for doubt in outcome.doubts:
                self.doubts.setdefault(doubt.code, doubt)
            last = outcome.crashes[-1]
            row = self._row(last.point.host, last.point.event)
            if not outcome.reached:
                row.unreached += 1
                self.unreached = self.unreached or outcome.reason
                continue
            self.checks.add_run(outcome.marks)
            if len(outcome.crashes) > 1:
                row.again += 1
            elif last.keep == KILL:
                row.kills += 1
            else:
                row.power_losses += 1
            if outcome.verdict == "unknown":
                row.undecided += 1
                self.undecided = self.undecided or ": ".join(filter(None, (outcome.property, outcome.reason)))
            if outcome.verdict == "invalid":
                row.failed[outcome.property] = row.failed.get(outcome.property, 0) + 1
                found = self._find_violation(outcome, source)
                if found is None:
                    found = SweepViolation(
                        outcome.property, outcome.kind, outcome.reason, outcome.crashes, outcome.calls, place=outcome.place
                    )
                    self.violations.append(found)
                    new.append(found)
                found.count += 1
        self.next += 1
        return new

    def _find_violation(self, outcome: CrashOutcome, source: str) -> SweepViolation | None:
        reasons = outcome.reason, mask_results(outcome.reason)  # a resumed sweep has read masked reasons
        patterns = [reason_pattern(reason, outcome.place, source) for reason in reasons]
        alike = (each for each in self.violations if (each.property, each.kind) == (outcome.property, outcome.kind))
        return next((each for each in alike if reason_pattern(each.reason, each.place, source) in patterns), None)

    def detailed(self) -> list[SweepViolation]:
        """Return the violations that get a full report: the first `DETAILED` of each property and kind."""
        seen: Counter[tuple[str, str]] = Counter()
        chosen = []
        for violation in self.violations:
            seen[violation.property, violation.kind] += 1
            if seen[violation.property, violation.kind] <= DETAILED:
                chosen.append(violation)
        return chosen

    def _row(self, host: str, event: str) -> Row:
        row = next((row for row in self.rows if row.host == host and row.event == event), None)
        if row is None:
            row = Row(host, event)
            self.rows.append(row)
        return row

    @property
    def crashes(self) -> int:
        """The number of completed runs with a crash."""
        return sum(row.crashes for row in self.rows)


class SweepState(msgspec.Struct):
    """The content of a sweep's state file.  `asked` holds all the options that the outcomes depend on."""

    format: str
    asked: dict[str, str | int | bool | None]
    tally: SweepTally


def save_sweep_state(path: Path, asked: dict[str, str | int | bool | None], tally: SweepTally) -> None:
    """Write the state of a sweep atomically.

    Raises:
        OSError: The file cannot be written.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    tally = msgspec.structs.replace(tally, sources=export_sources(tally.sources))
    reasons = [each.reason for each in tally.violations]
    reasons, tally.unreached, tally.undecided, tally.doubts = mask_results((reasons, tally.unreached, tally.undecided, tally.doubts))
    tally.violations = [msgspec.structs.replace(each, reason=reason) for each, reason in zip(tally.violations, reasons, strict=True)]
    write_atomically(path, [msgspec.json.encode(SweepState(FORMAT, asked, tally)) + b"\n"])


def load_sweep_state(path: Path, asked: dict[str, str | int | bool | None]) -> SweepTally:
    """Read the saved state of a sweep with the options `asked`.

    Raises:
        SweepStateError: The file is missing or damaged, or was saved with other options or other code.
    """
    try:
        found = msgspec.json.decode(path.read_bytes(), type=SweepState)
    except OSError as error:
        raise SweepStateError(f"there is no sweep to resume: {path} cannot be read ({error.strerror})") from None
    except msgspec.DecodeError as error:
        raise SweepStateError(f"{path} does not hold the state of an interrupted `killpoint crashes`: {error}") from None
    if found.format != FORMAT:
        raise SweepStateError(
            f"{path} has the format {found.format!r}, and this version reads {FORMAT!r}: leave out --resume to start over"
        )
    found.asked.setdefault("exhaustive", True)  # older sweeps were always exhaustive
    if "kinds" in asked:
        found.asked.setdefault("kinds", ",".join(KINDS))  # older sweeps tried all kinds
    found.asked.setdefault("states", asked.get("states"))  # older files lack it, and `expect` compares the crash count
    found.asked.setdefault("persistence", asked.get("persistence"))  # likewise
    for name, value in asked.items():
        if found.asked.get(name) != value:
            what = (
                "the scenario's code has changed since" if name == "code" else f"{name} was {found.asked.get(name)!r} then, not {value!r}"
            )
            raise SweepStateError(f"{path} belongs to another sweep: {what}.  Leave out --resume to start over")
    found.tally.sources = import_sources(found.tally.sources)
    changed = LocalSources().first_difference(found.tally.sources)
    if changed is not None:
        raise SweepStateError(f"{path} belongs to another sweep: {changed} has changed since.  Leave out --resume to start over")
    return found.tally
