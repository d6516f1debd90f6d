"""Drills: planned failures of a scenario, each with a verdict and a report.

A drill applies steady load, injects one fault, and expects a degraded mode followed by recovery.  `drill.py` defines drills, and
`expectations.py` detects the degraded mode.  `plan.py` builds the schedule, `evaluate.py` builds the report, and `runner.py` runs several
drills.  The caller supplies the function that runs a schedule, in the simulator or as a real run.
"""

from .drill import Drill, DrillError, drills_of, node_crash, partition
from .evaluate import judged
from .expectations import Scene, Sighting, Sign, ends, observes
from .plan import planned
from .runner import Ended, Runner, conduct, simulated

__all__ = [
    "Drill",
    "DrillError",
    "Ended",
    "Runner",
    "Scene",
    "Sighting",
    "Sign",
    "conduct",
    "drills_of",
    "ends",
    "judged",
    "node_crash",
    "observes",
    "partition",
    "planned",
    "simulated",
]
