"""Marks: what became of a check in one run.

The declaration of a test gives the checks that it owes, such as `Durable` or `recovery after kill`.  A run marks each check as held,
violated, or not judged with a reason.  Only a mark counts as evidence, so code that returns early cannot make a check look successful.

A verdict is `valid`, `invalid` with evidence, or `unknown` with a reason.  A limit on work can only give `unknown`, or shorten the evidence
of a proved violation.  `report/campaigns/decision.py` turns the marks and doubts into the verdict of a test.
"""

import msgspec

from ...properties.verdict import Status, Verdict
from .doubts import Doubt

__all__ = ["BY_CHANCE", "HELD", "RECOVERY", "VIOLATED", "Finding", "Mark", "excuse", "make_mark", "name_recovery", "skip"]

RECOVERY = "recovery"
"""The check that the probes make.  A search counts its mark for each kind of fault that has affected the run."""

BY_CHANCE = 5
"""Fewer runs than this may all miss a check by chance."""


class Mark(msgspec.Struct, frozen=True, omit_defaults=True):
    """The result of one check in one run.

    Attributes:
        status: `valid` if the check held, `invalid` if it was violated, and `unknown` if it was not judged.
        reason: A clause that says why the check was not judged, or what was excused.
        remedy: A sentence that says how to have it judged.
        code: The code of the doubt if no run judges the check.  It is empty if the user has turned the check off, or another doubt has
            the same cause.  The summary names the check either way.
        warn_after: The number of such runs from which that doubt is a warning.  Before, or with None, it is advice.
        is_excuse: Whether calls went unanswered for an accepted reason.  A search saves the first such run.
        is_unanswered: Whether that reason is that they get no answer without faults either.  Then something is broken, and the test fails.
    """

    status: Status
    reason: str = ""
    remedy: str = ""
    code: str = ""
    warn_after: int | None = None
    is_excuse: bool = False
    is_unanswered: bool = False


HELD = Mark(Status.VALID)
VIOLATED = Mark(Status.INVALID)

Finding = Verdict | Doubt | Mark
"""The result of a check.  A doubt is reported even if other runs judge the check, and a mark only if none does."""


def skip(reason: str, remedy: str = "", *, code: str = "not-judged", warn_after: int | None = 1) -> Mark:
    """Return the mark of a check that was not judged."""
    return Mark(Status.UNKNOWN, reason, remedy, code, warn_after if code else None)


def excuse(
    reason: str, remedy: str = "", *, has_held: bool = False, warn_after: int | None = BY_CHANCE, is_unanswered: bool = False
) -> Mark:
    """Return the mark of an excused stall.  `has_held` means that the other calls have shown the recovery."""
    status = Status.VALID if has_held else Status.UNKNOWN
    return Mark(status, reason, remedy, "" if is_unanswered else "not-judged", warn_after, is_excuse=True, is_unanswered=is_unanswered)


def make_mark(finding: Finding) -> Mark:
    """Return the mark that a finding gives its check."""
    if isinstance(finding, Mark):
        return finding
    if isinstance(finding, Doubt):
        return skip(f"see {finding.code}", code="")
    if finding.status is Status.UNKNOWN:
        return skip("the verdict was unknown", code="")
    return HELD if finding.status is Status.VALID else VIOLATED


def name_recovery(kind: str) -> str:
    """Return the name of the check that the system recovers from a kind of fault."""
    return f"{RECOVERY} after {kind}"
