"""The first moment at which a history was wrong: what people look for in their own logs.

A monitor says that operations exclude each other, and there may be others that did so before.  A search needs none of this: it gets as far
as it can, and what stops it is the first return that nothing can explain.
"""

from __future__ import annotations

from collections.abc import Sequence

from ..properties._support.interruption import Interrupted
from ..properties.history import FAIL, Operation
from ..properties.linearizability.checker import Linearizable, parts_of
from ..properties.linearizability.first_invalid_prefix import first_wrong, until
from ..properties.linearizability.specialized import conflict
from ..properties.linearizability.specialized.result import NONE, Conflict, returned
from ..properties.verdict import Status, Verdict
from .limits import Limits

__all__ = ["at_first"]

LOOKS = 600_000
"""How many operations are looked at again, at most: half a second.  So of a very long history a later moment may be told."""


def at_first(verdict: Verdict, prop: Linearizable, operations: Sequence[Operation], limits: Limits) -> Verdict:
    """The verdict on a history that is wrong, as it was when it first was."""

    def judge(beginning: Sequence[Operation]) -> Conflict | None:
        """What excludes each other in the first part that is wrong; None if one before it has no monitor."""
        found: Conflict | None = NONE
        for members in parts_of(prop.specification, beginning).values():
            found = conflict(prop.specification, members)
            if found is None or found.operations:
                break
        # With an order that comes so far, it is told as it was when it was first wrong already.
        return None if found is None or found.deepest is not None else found

    try:
        end = first_wrong(operations, judge, LOOKS, max(verdict.evidence.events, default=None) if verdict.evidence else None)
        if end is None:
            return verdict
        # What failed later might still have happened then, and to say so would lead astray.
        failed = {one.id for one in operations if one.outcome is FAIL and returned(one) > end}
        known = [one for one in until(operations, end, inclusive=True) if one.id not in failed]
        earlier = prop.judge(known, limits.expired, fast=True, whole=operations)
    except Interrupted as stop:
        stop.heard = True
        return verdict
    return earlier if earlier.status is Status.INVALID else verdict
