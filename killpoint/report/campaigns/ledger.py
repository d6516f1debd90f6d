"""Count the marks that the runs of a search have given each check."""

from collections.abc import Iterator, Mapping
from math import inf

import msgspec

from ...properties.verdict import Status
from ...sim.base.doubts import Doubt, Severity
from ...sim.base.marks import RECOVERY, Mark, make_mark, name_recovery, skip
from ...sim.record import Record

__all__ = ["UNMARKED", "Account", "Ledger", "collect_marks", "find_excuses"]

UNMARKED = skip("no run made this check", "Run more schedules.  If that does not help, report a bug in Killpoint.")


class Account(msgspec.Struct, omit_defaults=True):
    """The marks of one check.

    Attributes:
        held: The runs in which it held.
        violated: The runs that violated it.
        skipped: The runs that did not judge it.
        suspect: The part of `skipped` whose reasons can lead to a warning.
        example: The gravest mark of the skipped runs.
    """

    held: int = 0
    violated: int = 0
    skipped: int = 0
    suspect: int = 0
    example: Mark | None = None

    def add(self, mark: Mark, runs: int) -> None:
        """Count runs with a mark."""
        if mark.status is Status.VALID:
            self.held += runs
        elif mark.status is Status.INVALID:
            self.violated += runs
        elif runs:
            self.merge(Account(skipped=runs, suspect=0 if mark.warn_after is None else runs, example=mark))

    def merge(self, other: Account) -> None:
        """Add another account.  The example does not depend on the order in which workers finish."""
        self.held += other.held
        self.violated += other.violated
        self.skipped += other.skipped
        self.suspect += other.suspect
        self.example = min(filter(None, (self.example, other.example)), key=_rank, default=None)


class Ledger(msgspec.Struct, omit_defaults=True):
    """The checks that a search owes, and the marks of its runs.

    Attributes:
        owed: For each owed check, the mark that applies if no run gives it one.
        accounts: The marks of each check, owed or not.
        runs: The runs that were counted.  A results file of an older version has further runs, without marks.
    """

    owed: dict[str, Mark | None] = {}
    accounts: dict[str, Account] = {}
    runs: int = 0

    def owe(self, check: str, otherwise: Mark | None = None) -> None:
        """Demand that some run judges a check.  `otherwise` has the reason if no run marks it at all."""
        self.owed[check] = otherwise or self.owed.get(check)

    def mark(self, check: str, mark: Mark, runs: int = 1) -> None:
        """Count runs that have given a check this mark."""
        self.accounts.setdefault(check, Account()).add(mark, runs)

    def add_run(self, marks: Mapping[str, Mark]) -> None:
        """Count the marks of one run."""
        self.runs += 1
        for check, mark in marks.items():
            self.mark(check, mark)

    def merge(self, other: Ledger) -> None:
        """Add another ledger."""
        self.runs += other.runs
        for check, otherwise in other.owed.items():
            self.owe(check, otherwise)
        for check, account in other.accounts.items():
            self.accounts.setdefault(check, Account()).merge(account)


def collect_marks(record: Record) -> dict[str, Mark]:
    """Return the marks of a run, with those of its verdicts and of its recovery from each kind of fault."""
    marks = dict(record.marks)
    for verdict in record.verdicts:
        if verdict.status is not Status.VALID or verdict.name not in marks:  # two properties may share a name
            marks[verdict.name] = make_mark(verdict)
    if RECOVERY in record.marks:
        for strike in record.strikes:
            if strike.struck and strike.effective:  # a fault that changed nothing leaves nothing to recover from
                marks[name_recovery(strike.fault)] = record.marks[RECOVERY]
    return marks


def find_excuses(record: Record) -> Iterator[Doubt]:
    """Yield a doubt if a stall was excused in the run.  It is only advice if the scenario's promises excuse it."""
    mark = record.marks.get(RECOVERY)
    if mark is not None and mark.is_unanswered:
        yield Doubt("excused-stall", Severity.UNKNOWN, f"The faults are not to blame, but {mark.reason}.", mark.remedy)
    elif mark is not None and mark.is_excuse:
        yield Doubt("excused-stall", Severity.ADVICE, f"A stall was excused: {mark.reason}.", mark.remedy)


def _rank(mark: Mark) -> tuple[float, str, str, str]:
    return mark.warn_after or inf, mark.code, mark.reason, mark.remedy
