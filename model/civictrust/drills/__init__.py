"""The drills of CivicTrust, as classes that a program calls, and as a list for `killpoint drill`.

`NodeCrashDrill`, `PartitionDrill` and `KeyCompromiseRunbook` are planned phase by phase; `RestoreValidator` makes a cluster anew from a
checkpoint; `ChaosMatrix` goes through eight failures.  All take `real=DIR` to use operating-system processes.
"""

from .key_compromise import KEY_COMPROMISE, KeyCompromiseResult, KeyCompromiseRunbook
from .matrix import ROWS, ChaosMatrix, MatrixResult, RowResult
from .node_crash import NODE_CRASH, NodeCrashDrill, NodeCrashResult
from .partial_issuance import PARTIAL_ISSUANCE
from .partition import PARTITION, PartitionDrill, PartitionResult
from .phases import DrillResult
from .restore import RestoreResult, RestoreValidator

__all__ = [
    "DRILLS",
    "ROWS",
    "ChaosMatrix",
    "DrillResult",
    "KeyCompromiseResult",
    "KeyCompromiseRunbook",
    "MatrixResult",
    "NodeCrashDrill",
    "NodeCrashResult",
    "PartitionDrill",
    "PartitionResult",
    "RestoreResult",
    "RestoreValidator",
    "RowResult",
]

DRILLS = (NODE_CRASH, PARTITION, KEY_COMPROMISE, PARTIAL_ISSUANCE, *ROWS)
"""All that `killpoint drill` runs; the first two replace those that every scenario with roles has."""
