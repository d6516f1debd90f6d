"""The report of `killpoint safeguards`.  Safeguards with the same remedy are listed together, because one change often covers them all."""

from collections.abc import Iterator
from enum import StrEnum
from pathlib import Path

import msgspec

from ..sim.base.doubts import Doubt, Severity
from .commands import format_replay
from .formatting import clean, format_count

__all__ = ["Entry", "Kind", "Outcome", "Report", "Result", "format_report"]


class Kind(StrEnum):
    """The kind of a safeguard."""

    SYNC = "sync"
    PERSIST = "persist"
    ORDER = "order"
    LOCK = "lock"
    TRANSACTION = "transaction"
    HANDLER = "handler"
    COMPARISON = "comparison"
    DUPLICATE = "duplicate"

    def guards_block(self) -> bool:
        """Return True for a lock or a transaction.  Only a fault or an overlap can show that a test covers it."""
        return self in (Kind.LOCK, Kind.TRANSACTION)


class Outcome(StrEnum):
    """The test's reaction to the removal of a safeguard."""

    NOTICED = "noticed"
    BROKEN = "broken"
    UNREMOVABLE = "unremovable"
    WARNED = "warned"
    UNNOTICED = "unnoticed"
    UNNEEDED = "unneeded"
    UNDECIDED = "undecided"
    REDUNDANT = "redundant"
    PENDING = "pending"


class Result(msgspec.Struct, frozen=True):
    """The outcome of one removal after `runs` runs.  `detail` is the violation, the doubts or the error, and `violated` a property's name."""

    outcome: Outcome
    runs: int = 0
    detail: str = ""
    violated: str = ""


class Entry(msgspec.Struct, frozen=True):
    """A safeguard, its result, and the likely remedy if the test did not fail without it."""

    file: str
    line: int
    function: str
    kind: Kind
    code: str
    outcome: Outcome
    runs: int
    detail: str
    remedy: str

    def is_gap(self) -> bool:
        """Return True unless the test is known to cover the safeguard, or need not."""
        if self.outcome is Outcome.BROKEN:
            return self.kind.guards_block()
        return self.outcome not in (Outcome.NOTICED, Outcome.REDUNDANT)


class Report(msgspec.Struct, frozen=True):
    """The result of the command.

    Attributes:
        schedules: The number of runs in the passing search.
        left_out: The number of safeguards in code that is not the hosts'.
        doubts: The doubts of the passing search.
        failure: The violation, if the scenario fails with all its safeguards.
        failure_file: The schedule of that violation.
    """

    scenario: str
    schedules: int = 0
    safeguards: list[Entry] = []
    left_out: int = 0
    doubts: list[Doubt] = []
    notes: list[str] = []
    interrupted: bool = False
    failure: str | None = None
    failure_file: str | None = None
    format: int = 1

    def select(self, *outcomes: Outcome) -> list[Entry]:
        """Return the safeguards with one of these outcomes."""
        return [entry for entry in self.safeguards if entry.outcome in outcomes]


_HEADINGS = {
    Outcome.UNNEEDED: "Never needed in any run:",
    Outcome.UNNOTICED: "Removed, and the test still passes:",
    Outcome.WARNED: "Removed, with only a warning:",
    Outcome.UNDECIDED: "Removed, without a result:",
    Outcome.BROKEN: "Removed, and the program breaks without any fault or overlapping call:",
    Outcome.UNREMOVABLE: "Seen, but cannot be removed:",
}
_DETAILS = {Outcome.NOTICED: "Removed, and the test fails:", Outcome.REDUNDANT: "Marked as redundant:", Outcome.PENDING: "Not tried yet:"}


def format_report(report: Report, *, verbose: bool) -> list[str]:
    """Return the lines of the report.  With `verbose`, they also list the safeguards that call for no change."""
    lines = list(_summarize(report))
    for outcome, heading in (_HEADINGS | _DETAILS if verbose else _HEADINGS).items():
        if entries := report.select(outcome):
            lines += ["", heading, *_list_entries(entries)]
    remarks = [str(doubt) for doubt in report.doubts if verbose or doubt.severity is not Severity.NOTE] + report.notes
    if report.select(Outcome.UNNOTICED):
        remarks.append("A removal can be harmless.  If you know that it is, end its line with `# killpoint: redundant`.")
    if report.left_out:
        remarks.append(f"Left out: {format_count(report.left_out, 'safeguard')} in clients, planted bugs and files that no host ran.")
    if report.interrupted:
        remarks.append("Interrupted.  Run the same command again to resume.")
    if remarks:
        lines += ["", *remarks]
    return [clean(line, 1000) for line in lines]


def _summarize(report: Report) -> Iterator[str]:
    if report.failure is not None:
        assert report.failure_file is not None
        yield f"The scenario already fails with all its safeguards.  {report.failure}"
        yield f"Fix that first.  To see the failure: {format_replay(Path(report.failure_file))}"
    elif report.safeguards:
        noticed, redundant = len(report.select(Outcome.NOTICED)), len(report.select(Outcome.REDUNDANT))
        total = format_count(len(report.safeguards) - redundant, "safeguard")
        yield f"The test failed without {noticed} of {total}.  With all of them, no property failed in {report.schedules:,} schedules."
        if broken := report.select(Outcome.BROKEN):
            yield f"Not counted as noticed, because the removal breaks the program: {len(broken)}."
        if redundant:
            yield f"Marked as redundant: {redundant}."
        if pending := report.select(Outcome.PENDING):
            yield f"Not tried yet: {len(pending)}."
    elif report.interrupted:
        yield f"The search stopped after {format_count(report.schedules, 'schedule')}, before any removal."
    else:
        yield "The hosts' code has no safeguards to remove: no sync, call that persists, lock, transaction or exception handler."
        yield "Add comparisons with --comparisons, or name other files, such as those of an installed package, with --files."


def _list_entries(entries: list[Entry]) -> Iterator[str]:
    for remedy in dict.fromkeys(entry.remedy for entry in entries):
        for entry in entries:
            if entry.remedy == remedy:
                runs = f"  ({format_count(entry.runs, 'run')})" if entry.runs else ""
                yield f"  {entry.file}:{entry.line}  {entry.kind}  {clean(entry.code, 100)}{runs}"
                if entry.detail:
                    yield f"      {clean(entry.detail, 300)}"
        if remedy:
            yield f"    -> {remedy}"
