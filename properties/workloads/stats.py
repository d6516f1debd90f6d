"""Summaries of outcomes and errors, like Jepsen's `stats` and `unhandled-exceptions`.

A test in which every write failed has tested nothing, even if all other checkers pass.  Unexpected errors are the first thing to
investigate.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

from ..batch_monitor import BatchMonitor
from ..history import OK, Operation, Outcome
from ..judged import Judged, Need
from ..rejections import rejected
from ..specification import SpecificationError
from ..verdict import Monitor, Verdict
from .findings import Findings, count_noun
from .workload import Workload

__all__ = ["Stats", "UnhandledErrors", "error_class"]

LISTED = 12
"""The maximum number of functions or error classes listed."""


class _OutcomeMonitor(BatchMonitor):
    def count_judged(self) -> Judged:
        """Count all completed operations, because their outcomes are what is judged."""
        return Judged(len(self._completed), "outcome", (Need("a completed operation", bool(self._completed)),))


@dataclass(frozen=True)
class Stats(Workload):
    """Every function succeeded at least once.  The verdict also counts each function's `ok`, `fail` and `info` outcomes.

    A compare-and-set or lock attempt that returned false counts as `fail`, whatever was recorded.  A function that never succeeded makes
    the verdict `invalid`.

    It is meant for long recorded histories.  In a scenario it judges each run alone, so one call during an outage can fail a correct
    system.  A search reports an operation that never succeeds without this property.

    Evidence kind: `never-ok`.  Cost: linear.

    Args:
        hopeless: Functions that are not expected to succeed, such as Jepsen's `crash`.
    """

    hopeless: frozenset[str] = frozenset({"crash", "debug-topic-partitions"})

    functions: ClassVar[None] = None

    def start(self) -> Monitor:
        """Return a new monitor that checks the history at the end of the run."""
        return _OutcomeMonitor(self)

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        counts: dict[str, dict[Outcome, int]] = {}
        first: dict[str, Operation] = {}
        try:
            operations = rejected(operations)
        except SpecificationError:  # the results are ambiguous, so keep those operations as ok
            operations = rejected(operations, returns="nothing")
        for one in operations:
            first.setdefault(one.function, one)
            by_end = counts.setdefault(one.function, dict.fromkeys(Outcome, 0))
            by_end[one.outcome] += 1
        findings = Findings(self.name, "never-ok")
        for function, by_end in counts.items():
            if not by_end[OK] and function not in self.hopeless:
                findings.record_violation("never-ok", partial(_describe_never_ok, function, by_end), first[function])
        summary = "; ".join(f"{function}: {_format_outcomes(by_end)}" for function, by_end in [*counts.items()][:LISTED])
        return findings.verdict() if findings else self._kp_valid_verdict(f"{count_noun(len(operations), 'operation')}: {summary}")


def _format_outcomes(by_end: dict[Outcome, int]) -> str:
    return ", ".join(f"{number} {outcome.value}" for outcome, number in by_end.items())


def _describe_never_ok(function: str, by_end: dict[Outcome, int]) -> str:
    return f"no {function} ever ended ok ({_format_outcomes(by_end)}), so it was not tested"


@dataclass(frozen=True)
class UnhandledErrors(Workload):
    """Count the errors of operations with unknown outcome by class, and give an example of each.

    An error's class is its first word if that word stands alone, precedes a colon or follows an opening bracket, as in
    `java.net.SocketTimeoutException: Read timed out`.  Otherwise it is the text with each number replaced by N.

    Evidence kind: `error:` followed by the class.  Cost: linear.

    Args:
        allowed: The expected error classes.  Any other class is a violation.  With None the verdict is always `valid`, as in Jepsen.
    """

    allowed: frozenset[str] | None = None

    functions: ClassVar[None] = None

    def start(self) -> Monitor:
        """Return a new monitor that checks the history at the end of the run."""
        return _OutcomeMonitor(self)

    def _check_operations(self, operations: Sequence[Operation]) -> Verdict:
        found: dict[str, list[Operation]] = {}
        for one in operations:
            # An operation that was still open when the history ended has no error.
            if one.pending and one.completed_at is not None:
                found.setdefault(error_class(one.error), []).append(one)
        ordered = sorted(found.items(), key=lambda item: -len(item[1]))
        if self.allowed is not None:
            unexpected = [(kind, examples) for kind, examples in ordered if kind not in self.allowed]
            if unexpected:
                findings = Findings(self.name, *(f"error:{kind}" for kind, _examples in unexpected))
                for kind, examples in unexpected:
                    for example in examples:
                        findings.record_violation(f"error:{kind}", example.describe, example)
                return findings.verdict()
        if not ordered:
            return self._kp_valid_verdict("no operation ended with an error of unknown consequence")
        summary = "; ".join(
            f"{kind} {count_noun(len(examples), 'time')}, as {examples[0].describe()}" for kind, examples in ordered[:LISTED]
        )
        more = f"; and {len(ordered) - LISTED} more kinds" if len(ordered) > LISTED else ""
        return self._kp_valid_verdict(f"operations of unknown outcome ended with {summary}{more}")


CLASS = re.compile(r"\s*:?(?P<alone>[A-Za-z_][\w.$/-]*)(?:$|:$|:\s)|[(\[{][\s(\[{:'\"]*(?P<inside>[A-Za-z_][\w.$/-]*)")
NUMBER = re.compile(r"\d+(?:\.\d+)?")
LONGEST = 60


def error_class(error: str | None) -> str:
    """Return the class under which an error message is counted."""
    if not error:
        return "no reason given"
    word = CLASS.match(error)
    return (word["alone"] or word["inside"]) if word else NUMBER.sub("N", error)[:LONGEST]
