"""Detect histories that are valid only because nothing in them could have been wrong.

Examples are a history in which every call timed out, one without reads, and a log that has lost its values.  Their verdict becomes
`unknown`, with a reason that names what is missing.
"""

from collections.abc import Sequence

import msgspec

from ..properties.history import OK, Operation, Outcome, Value
from ..properties.linearizability.checker import Linearizable
from ..properties.models.independent import Independent
from ..properties.models.registers import CasRegister
from ..properties.models.revealing import BLIND_WRITES, QUERIES, REMOVALS, UPDATES, contains_read, find_revealing
from ..properties.models.seen_writes import has_only_blank_writes
from ..properties.registry import BUILT_IN
from ..properties.specification import Specification
from ..properties.verdict import Status, Verdict
from .catalog import CHECKERS, MODELS, functions_of
from .limits import Limits

__all__ = ["reject_empty", "reject_short_history", "reject_vacuous"]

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
    name = _find_model_name(name, specification)
    known = [one for one in operations if one.outcome is OK]
    what = "operation" if not known else _missing_operation(name, each, operations, known)
    if not what:
        return verdict
    return msgspec.structs.replace(verdict, status=Status.UNKNOWN, reason=f"no {what} ended ok, so nothing was tested")


def _find_model_name(name: str, specification: Specification | None) -> str:
    each = getattr(specification, "each", specification)
    return next((model for model, made in MODELS.items() if type(made) is type(each)), name)


def reject_empty(
    verdict: Verdict,
    name: str,
    specification: Specification | None,
    operations: Sequence[Operation],
    *,
    keyed: bool = False,
    is_file: bool = True,
) -> Verdict:
    """Turn a valid verdict of a built-in model into `unknown` if the normalized operations have no data to compare."""
    name = _find_model_name(name, specification)
    if verdict.status is not Status.VALID or name in OUTCOMES or name not in BUILT_IN:
        return verdict
    if name == "kv" and not is_file:
        return verdict  # only a file can lose a column, and a program's None differs from the initial ""
    lack = _describe_lack(name, specification, operations, keyed=keyed or isinstance(specification, Independent))
    if not lack:
        return verdict
    return msgspec.structs.replace(verdict, status=Status.UNKNOWN, reason=f"{lack}, so nothing was tested")


def _describe_lack(name: str, specification: Specification | None, operations: Sequence[Operation], *, keyed: bool) -> str:
    """Describe the data that a history lacks, or return "" if it has enough."""
    succeeded = (one for one in operations if one.outcome is OK)
    if name in TRANSACTIONAL or name == "long-fork":
        return "no write has a value" if has_only_blank_writes(operations) else ""
    if name == "unique-ids":
        return "" if len([*succeeded]) > 1 else "only one id was generated"
    if name == "lease":
        has_data = any(one.function in ("acquire", "renew") or _strip_key(one.result, keyed=keyed) for one in succeeded)
        return "" if has_data else "no lease was granted"
    if name == "versioned-register" and all(one.function == "write" for one in operations):
        return "" if find_revealing(MODELS[name]).build_need(succeeded).met else "nothing was read, and no write returned its version"
    blanks = (None, "") if specification is not None and specification.initial == "" else (None,)
    results = (_strip_key(one.result, keyed=keyed) for one in succeeded if one.function not in BLIND_WRITES)
    if any(result not in blanks for result in results):
        return ""
    writes = [one for one in operations if one.function not in QUERIES and one.function not in REMOVALS]
    if not writes:
        return ""  # the reads have checked the initial state
    if name in ("causal-reverse", "monotonic"):
        return "no read has a result"  # these models accept an empty read at any time
    if all(one.function in BLIND_WRITES and _strip_key(one.argument, keyed=keyed or name == "kv") in blanks for one in writes):
        return f"no {writes[0].function} has a value"
    return ""


def _strip_key(value: Value, *, keyed: bool) -> Value:
    if keyed and isinstance(value, tuple) and len(value) == 2:
        inner: Value = value[1]
        return inner
    return value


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
