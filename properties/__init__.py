"""Histories, sequential specifications, checkers and the history graph.  This package imports no other part of Killpoint.

Public names are imported on first use.  Every host process of a real run imports this package, and should not have to load every checker.

The fast checkers are cross-checked.  The general search explains each conflict that a specialized checker finds, and the history graph
confirms shrunk duplicates and register violations.  A disagreement is reported as a bug in Killpoint.
"""

import os
import sys
from importlib import import_module
from typing import TYPE_CHECKING

assert __name__.startswith("killpoint."), (
    f"import this package as killpoint.properties, not as {__name__}: a bare import makes a second copy of every class"
)

# In a clone, this folder is reached through a symlink.  Use the real path, so that debuggers match the files that users open.
__path__[:] = map(os.path.realpath, __path__)

if TYPE_CHECKING:
    from .graph_cycles import find_cycle
    from .graph_properties import GraphProperty, Violation, graph_property, highest_before, ordered_pairs
    from .history import Complete, Event, History, HistoryError, Incident, Invoke, Observe, Operation, Outcome, Value
    from .invariants.agreement import Agreement
    from .invariants.availability import Available
    from .invariants.recovery import Durable, Progress, Terminal
    from .invariants.revocation import RevocationEnforced
    from .invariants.safety import Converges, NoCrash, NoDuplicates
    from .invariants.selectors import Selector
    from .isolation import Isolation
    from .judged import Judged, Need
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
    from .specification import Call, Refusal, Specification, SpecificationError, State, UnknownFunctionError
    from .verdict import Evidence, Monitor, Property, Status, Verdict, type_line, verdict_of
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
    "Agreement",
    "Available",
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
    "Judged",
    "KafkaLog",
    "KeyValue",
    "Lease",
    "Linearizable",
    "LongFork",
    "Monitor",
    "Monotonic",
    "MultiRegister",
    "Mutex",
    "Need",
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
    "State",
    "Stats",
    "Status",
    "Terminal",
    "TotalQueue",
    "UnhandledErrors",
    "UniqueIds",
    "UnknownFunctionError",
    "UnorderedQueue",
    "Value",
    "Verdict",
    "VersionedRegister",
    "Violation",
    "find_cycle",
    "graph_property",
    "highest_before",
    "ordered_pairs",
    "type_line",
    "verdict_of",
]

_NAMES_BY_MODULE = {
    "models.unordered_queue": ("UnorderedQueue",),
    "invariants.safety": ("Converges", "NoCrash", "NoDuplicates"),
    "invariants.agreement": ("Agreement",),
    "judged": ("Judged", "Need"),
    "models.queues": ("FifoQueue", "PriorityQueue", "Stack"),
    "models.counter": ("Counter",),
    "graph_cycles": ("find_cycle",),
    "graph_properties": ("GraphProperty", "Violation", "graph_property", "highest_before", "ordered_pairs"),
    "history": ("Complete", "Event", "History", "HistoryError", "Incident", "Invoke", "Observe", "Operation", "Outcome", "Value"),
    "isolation": ("Isolation",),
    "models.ledger": ("IssuanceLedger",),
    "linearizability.checker": ("Linearizable",),
    "models.locks": ("FencedMutex", "OwnedMutex", "ReentrantMutex"),
    "invariants.availability": ("Available",),
    "invariants.recovery": ("Durable", "Progress", "Terminal"),
    "models.registers": ("CasRegister", "MultiRegister", "Register"),
    "invariants.revocation": ("RevocationEnforced",),
    "invariants.selectors": ("Selector",),
    "models.sets": ("GrowSet", "Set"),
    "specification": ("Call", "Refusal", "Specification", "SpecificationError", "State", "UnknownFunctionError"),
    "models.kv": ("KeyValue", "Mutex"),
    "verdict": ("Evidence", "Monitor", "Property", "Status", "Verdict", "type_line", "verdict_of"),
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
_MODULE_BY_NAME = {name: module for module, names in _NAMES_BY_MODULE.items() for name in names}


if not TYPE_CHECKING:  # with this function, type checkers would accept any misspelt name

    def __getattr__(name: str) -> object:
        """Import a public name from its defining module."""
        if name not in _MODULE_BY_NAME:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        value = globals()[name] = getattr(import_module(f".{_MODULE_BY_NAME[name]}", __name__), name)
        return value


def __dir__() -> list[str]:
    """List the names that are not imported yet only at a prompt.  Libraries such as freezegun get every listed name of every module."""
    if not hasattr(sys, "ps1"):
        return sorted(globals())
    return sorted({*globals(), *__all__})
