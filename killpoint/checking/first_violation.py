"""Find the earliest point at which a history became non-linearizable, so that users can look it up in their own logs.

A specialized checker reports some conflict, but not necessarily the first.  The general search needs no such step, because it stops at the
first return that it cannot explain.
"""

from collections.abc import Sequence

from ..properties._support.interruption import Interrupted
from ..properties.history import FAIL, Operation
from ..properties.linearizability.checker import Linearizable, parts_of
from ..properties.linearizability.first_invalid_prefix import find_first_invalid_event, history_prefix
from ..properties.linearizability.specialized import conflict
from ..properties.linearizability.specialized.result import NONE, Conflict, returned
from ..properties.verdict import Status, Verdict
from .limits import Limits

__all__ = ["narrow_to_first_violation"]

MAX_RECHECKED = 600_000
"""The most operations to recheck, about half a second of work.  A very long history may therefore report a later violation."""


def narrow_to_first_violation(verdict: Verdict, prop: Linearizable, operations: Sequence[Operation], limits: Limits) -> Verdict:
    """Return the verdict for the shortest invalid prefix of an invalid history, or `verdict` if none is found in time."""

    def judge(beginning: Sequence[Operation]) -> Conflict | None:
        """Return the conflict in the first invalid partition, or None if no specialized checker can decide an earlier partition."""
        found: Conflict | None = NONE
        for members in parts_of(prop.specification, beginning).values():
            found = conflict(prop.specification, members)
            if found is None or found.operations:
                break
        # A conflict that carries a partial linearization already describes the first violation.
        return None if found is None or found.deepest is not None else found

    try:
        end = find_first_invalid_event(
            operations, judge, MAX_RECHECKED, max(verdict.evidence.events, default=None) if verdict.evidence else None
        )
        if end is None:
            return verdict
        # Drop operations that failed later.  The prefix would show them as pending, which would mislead the reader.
        failed = {one.id for one in operations if one.outcome is FAIL and returned(one) > end}
        known = [one for one in history_prefix(operations, end, inclusive=True) if one.id not in failed]
        earlier = prop.judge(known, limits.expired, fast=True, whole=operations)
    except Interrupted as stop:
        stop.heard = True
        return verdict
    return earlier if earlier.status is Status.INVALID else verdict
