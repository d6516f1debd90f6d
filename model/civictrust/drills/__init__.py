"""CivicTrust's drills, as Python classes and as a list for `killpoint drill`.

`NodeCrashDrill`, `PartitionDrill` and `KeyCompromiseRunbook` are planned phase by phase.  `RestoreValidator` rebuilds a cluster from a
checkpoint.  `ChaosMatrix` runs eight kinds of failure.  Pass `real=DIR` to any of them for a real run.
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
"""The drills that `killpoint drill` runs.  The first two replace the default drills for scenarios with roles."""
