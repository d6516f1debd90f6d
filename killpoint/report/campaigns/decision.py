"""Decide whether a test passes.  Searches, machines, scripts, marked tests and crash sweeps all ask `decide`."""

from collections.abc import Container, Iterable, Sequence
from typing import NamedTuple

from ...properties.verdict import Status
from ...sim.base.doubts import Doubt
from .gaps import Gap, doubt_gaps

__all__ = ["Decision", "decide"]


class Decision(NamedTuple):
    """The result of a test.

    Attributes:
        status: The verdict.
        doubts: The doubts that are not waived, gravest first.
        waived: The doubts that the scenario accepts.
        blocking: The part of `doubts` that rules out a pass.
        gaps: The owed checks that were never judged.  A waiver does not hide them.
    """

    status: Status
    doubts: list[Doubt]
    waived: list[Doubt]
    blocking: list[Doubt]
    gaps: Sequence[Gap]


def decide(
    gaps: Sequence[Gap],
    doubts: Iterable[Doubt],
    *,
    has_failed: bool = False,
    waive: Container[str] = (),
    strict: bool = False,
    demanded: Container[str] = (),
) -> Decision:
    """Return the verdict and the doubts of a test.

    Args:
        gaps: The owed checks that no run has judged.
        doubts: The reasons to distrust the checks that were made.
        has_failed: Whether a check was violated.
        waive: The codes that the scenario accepts.
        strict: Whether warnings and notes rule out a pass.
        demanded: The codes about which the test is strict in any case.
    """
    found = sorted([*doubts, *doubt_gaps(gaps)], key=lambda doubt: doubt.severity.rank)
    waived = [doubt for doubt in found if doubt.is_waived(waive)]
    remaining = [doubt for doubt in found if not doubt.is_waived(waive)]
    blocking = [doubt for doubt in remaining if doubt.prevents_pass(strict=strict or doubt.code in demanded)]
    if has_failed:
        status = Status.INVALID
    elif blocking:
        status = Status.UNKNOWN
    else:
        status = Status.VALID
    return Decision(status, remaining, waived, blocking, gaps)
