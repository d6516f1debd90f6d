"""What must hold: histories, sequential specifications, checkers, the history graph.  Pure; imports nothing of ours.

The names below are imported when they are first asked for: whoever needs histories need not wait for every checker, and each host of
a real run is a process that begins with this.
"""

import os
from importlib import import_module
from typing import TYPE_CHECKING

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.properties, not as {__name__}: a bare import makes a second copy of every class"
)

# In a clone this folder is reached through a link; debuggers know its files by the path that people open.
__path__[:] = map(os.path.realpath, __path__)

if TYPE_CHECKING:
    from .graph_cycles import find_cycle
    from .graph_properties import GraphProperty, Violation, graph_property, ordered_pairs
    from .history import Complete, Event, History, HistoryError, Incident, Invoke, Observe, Operation, Outcome, Value
    from .invariants.recovery import Durable, Progress, Terminal
    from .invariants.revocation import RevocationEnforced
    from .invariants.safety import Converges, NoCrash, NoDuplicates
    from .invariants.selectors import Selector
    from .isolation import Isolation
    from .linearizability.checker import Linearizable
    from .models.counter import Counter
    from .models.kv import KeyValue, Mutex
    from .models.ledger import IssuanceLedger
    from .models.locks import FencedMutex, OwnedMutex, ReentrantMutex
    from .models.queues import FifoQueue, PriorityQueue, Stack
    from .models.registers import CasRegister, MultiRegister, Register
    from .models.sets import GrowSet, Set
    from .models.unordered_queue import UnorderedQueue
    from .models.versioned_register import VersionedRegister
    from .specification import Call, Refusal, Specification, SpecificationError
    from .verdict import Evidence, Monitor, Property, Status, Verdict, verdict_of
    from .workloads import (
        Bank,
        CausalReverse,
        Compose,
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
    )

__all__ = [
    "Bank",
    "Call",
    "CasRegister",
    "CausalReverse",
    "Complete",
    "Compose",
    "Converges",
    "Counter",
    "CounterBounds",
    "CounterFinal",
    "Durable",
    "Event",
    "Evidence",
    "FencedMutex",
    "FifoQueue",
    "GraphProperty",
    "GrowSet",
    "History",
    "HistoryError",
    "Incident",
    "Invoke",
    "Isolation",
    "IssuanceLedger",
    "KafkaLog",
    "KeyValue",
    "Lease",
    "Linearizable",
    "LongFork",
    "Monitor",
    "Monotonic",
    "MultiRegister",
    "Mutex",
    "NoCrash",
    "NoDuplicates",
    "Observe",
    "Operation",
    "Outcome",
    "OwnedMutex",
    "PriorityQueue",
    "Progress",
    "Property",
    "ReentrantMutex",
    "Refusal",
    "Register",
    "RevocationEnforced",
    "Selector",
    "SequentialInserts",
    "Set",
    "SetFinal",
    "SetFull",
    "Specification",
    "SpecificationError",
    "Stack",
    "Stats",
    "Status",
    "Terminal",
    "TotalQueue",
    "UnhandledErrors",
    "UniqueIds",
    "UnorderedQueue",
    "Value",
    "Verdict",
    "VersionedRegister",
    "Violation",
    "find_cycle",
    "graph_property",
    "ordered_pairs",
    "verdict_of",
]

_HOMES = {
    "models.unordered_queue": ("UnorderedQueue",),
    "invariants.safety": ("Converges", "NoCrash", "NoDuplicates"),
    "models.queues": ("FifoQueue", "PriorityQueue", "Stack"),
    "models.counter": ("Counter",),
    "graph_cycles": ("find_cycle",),
    "graph_properties": ("GraphProperty", "Violation", "graph_property", "ordered_pairs"),
    "history": ("Complete", "Event", "History", "HistoryError", "Incident", "Invoke", "Observe", "Operation", "Outcome", "Value"),
    "isolation": ("Isolation",),
    "models.ledger": ("IssuanceLedger",),
    "linearizability.checker": ("Linearizable",),
    "models.locks": ("FencedMutex", "OwnedMutex", "ReentrantMutex"),
    "invariants.recovery": ("Durable", "Progress", "Terminal"),
    "models.registers": ("CasRegister", "MultiRegister", "Register"),
    "invariants.revocation": ("RevocationEnforced",),
    "invariants.selectors": ("Selector",),
    "models.sets": ("GrowSet", "Set"),
    "specification": ("Call", "Refusal", "Specification", "SpecificationError"),
    "models.kv": ("KeyValue", "Mutex"),
    "verdict": ("Evidence", "Monitor", "Property", "Status", "Verdict", "verdict_of"),
    "models.versioned_register": ("VersionedRegister",),
    "workloads": (
        "Bank",
        "CausalReverse",
        "Compose",
        "CounterBounds",
        "CounterFinal",
        "KafkaLog",
        "Lease",
        "LongFork",
        "Monotonic",
        "SequentialInserts",
        "SetFinal",
        "SetFull",
        "Stats",
        "TotalQueue",
        "UnhandledErrors",
        "UniqueIds",
    ),
}
_HOME = {name: module for module, names in _HOMES.items() for name in names}


def __getattr__(name: str) -> object:
    """Import a public name from where it is defined."""
    if name not in _HOME:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = getattr(import_module(f".{_HOME[name]}", __name__), name)
    return value


def __dir__() -> list[str]:
    """Every public name, imported or not."""
    return sorted({*globals(), *__all__})
