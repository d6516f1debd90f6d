"""Detect histories that are valid only because nothing in them could have been wrong.

Examples are a history in which every call timed out, and one without reads.  Their verdict becomes `unknown`, with a reason that names what
is missing.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from ..properties.history import OK, Operation, Outcome
from ..properties.linearizability.checker import Linearizable
from ..properties.models.registers import CasRegister
from ..properties.models.revealing import BLIND_WRITES, UPDATES, contains_read
from ..properties.specification import Specification
from ..properties.verdict import Status, Verdict
from .catalog import CHECKERS, MODELS, functions_of
from .limits import Limits

__all__ = ["reject_short_history", "reject_vacuous"]

OUTCOMES = frozenset({"stats", "unhandled-errors"})
"""Models that check only how operations ended."""

DENSEST = 1e-5
"""If events are on average closer together than this many seconds, the timestamps are probably in the wrong unit."""


def reject_vacuous(verdict: Verdict, name: str, specification: Specification | None, operations: Sequence[Operation]) -> Verdict:
    """Turn a valid verdict into `unknown` if no operation could have revealed a violation of the model called `name`.

    This replaces the reason, so add hints afterwards.
    """
    if verdict.status is not Status.VALID or name in OUTCOMES:
        return verdict
    each = getattr(specification, "each", specification)
    name = next((model for model, made in MODELS.items() if type(made) is type(each)), name)
    known = [one for one in operations if one.outcome is OK]
    what = "operation" if not known else _missing_operation(name, each, operations, known)
    if not what:
        return verdict
    return msgspec.structs.replace(verdict, status=Status.UNKNOWN, reason=f"no {what} ended ok, so nothing was tested")


def _missing_operation(name: str, each: Specification | None, operations: Sequence[Operation], known: Sequence[Operation]) -> str:
    """Name the kind of successful operation that the history lacks, or return "" if one of the `known` ones could reveal a violation."""
    built_in = name in MODELS or name in TRANSACTIONAL
    if name in CHECKERS or not built_in:
        return ""  # workloads report this themselves, and the meaning of a user's functions is unknown
    writes = [one for one in operations if one.function.lower() in BLIND_WRITES - {"delete"}]
    no_arguments = all(one.argument is None for one in writes)
    no_results = all(one.result is None for one in operations)
    if writes and no_arguments and no_results:
        return f"{writes[0].function} with an argument"
    if any(_reveals_state(name, one) for one in known):
        return ""
    if isinstance(each, CasRegister):
        for one in operations:
            if one.outcome is Outcome.FAIL and each.evidence_of_failure(one):
                return ""
    if name in TRANSACTIONAL:
        return "transaction that reads"
    return " or ".join(function for function in functions_of(MODELS[name]) if function not in BLIND_WRITES | UPDATES)


TRANSACTIONAL = frozenset({"list-append", "multi-register", "rw-register"})


def _reveals_state(name: str, one: Operation) -> bool:
    """Return True if this successful operation could reveal a violation."""
    if name in TRANSACTIONAL:
        return contains_read(one.argument) or contains_read(one.result)
    function = one.function.lower()
    if function in UPDATES:
        answer = one.result[-1] if isinstance(one.result, tuple) and one.result else one.result
        return name == "set" and isinstance(answer, int) and answer in (0, 1)
    return function not in BLIND_WRITES or name == "versioned-register"


def reject_short_history(
    verdict: Verdict, seconds: float, specification: Specification, operations: Sequence[Operation], limits: Limits
) -> Verdict:
    """Turn a valid staleness verdict into `unknown` if reads were stale and the whole history is shorter than the bound.

    The bound could not have been exceeded then.  The usual cause is timestamps that are not in nanoseconds.
    """
    times = [time for one in operations for time in (one.invoked_at, one.completed_at) if time is not None]
    lasted = max(times, default=0.0) - min(times, default=0.0)
    if verdict.status is not Status.VALID or lasted >= seconds or lasted > DENSEST * len(times):
        return verdict
    if Linearizable(specification, budget=None).judge(operations, limits.expired).status is not Status.INVALID:
        return verdict
    why = f"a read was old, but by its times the whole history takes {lasted:.9f} s, so none could be {seconds:g} s behind"
    return msgspec.structs.replace(
        verdict, status=Status.UNKNOWN, reason=f"{why}: if the times are not in nanoseconds, name the field time_ms or time_us"
    )
