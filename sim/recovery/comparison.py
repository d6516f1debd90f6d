"""Compare the table of a faulty run with that of its control run.  Nothing here calls a system.

A call that goes wrong in both runs is *excused*, because the faults are not its cause.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from ...properties.history import OK
from .caller import Probe, Result
from .rounds import Round, Size, Subject
from .table import NO_ANSWERS, Table

__all__ = ["Comparison", "compare"]

_Call = tuple[str, str]


@dataclass(frozen=True)
class Comparison:
    """Two tables, with the problems of the control run.  Calls are named by `Probe.identity`.

    Attributes:
        faulty: The table of the faulty run.
        control: The table of the control run.
        expected: The operations and calls that should not fail for ever.
        recovered: The calls that got an answer in the faulty run.
        answered: The calls that got an answer in the control run.
        unanswered: The calls that got none there.  A call can be in both sets.
        unsuccessful: The calls that went wrong there, and the operations that never succeeded in one of its long rounds.
        errors: The operations and their errors there, without numbers and ids.
        is_dead: Whether no host reported success in one of its long rounds.
    """

    faulty: Table
    control: Table
    expected: frozenset[Subject]
    recovered: frozenset[_Call]
    answered: frozenset[_Call]
    unanswered: frozenset[_Call]
    unsuccessful: frozenset[Subject]
    errors: frozenset[tuple[str, str]]
    is_dead: bool

    def list_unexcused(self, faulty: Round) -> list[Result]:
        """Return the results that keep a round of the faulty run from being whole."""
        # If nothing succeeds, even a failed call is part of the stall, as with "no leader".
        if faulty.is_dead and not self.is_dead:
            return [result for result in faulty.results if result.error]
        # If a call is answered only sometimes, its operation depends on chance or on other calls.  One answer is then enough.
        unsteady = {name for name, _ in self.unanswered & self.answered}
        excused = self.unanswered | {(name, arguments) for name, arguments in self.recovered if name in unsteady}
        return [result for result in faulty.results if not result.is_answered and result.probe.identity not in excused]

    def is_whole(self, faulty: Round) -> bool:
        """Return True if a round of the faulty run lacks only excused answers."""
        return faulty.is_complete and not self.list_unexcused(faulty)

    @property
    def has_whole_round(self) -> bool:
        """True if some round of the faulty run is whole."""
        return any(map(self.is_whole, self.faulty.rounds))

    @property
    def is_settled(self) -> bool:
        """True if the faulty run works as well as the control run."""
        return self.has_whole_round and not self.list_stuck()

    def list_stuck(self) -> list[Result]:
        """Return the latest results of the expected calls that succeed only in the control run."""
        return self.faulty.last.select(self.expected - self.unsuccessful - self.faulty.succeeded)

    def list_never_answered(self) -> list[Result]:
        """Return the latest results of the calls that got no answer in any round of the faulty run."""
        return [result for result in self.faulty.last.results if result.probe.identity not in self.recovered]

    def list_contested(self, worked: Iterable[_Call]) -> list[Probe]:
        """Return the failed calls whose excuse may come from the pace.  `worked` are the calls that succeeded before the probes."""
        last, working = self.faulty.last, self.answered.union(worked)
        answered = {result.probe.identity for result in last.results if result.is_answered}
        failed = [result for result in last.results if result.probe.identity not in answered]
        if last.is_dead:
            failed += [result for result in last.results if result.outcome is not OK]
        else:
            failed += last.select(self.expected - self.faulty.succeeded)
        unsteady = {name for name, _ in working & self.unanswered}
        contested: dict[Subject, Probe] = {}
        for result in failed:
            probe = result.probe
            # A call that has never worked, and has the same error in both runs, is not worth a slow pace.
            if probe.identity in working or probe.operation in unsteady or not self.has_error(result):
                contested.setdefault(probe.identity, probe)
        return sorted(contested.values(), key=lambda probe: probe.identity not in working)

    def find_mixed(self) -> Result | None:
        """Return a call that was answered only without faults, and whose excuse is a different error."""
        lost = (result for result in self.list_never_answered() if result.probe.identity in self.answered)
        return next((result for result in lost if not self.has_error(result)), None)

    def has_error(self, result: Result) -> bool:
        """Return True if the control run has a similar error.  This is a guess, so it never proves a violation."""
        return _generalize_error(result) in self.errors

    def find_harmless_silence(self) -> float | None:
        """Return the longest silence that the failing calls survived in the control run, or None if no longer one broke them there."""
        failed = {result.probe.identity for result in self.faulty.last.results if result.outcome is not OK}
        survived = 0.0
        for each in self.control.rounds:
            failing = {result.probe.identity for result in each.results if result.outcome is not OK}
            if each.silence > survived and failed & failing:
                return survived
            survived = max(survived, each.silence)
            failed -= failing
        return None


def compare(faulty: Table, control: Table = NO_ANSWERS, expected: Iterable[Subject] = (), *, after_theft: bool = False) -> Comparison:
    """Compare two tables.  `after_theft` excuses failed calls, which a revocation should cause, unless a whole operation fails."""
    expected = frozenset(expected)
    # The calls of a stopped run all fail, and would excuse anything.
    complete = Table(tuple(each for each in control.rounds if each.is_complete))
    results = list(complete.list_results())
    failed = [result for result in results if result.outcome is not OK]
    unsuccessful: set[Subject] = {result.probe.identity for result in failed}
    unsuccessful.update((result.probe.operation, result.probe.client) for result in failed)
    long_rounds = [each for each in complete.rounds if each.size is Size.LONG]  # a short one can lack successes by chance
    for each in long_rounds:
        unsuccessful |= {result.probe.operation for result in each.results} - each.succeeded
    if after_theft:
        unsuccessful.update(subject for subject in expected if not isinstance(subject, str))
    return Comparison(
        faulty,
        control,
        expected,
        recovered=frozenset(result.probe.identity for result in faulty.list_results() if result.is_answered),
        answered=frozenset(result.probe.identity for result in results if result.is_answered),
        unanswered=frozenset(result.probe.identity for result in results if not result.is_answered),
        unsuccessful=frozenset(unsuccessful),
        errors=frozenset(map(_generalize_error, failed)),
        is_dead=after_theft or any(each.is_dead for each in long_rounds),
    )


def _generalize_error(result: Result) -> tuple[str, str]:
    """Return the operation and the words of its error that have no digit, or look like an HTTP error's status."""
    words = re.findall(r"[\w.-]+", result.error)
    return result.probe.operation, " ".join(word for word in words if re.fullmatch(r"\D+|[45]\d\d", word))
