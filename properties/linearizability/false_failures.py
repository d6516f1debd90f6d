"""Detect operations that were recorded as `fail` but did take effect.

A client that reports a timeout as a failure leaves an effect without a cause in the history.  The checker drops the failed operation and
blames an innocent one.  So a refuted history is checked again with its failures treated as `info`.  If it then passes, the evidence gets a
hint.
"""

from collections.abc import Callable, Sequence

import msgspec

from ..history import Operation, Outcome
from ..specification import Specification

__all__ = ["false_failure_hint"]

LARGEST = 1_000
"""The most operations in a history that is checked again.  The hint is meant for histories short enough to inspect by hand."""

TRIED = 8
"""The number of most recent failures that are tried individually."""


def false_failure_hint(
    specification: Specification, operations: Sequence[Operation], explained: Callable[[Sequence[Operation]], bool]
) -> str:
    """Return a hint if the history would be linearizable had some failed operations taken effect, and an empty string otherwise.

    The hint names a single operation if one is enough.  `explained` returns True for linearizable operations.  It is called only once if no
    failure is to blame.
    """
    fail = Outcome.FAIL
    failures = [one for one in operations if one.outcome is fail and not specification.evidence_of_failure(one)]
    if not failures or len(operations) > LARGEST:
        return ""

    def valid_if_pending(these: Sequence[Operation]) -> bool:
        ids = {one.id for one in these}
        return explained([_as_pending(one) if one.id in ids else one for one in operations])

    if not valid_if_pending(failures):
        return ""
    alone = next((one for one in reversed(failures[-TRIED:]) if valid_if_pending([one])), None)
    if alone is None:
        return f"(an order would explain everything if some of the {len(failures)} operations that ended fail had happened after all)"
    return f"(an order would explain everything if this had happened after all: {alone.describe()})"


def _as_pending(operation: Operation) -> Operation:
    return msgspec.structs.replace(operation, outcome=Outcome.INFO, completed=None)
