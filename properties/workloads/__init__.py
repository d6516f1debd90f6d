"""Checkers for Jepsen's standard workloads, such as bank, set, queue and kafka.

Each checker is a property.  Use it in a scenario or with `killpoint check FILE --model NAME`.  Most make one or two passes over the
history, and the tests compare them with brute-force oracles.

The verdicts follow Jepsen's `checker.clj` and `tests/`, except that an operation of unknown outcome is allowed every effect that it could
have had.
"""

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
