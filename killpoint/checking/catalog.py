"""Everything that a recorded history can be held to, by the name that the command line takes."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import fields
from difflib import get_close_matches
from typing import Any, TypeAlias

from ..properties.consistency import GUARANTEES
from ..properties.isolation import WORKLOADS, Isolation
from ..properties.models.counter import Counter
from ..properties.models.kv import KeyValue, Mutex
from ..properties.models.ledger import IssuanceLedger
from ..properties.models.locks import FencedMutex, OwnedMutex, ReentrantMutex
from ..properties.models.queues import FifoQueue, PriorityQueue, Stack
from ..properties.models.registers import CasRegister, MultiRegister, Register
from ..properties.models.sets import GrowSet, Set
from ..properties.models.unordered_queue import UnorderedQueue
from ..properties.models.versioned_register import VersionedRegister
from ..properties.specification import Call, Specification, UnknownFunctionError
from ..properties.workloads import (
    Bank,
    CausalReverse,
    CounterBounds,
    CounterFinal,
    KafkaLog,
    Lease,
    LongFork,
    Monotonic,
    SequentialInserts,
    SetFinal,
    SetFull,
    Stats,
    TotalQueue,
    UnhandledErrors,
    UniqueIds,
    Workload,
)
from .normalize import SYNONYMS

__all__ = [
    "ASKING",
    "CHECKERS",
    "CONSISTENCY",
    "ISOLATION",
    "LOCKING",
    "MODELS",
    "TRANSACTIONS",
    "Configurable",
    "UnknownModelError",
    "fitting",
    "functions_known",
    "functions_of",
    "models",
    "none_fits",
    "options_of",
    "slips",
]

MODELS: dict[str, Specification] = {
    "register": Register(),
    "cas-register": CasRegister(),
    "versioned-register": VersionedRegister(),
    "kv": KeyValue(),
    "fifo-queue": FifoQueue(),
    "unordered-queue": UnorderedQueue(),
    "priority-queue": PriorityQueue(),
    "stack": Stack(),
    "set": Set(),
    "grow-set": GrowSet(),
    "counter": Counter(),
    "mutex": Mutex(),
    "owned-mutex": OwnedMutex(),
    "reentrant-mutex": ReentrantMutex(),
    "fenced-mutex": FencedMutex(),
    "multi-register": MultiRegister(),
    "issuance-ledger": IssuanceLedger(),
}
"""Sequential specifications by the name that `--model` takes."""

CHECKERS: dict[str, Workload] = {
    "total-queue": TotalQueue(),
    "set-final": SetFinal(),
    "set-full": SetFull(),
    "unique-ids": UniqueIds(),
    "counter-bounds": CounterBounds(),
    "counter-final": CounterFinal(),
    "bank": Bank(),
    "long-fork": LongFork(),
    "monotonic": Monotonic(),
    "causal-reverse": CausalReverse(),
    "sequential-inserts": SequentialInserts(),
    "kafka": KafkaLog(),
    "lease": Lease(),
    "stats": Stats(),
    "unhandled-errors": UnhandledErrors(),
}
"""Checkers of workloads, which are no sequential specifications, by the name that `--model` takes."""

Configurable: TypeAlias = "Any"
"""A model that is a dataclass: a specification, a checker of a workload, or a level of isolation."""

ISOLATION = "strict-serializable"
"""The level of isolation that transactions are held to if nobody names one."""

TRANSACTIONS: dict[str, Isolation] = {name: Isolation(ISOLATION, name) for name in WORKLOADS}
"""Workloads of transactions, at the level that they are held to if nobody names one, by the name that `--model` takes."""

COUNTING = frozenset({"read", "inc", "incr", "increment", "dec", "decr", "decrement"})
LOCKING = frozenset({"acquire", "release"})
ASKING: dict[str, frozenset[str]] = {
    **dict.fromkeys(("register", "cas-register", "versioned-register", "bank", "monotonic"), frozenset({"read"})),
    **dict.fromkeys(("set", "grow-set", "set-final", "set-full"), frozenset({"read"})),
    **dict.fromkeys(("fifo-queue", "unordered-queue"), frozenset({"dequeue"})),
    **dict.fromkeys(("counter", "counter-bounds", "counter-final"), COUNTING),
    **dict.fromkeys(("mutex", "owned-mutex", "reentrant-mutex", "fenced-mutex"), LOCKING),
    **dict.fromkeys(("list-append", "rw-register", "long-fork", "multi-register"), frozenset({"txn"})),
    "lease": LOCKING | {"renew"},
    "priority-queue": frozenset({"poll", "dequeue"}),
    "stack": frozenset({"pop"}),
    "total-queue": frozenset({"dequeue", "drain"}),
    "unique-ids": frozenset({"generate"}),
}
"""The functions of each model that one object has no argument for, and that show whether there are many (see `keyed`).

What is not here has keys of its own, or arguments that look like pairs with keys, and is always one object.
"""

CONSISTENCY: dict[str, str] = {
    "linearizable": "One order of all operations, which goes with real time.  The default.",
    "sequential": "One order of all operations, which respects each process and not real time.",
    "regular": "A read returns the value last written, or one that is being written.",
    "strong-regular": "The same, with one order of writes for all reads.",
    "safe": "A read returns the value last written, or anything while somebody writes.",
    "k-atomic": "A read returns one of the last K values: k-atomic=2.",
    "staleness": "A read is at most so many seconds behind: staleness=0.5.",
    **{name: f"A guarantee to each session, {name.replace('-', ' ')}." for name in GUARANTEES if name != "causal"},
    "causal": "All four guarantees to sessions together.",
}
"""What `--consistency` takes, with what it is in one sentence."""


class UnknownModelError(ValueError):
    """There is no model, level of isolation, consistency or option of this name; says which ones there are."""


def models() -> dict[str, str]:
    """Everything that `--model` takes, with what it is in one sentence, the functions that it understands, and its options."""
    described = {name: _told(_summary(model), functions_of(model), model) for name, model in MODELS.items()}
    described |= {name: _told(text, ("txn",), TRANSACTIONS[name]) for name, text in WORKLOADS.items()}
    return described | {name: _described(checker) for name, checker in CHECKERS.items()}


def _described(checker: Workload) -> str:
    return _told(_summary(checker), sorted(checker.functions) if checker.functions is not None else ("any function",), checker)


def _told(summary: str, functions: Sequence[str], model: Configurable) -> str:
    options = ", ".join(options_of(model))
    return f"{summary} [{', '.join(functions)}]{f' [options: {options}]' if options else ''}"


def _summary(described: object) -> str:
    return (type(described).__doc__ or "").strip().splitlines()[0]


def functions_of(specification: Specification) -> tuple[str, ...]:
    """The names of the functions that a specification understands."""
    try:
        specification.step(specification.initial, Call("", None))
    except UnknownFunctionError as error:
        return error.functions
    return ()


def functions_known(name: str) -> Sequence[str] | None:
    """The functions that a model understands; None if all, or if nobody knows."""
    if name in CHECKERS:
        functions = CHECKERS[name].functions
        return None if functions is None else sorted(functions)
    if name in WORKLOADS:
        return ("txn",)
    if name not in MODELS:
        return None
    # A `set` may be read as a whole: it is a `grow-set` then.
    return (*functions_of(MODELS[name]), *(("read",) if name == "set" else ()))


def fitting(functions: Iterable[str]) -> list[str]:
    """The models that know all these functions, but for those that take any."""
    called = {SYNONYMS.get(function, function) for function in functions}
    fit = [name for name in (*MODELS, *WORKLOADS, *CHECKERS) if called <= {*(functions_known(name) or ())}]
    # Its transactions may go by what they do, but what is read and written is hardly ever one; and versions show by themselves.
    return [name for name in fit if name != "versioned-register" and (name != "multi-register" or "txn" in called)]


ALIKE = 0.8
"""Like difflib: `aquire` is `acquire`, but `head` is no `read`."""


def slips(functions: Iterable[str], names: Iterable[str]) -> dict[str, str]:
    """Functions that no model of ours knows, but whose names are nearly those of functions of these models: what was probably meant."""
    known = {function for name in models() for function in functions_known(name) or ()}
    asked = sorted({function for name in names for function in functions_known(name) or ()})
    found: dict[str, str] = {}
    for function in dict.fromkeys(functions):
        if function not in known:
            small = function.lower()
            near = [other for other in asked if sorted(other) == sorted(small)] or get_close_matches(small, asked, 1, ALIKE)
            if near and (near[0] == small or near[0] not in small):  # who unsubscribes does not subscribe
                found[function] = near[0]
    return found


def none_fits(functions: Iterable[str]) -> str:
    """Where no model is `fitting`: why, and what can be done."""
    called = [*dict.fromkeys(functions)]
    known = {function for name in (*MODELS, *WORKLOADS, *CHECKERS) for function in functions_known(name) or ()}
    unknown = [function for function in called if function not in known]
    if unknown:
        return f"no model knows {' or '.join(unknown[:8])}, but one of your own may: --model file.py:Name (see docs/checking.md)"
    return f"no model knows all of {', '.join(called)}, but several may be asked, with commas between (--list says what each knows)"


def options_of(model: Configurable) -> dict[str, str]:
    """The parameters of a model that a word on the command line can set, with the names of their fields."""
    if isinstance(model, Isolation) and model.workload != "rw-register":
        return {}
    known = [one.name for one in fields(model) if one.name != "within" and "tuple[" not in str(one.type)]
    if isinstance(model, Isolation):
        known = ["sequential_keys", "linearizable_keys", "initial_value"]
    elif isinstance(model, UnorderedQueue):
        known = []
    return {name.removesuffix("_value").replace("_", "-"): name for name in known}
