"""What the drills of CivicTrust have in common as classes: phases that a program plans one by one, and then runs.

The methods that begin, break and heal something only note it.  `wait_and_verify` makes a schedule of all that was noted, has it run, and
judges the run.  So a drill is the same simulated and on real processes, and the schedule in its result repeats it.
"""

from __future__ import annotations

import shlex
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

import msgspec

from ....explore.drills import Drill, DrillError, judged, planned
from ....report.drill import DrillReport
from ....sim.record import Record
from ....sim.schedule import Schedule
from .running import runner
from .scenario import REFERENCE, DrilledCivicTrust

__all__ = ["DrillResult", "PhasedDrill"]


class DrillResult(msgspec.Struct, frozen=True, kw_only=True):
    """What every drill says: whether it passed, if not why, and the full report with the schedule that was run."""

    passed: bool
    reason: str
    report: DrillReport
    schedule: Schedule


class PhasedDrill:
    """Base of the drills.

    `nodes` is the size of the cluster, `seed` chooses among runs, `mutant` plants a bug.  With `real` the nodes are processes of this
    machine, with their files below that folder, which must not have a run of this drill yet.
    """

    def __init__(self, nodes: int = 3, *, seed: int = 0, mutant: str | None = None, real: Path | None = None) -> None:
        self.nodes = nodes
        self.seed = seed
        self.mutant = mutant
        self.real = real
        self._documents = 0
        self._phases: list[str] = []

    def start_issuance(self, num_documents: int) -> Self:
        """Phase 1: clients issue so many documents, half of them in parallel."""
        self._documents = num_documents
        return self._planned(f"start_issuance({num_documents!r})")

    def _planned(self, phase: str) -> Self:
        """Note how a phase was written, for the command that repeats the drill."""
        self._phases.append(phase)
        return self

    def _command(self, timeout: float) -> str:
        """What to paste into a shell to have the same drill again."""
        name = type(self).__name__
        given = f"{self.nodes!r}, seed={self.seed!r}{f', mutant={self.mutant!r}' if self.mutant is not None else ''}"
        given += f", real=pathlib.Path({str(self.real) + '-again'!r})" if self.real is not None else ""
        called = ".".join([f"{name}({given})", *self._phases, f"wait_and_verify({timeout!r})"])
        imports = f"import {'pathlib, ' if self.real is not None else ''}killpoint.model.civictrust.drills as drills"
        return shlex.join(["python", "-c", f"{imports}; print(drills.{called}.passed)"])

    def _conducted(self, drill: Drill | None, missing: str, timeout: float) -> tuple[Record, DrillReport, Schedule]:
        """Run what was planned.

        Raises:
            DrillError: a phase is missing.
        """
        if not self._documents:
            raise DrillError(f"{type(self).__name__}: call start_issuance(n) first, with at least 1 document")
        if drill is None:
            raise DrillError(f"{type(self).__name__}: call {missing} before wait_and_verify()")
        schedule = planned(
            drill,
            DrilledCivicTrust,
            requests=self._documents,
            hosts=self.nodes,
            seed=self.seed,
            mutant=self.mutant,
            reference=REFERENCE,
        )
        begun = datetime.now(UTC)
        record = runner(self.real)(drill, schedule)
        report = judged(drill, record, DrilledCivicTrust, command=self._command(timeout), real=self.real is not None).dated(begun)
        return record, report, schedule
