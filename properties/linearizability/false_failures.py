"""Operations that were called failed, and had happened.

A client that takes a timeout for a failure says that nothing happened, and the history has an effect without a cause.  What cannot be
placed is then an operation that is in order, and the one to blame is not even among those that are looked at.  So when a history is refuted
it is asked once more, with failures as operations of which nobody knows whether they happened.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import msgspec

from ..history import Operation, Outcome
from ..specification import Specification

__all__ = ["denied"]

LARGEST = 1_000
"""Operations of a history that is asked again: in a longer one nobody would look for a single mistake of a client by hand."""

TRIED = 8
"""So many failures, the last ones, are tried alone."""


def denied(specification: Specification, operations: Sequence[Operation], explained: Callable[[Sequence[Operation]], bool]) -> str:
    """A line that names a failure which explains a refuted history if it had happened, or says that some do; else empty.

    `explained` says whether some order explains these operations.  It is asked once if no failure is to blame.
    """
    fail = Outcome.FAIL
    failures = [one for one in operations if one.outcome is fail and not specification.evidence_of_failure(one)]
    if not failures or len(operations) > LARGEST:
        return ""

    def happened(these: Sequence[Operation]) -> bool:
        ids = {one.id for one in these}
        return explained([_open(one) if one.id in ids else one for one in operations])

    if not happened(failures):
        return ""
    alone = next((one for one in reversed(failures[-TRIED:]) if happened([one])), None)
    if alone is None:
        return f"(an order would explain everything if some of the {len(failures)} operations that ended fail had happened after all)"
    return f"(an order would explain everything if this had happened after all: {alone.describe()})"


def _open(operation: Operation) -> Operation:
    return msgspec.structs.replace(operation, outcome=Outcome.INFO, completed=None)
