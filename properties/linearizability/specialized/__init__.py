"""Specialized checkers that decide common histories in O(n log n), without the general search.

Deciding linearizability is NP-complete in general.  But if all written values are unique, each read identifies its write, and only interval
comparisons remain.  Each module here handles one model and documents its proof and cost.  The tests compare each with the search and with
brute force.

A checker reports a violation as a few operations that cannot be linearized by themselves.  The search then refutes and explains those.  So
all violations are worded in one place, and the search cross-checks the checker.

No checker applies to a subclass that changes a built-in model's behavior (see `specification.overridden`).
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from ...history import Operation
from ...models.independent import Independent, operations_by_key
from ...models.registers import CasRegister, Register
from ...registry import BUILT_IN
from ...specification import Specification, overridden
from ..search import PartialLinearization
from .register import conflict as zones_conflict
from .result import NONE, Conflict
lazy from ..compiled.loader import load
lazy from . import cas_register as cas_checker
lazy from .unwritten_values import find_unwritten_value

__all__ = ["Conflict", "conflict", "method"]

type Decide = Callable[..., "Conflict | None"]


class Method(NamedTuple):
    """A specialized checker: its model class, its description and its function.  `sweeps` means that it also accepts compiled sweeps."""

    kind: type[Specification]
    name: str
    decide: Decide
    sweeps: bool = False


def decide_register(specification: Register | CasRegister, operations: Sequence[Operation]) -> Conflict | None:
    """Check a register by zones, and a compare-and-set register by chains if zones cannot decide."""
    found = zones_conflict(specification, operations)
    if found is None and isinstance(specification, CasRegister):
        return cas_checker.conflict(specification, operations)
    return found


METHODS = tuple(
    Method(type(checker.instance), fast.method, fast.load(), fast.compiled)
    for checker in BUILT_IN.values()
    if (fast := checker.specialized) is not None
)

MANY = 200_000
"""The number of operations above which loading compiled code pays off."""


def conflict(specification: Specification, operations: Sequence[Operation], *, fast: bool = False) -> Conflict | None:
    """Run the specialized checker for this specification.  Cost: O(n log n) in most cases.

    Args:
        specification: The sequential model.
        operations: The operations of one part or of all parts, without the failed ones that observed nothing.
        fast: Check long histories in compiled code if numba is installed.  The result is the same.

    Returns:
        A conflict if the history is not linearizable, `NONE` if it is, or None if no checker can decide it.
    """
    if type(specification) is Independent:
        return _check_each_key(specification, operations, fast=fast)
    chosen = _choose_checker(specification)
    if chosen is None:
        return None
    compiled = load(".sweeps") if fast and chosen.sweeps and len(operations) >= MANY else None
    found = chosen.decide(specification, operations, *([compiled] if compiled is not None else []))
    return find_unwritten_value(specification, operations) if found is None else found


def _check_each_key(specification: Independent, operations: Sequence[Operation], *, fast: bool) -> Conflict | None:
    """Check each key separately, and return the first conflict.  Return None at the first key that cannot be decided."""
    for members in operations_by_key(specification.name, operations).values():
        found = conflict(specification.each, members, fast=fast)
        if found is None:
            return None
        if found.operations:
            return _restore_keys(found, operations)
    return NONE


def _restore_keys(found: Conflict, operations: Sequence[Operation]) -> Conflict:
    """Restore the keys in a single key's conflict.  Operations that the conflict shows as pending stay pending."""
    wanted = {one.id for one in found.operations}
    outer = {one.id: one for one in operations if one.id in wanted}

    def with_key(one: Operation) -> Operation:
        whole = outer[one.id]
        if one.completed == whole.completed:
            return whole
        return replace(whole, outcome=one.outcome, result=None, error=None, completed=one.completed, completed_at=one.completed_at)

    deepest = found.deepest
    if deepest is not None:
        placed, candidates = [*map(with_key, deepest.placed)], [*map(with_key, deepest.candidates)]
        deepest = PartialLinearization(placed, deepest.state, candidates[0], candidates)
    other = None if found.specification is None else Independent(found.specification)
    return found._replace(operations=tuple(map(with_key, found.operations)), specification=other, deepest=deepest)


def method(specification: Specification) -> str:
    """Describe the specialized checker for this specification, as in "by zones".  Return an empty string if there is none."""
    if type(specification) is Independent:
        return method(specification.each)
    chosen = _choose_checker(specification)
    return "" if chosen is None else chosen.name


def _choose_checker(specification: Specification) -> Method | None:
    given = type(specification)
    for candidate in METHODS:
        kind = candidate.kind
        if given is kind or (issubclass(given, kind) and not overridden(given, kind)):
            return candidate
    return None
