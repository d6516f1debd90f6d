"""The base class of the drills that are planned one phase at a time.

The phase methods only record a plan.  `wait_and_verify` turns the plan into a schedule, runs it and checks the run.  A drill is therefore
the same in simulation and in a real run, and the schedule in its result can be replayed.
"""

import shlex
from datetime import UTC, datetime
from pathlib import Path
from typing import Self

import msgspec

from ....explore.drills import Drill, DrillError, judged, planned
from ....report.drills.result import DrillReport
from ....sim.record import Record
from ....sim.schedule import Schedule
from .running import runner
from .scenario import REFERENCE, DrilledCivicTrust

__all__ = ["DrillResult", "PhasedDrill"]


class DrillResult(msgspec.Struct, frozen=True, kw_only=True):
    """The fields of every drill result: whether it passed, the reason for a failure, the full report and the schedule."""

    passed: bool
    reason: str
    report: DrillReport
    schedule: Schedule


class PhasedDrill:
    """Base class of the phased drills.

    Args:
        nodes: The number of nodes in the cluster.
        seed: The seed of the run.
        mutant: The name of a bug to plant, if any.
        real: A folder for the files of real runs, or None to simulate.  It must not already hold a run of this drill.
    """

    def __init__(self, nodes: int = 3, *, seed: int = 0, mutant: str | None = None, real: Path | None = None) -> None:
        self.nodes = nodes
        self.seed = seed
        self.mutant = mutant
        self.real = real
        self._documents = 0
        self._phases: list[str] = []

    def start_issuance(self, num_documents: int) -> Self:
        """Plan phase 1: clients issue `num_documents` documents, half of them in parallel."""
        self._documents = num_documents
        return self._record_phase_call(f"start_issuance({num_documents!r})")

    def _record_phase_call(self, phase: str) -> Self:
        """Record the source text of a phase call, for the command that repeats the drill."""
        self._phases.append(phase)
        return self

    def _format_repeat_command(self, timeout: float) -> str:
        """Return a shell command that repeats this drill."""
        name = type(self).__name__
        given = f"{self.nodes!r}, seed={self.seed!r}{f', mutant={self.mutant!r}' if self.mutant is not None else ''}"
        given += f", real=pathlib.Path({str(self.real) + '-again'!r})" if self.real is not None else ""
        called = ".".join([f"{name}({given})", *self._phases, f"wait_and_verify({timeout!r})"])
        imports = f"import {'pathlib, ' if self.real is not None else ''}killpoint.model.civictrust.drills as drills"
        return shlex.join(["python", "-c", f"{imports}; print(drills.{called}.passed)"])

    def _run_plan(self, drill: Drill | None, missing: str, timeout: float) -> tuple[Record, DrillReport, Schedule]:
        """Run the plan.  Return its record, report and schedule.

        Raises:
            DrillError: A required phase was not planned.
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
        report = judged(drill, record, DrilledCivicTrust, command=self._format_repeat_command(timeout), real=self.real is not None).dated(
            begun
        )
        return record, report, schedule
