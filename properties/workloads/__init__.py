"""Jepsen's shelf of checkers: what workloads promise that are no sequential object and no transactions.

Each is a property, to be used in a scenario or with `killpoint check FILE --model NAME`.  Sources: Jepsen's `checker.clj` and `tests/`,
whose verdicts these follow, but for operations with unknown outcomes, which are allowed all that they may have done.
"""

from __future__ import annotations

from .bank import Bank
from .causal_reverse import CausalReverse
from .compose import Compose, composed
from .counter_bounds import CounterBounds
from .counter_final import CounterFinal
from .kafka import KafkaLog
from .keys import ByKey
from .leases import Lease
from .long_fork import LongFork
from .monotonic import Monotonic
from .queues import TotalQueue
from .sequential import SequentialInserts
from .sets import SetFinal, SetFull
from .stats import Stats, UnhandledErrors
from .unique_ids import UniqueIds
from .workload import Workload

__all__ = [
    "Bank",
    "ByKey",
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
    "Workload",
    "composed",
]
