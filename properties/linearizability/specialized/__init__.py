"""Log-linear monitors: histories that need no search.

Deciding linearizability is NP-complete, but not where all values are different: then who took what is known, and what remains is a
question of intervals.  Each module here decides one kind of object, says in its docstring why that is right and what it costs, and is
compared with the search and with all orders in `tests/properties`.  `conflict` picks the one for a specification.

Besides a verdict a monitor gives reasons: a few operations that cannot be linearized by themselves, so that the search, which can explain
itself, refutes those.

A specification of somebody's own that inherits from one of ours is another object as soon as it says otherwise what a step does, so then no
monitor applies (see `specification.overridden`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

from msgspec.structs import replace

from ...history import Operation
from ...models.counter import Counter
from ...models.independent import Independent, operations_by_key
from ...models.kv import KeyValue
from ...models.queues import FifoQueue, PriorityQueue, Stack
from ...models.registers import CasRegister, MultiRegister, Register
from ...models.sets import GrowSet, Set
from ...models.unordered_queue import UnorderedQueue
from ...models.versioned_register import VersionedRegister
from ...specification import Specification, overridden
from ..compiled.loader import load
from ..search import Deepest
from . import cas_register as chains
from . import counter as counting
from . import fifo_queue as queues
from . import grow_set as growing
from . import kv as stores
from . import multi_register as snapshots
from . import priority_queue as priorities
from . import sets
from . import stack as stacks
from . import unordered_queue as bags
from . import versioned_register as versions
from .register import conflict as zones_conflict
from .result import NONE, Conflict
from .unwritten_values import unheard

__all__ = ["Conflict", "conflict", "method"]

Decide: TypeAlias = Callable[..., "Conflict | None"]


class Method(NamedTuple):
    """How one kind of object is decided, and what that is called; `sweeps` if it can be given the module of that name, too."""

    kind: type[Specification]
    name: str
    decide: Decide
    sweeps: bool = False


def _register(specification: Register | CasRegister, operations: Sequence[Operation]) -> Conflict | None:
    found = zones_conflict(specification, operations)
    if found is None and isinstance(specification, CasRegister):
        return chains.conflict(specification, operations)
    return found


METHODS = (
    Method(Register, "by zones", _register),
    Method(CasRegister, "by zones", _register),
    Method(FifoQueue, "by pairs of enqueue and dequeue", queues.conflict),
    Method(UnorderedQueue, "by the three patterns of a queue without order", bags.conflict),
    Method(Stack, "by taking away outermost values", stacks.conflict, sweeps=True),
    Method(PriorityQueue, "by priorities", priorities.conflict, sweeps=True),
    Method(Set, "by the life of each element", sets.conflict),
    Method(GrowSet, "by the chain of reads", growing.conflict),
    Method(Counter, "by counting", counting.conflict),
    Method(KeyValue, "by the chains of values", stores.conflict),
    Method(MultiRegister, "by values that nobody wrote", snapshots.conflict),
    Method(VersionedRegister, "by versions", versions.conflict),
)

MANY = 200_000
"""Operations from which on it pays to load compiled code."""


def conflict(specification: Specification, operations: Sequence[Operation], *, fast: bool = False) -> Conflict | None:
    """What the monitor for this specification says: a conflict, one without operations, or None if there is none or it cannot tell.

    `operations` may be those of all parts of the object, which the monitor tells apart, or of one.  None of them failed, except those that
    the specification takes as evidence.  `fast` lets long histories be judged in compiled code, where that is installed: the answer is
    the same.

    Cost: O(n log n), see the modules.
    """
    if type(specification) is Independent:
        return _by_key(specification, operations, fast=fast)
    chosen = _choose(specification)
    if chosen is None:
        return None
    compiled = load(".sweeps") if fast and chosen.sweeps and len(operations) >= MANY else None
    found = chosen.decide(specification, operations, *([compiled] if compiled is not None else []))
    return unheard(specification, operations) if found is None else found


def _by_key(specification: Independent, operations: Sequence[Operation], *, fast: bool) -> Conflict | None:
    """The first conflict among the operations of one key, in terms of all keys; None at the first key whose monitor cannot tell."""
    for members in operations_by_key(specification.name, operations).values():
        found = conflict(specification.each, members, fast=fast)
        if found is None:
            return None
        if found.operations:
            return _of_all_keys(found, operations)
    return NONE


def _of_all_keys(found: Conflict, operations: Sequence[Operation]) -> Conflict:
    """The conflict, in terms of the operations as they name their key; of the beginning of a history, as they were known then."""
    wanted = {one.id for one in found.operations}
    outer = {one.id: one for one in operations if one.id in wanted}

    def named(one: Operation) -> Operation:
        whole = outer[one.id]
        if one.completed == whole.completed:
            return whole
        return replace(whole, outcome=one.outcome, result=None, error=None, completed=one.completed, completed_at=one.completed_at)

    deepest = found.deepest
    if deepest is not None:
        placed, candidates = [*map(named, deepest.placed)], [*map(named, deepest.candidates)]
        deepest = Deepest(placed, deepest.state, candidates[0], candidates)
    other = None if found.specification is None else Independent(found.specification)
    return found._replace(operations=tuple(map(named, found.operations)), specification=other, deepest=deepest)


def method(specification: Specification) -> str:
    """How the monitor for this specification decides, in a few words that follow "decided"."""
    if type(specification) is Independent:
        return method(specification.each)
    chosen = _choose(specification)
    return "" if chosen is None else chosen.name


def _choose(specification: Specification) -> Method | None:
    given = type(specification)
    for candidate in METHODS:
        kind = candidate.kind
        if given is kind or (issubclass(given, kind) and not overridden(given, kind)):
            return candidate
    return None
