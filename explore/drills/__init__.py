"""Drills: planned failures of any scenario, with a verdict and a report.

A drill is steady load, one injected failure, the degraded mode that is expected, and the recovery.  `drill.py` says what one is,
`expectations.py` how a mode is seen, `plan.py` makes its schedule, `evaluate.py` its report out of the record of the run, and `runner.py`
goes
through several.  Who runs the schedule, simulated or on real processes, is passed in.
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
