"""Whether a history that nothing speaks against was put to the test at all.

Where every client timed out, or nobody ever read, no answer could have been wrong.  To call that valid would mislead, so it is `unknown`,
with what was missing.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from ..properties.history import OK, Operation, Outcome, Value
from ..properties.linearizability.checker import Linearizable
from ..properties.models.registers import CasRegister
from ..properties.specification import Specification
from ..properties.verdict import Status, Verdict
from .catalog import CHECKERS, MODELS, functions_of
from .limits import Limits

__all__ = ["tested", "too_short"]

OBEYING = frozenset({"append", "delete", "enqueue", "insert", "push", "put", "set", "write"})
"""Functions that may end ok whatever was there before, and whose results say nothing of it."""

CHANGING = frozenset({"add", "dec", "decr", "decrement", "inc", "incr", "increment", "remove"})
"""The same, but for what a set returns of them: whether they changed it."""

OUTCOMES = frozenset({"stats", "unhandled-errors"})
"""Models that look at how operations ended, and at nothing else."""

DENSEST = 1e-5
"""Seconds from event to event, on average, below which times are hardly what they seem."""

READS = frozenset({"r", "read"})


def tested(verdict: Verdict, name: str, specification: Specification | None, operations: Sequence[Operation]) -> Verdict:
    """The verdict of the model called `name`; `unknown` if it is valid because no operation could have shown that something is wrong."""
    if verdict.status is not Status.VALID or name in OUTCOMES:
        return verdict
    each = getattr(specification, "each", specification)
    name = next((model for model, made in MODELS.items() if type(made) is type(each)), name)
    known = [one for one in operations if one.outcome is OK]
    what = "operation" if not known else _unanswered(name, each, operations, known)
    if not what:
        return verdict
    remark = "".join(verdict.reason.partition(". But ")[1:])
    return msgspec.structs.replace(verdict, status=Status.UNKNOWN, reason=f"no {what} ended ok, so nothing was put to the test{remark}")


def _unanswered(name: str, each: Specification | None, operations: Sequence[Operation], known: Sequence[Operation]) -> str:
    """What should have ended ok for this model, if none of those that did could have been wrong; empty if one could."""
    if name in CHECKERS or (name not in MODELS and name not in TRANSACTIONAL):
        return ""  # which say so themselves, or of which nobody knows what they look at
    given = [one for one in operations if one.function.lower() in OBEYING - {"delete"}]
    if given and all(one.argument is None for one in given) and all(one.result is None for one in operations):
        return f"{given[0].function} that says what it was given"
    if any(_tells(name, one) for one in known):
        return ""
    if isinstance(each, CasRegister) and any(one.outcome is Outcome.FAIL and each.evidence_of_failure(one) for one in operations):
        return ""
    if name in TRANSACTIONAL:
        return "transaction that reads"
    return " or ".join(function for function in functions_of(MODELS[name]) if function not in OBEYING | CHANGING)


TRANSACTIONAL = frozenset({"list-append", "multi-register", "rw-register"})


def _tells(name: str, one: Operation) -> bool:
    """True if an operation that ended ok could have been wrong."""
    if name in TRANSACTIONAL:
        return _reads(one.argument) or _reads(one.result)
    function = one.function.lower()
    if function in CHANGING:
        answer = one.result[-1] if isinstance(one.result, tuple) and one.result else one.result
        return name == "set" and isinstance(answer, int) and answer in (0, 1)
    return function not in OBEYING or name == "versioned-register"


def _reads(transaction: Value) -> bool:
    """True if there is a micro-operation that reads, behind a key or not."""
    if not isinstance(transaction, tuple):
        return False
    return any(isinstance(part, tuple) and ((part[:1] and part[0] in READS) or _reads(part)) for part in transaction)


def too_short(verdict: Verdict, seconds: float, specification: Specification, operations: Sequence[Operation], limits: Limits) -> Verdict:
    """The verdict on how old reads were; `unknown` if some were old, and the whole history takes hardly any time.

    Then they may be as old as they like, as the times are no nanoseconds.
    """
    times = [time for one in operations for time in (one.invoked_at, one.completed_at) if time is not None]
    lasted = max(times, default=0.0) - min(times, default=0.0)
    if verdict.status is not Status.VALID or lasted >= seconds or lasted > DENSEST * len(times):
        return verdict
    if Linearizable(specification, budget=None).judge(operations, limits.expired).status is not Status.INVALID:
        return verdict
    why = f"a read was old, but by its times the whole history takes {lasted:.9f} s, so none could be {seconds:g} s behind"
    return msgspec.structs.replace(
        verdict, status=Status.UNKNOWN, reason=f"{why}: if they are no nanoseconds, call the field time_ms, say, or time_us"
    )
