"""The chaos matrix: eight failures, each with its expected degraded mode and recovery condition."""

from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from ....explore.drills import Drill, Ended, conduct, ends, observes, planned
from ....properties.history import Outcome
from ....report.drills.result import DrillReport
from ....report.verdicts import columns
from ....sim.faults import BitRot, ClockSkew, CompromiseKey, Kill, MemoryLimit, Partition
from ....sim.record import Record
from ....sim.schedule import Call, Inject
from .failures import MalformedInput
from .running import runner
from .scenario import GARBAGE, LOAD, REFERENCE, DrilledCivicTrust
from .signs import Accepted, Anchoring, Revoked

__all__ = ["CATEGORIES", "ROWS", "ChaosMatrix", "MatrixResult", "RowResult"]

TEN_MINUTES = 600.0

DAMAGED_BIT = 8 * 300
"""The bit to flip.  It is near the start of the log, because damage at the end looks like a torn write."""

CATEGORIES = {
    "CT-001": "node crash",
    "CT-002": "network partition",
    "CT-003": "key compromise",
    "CT-004": "log unavailable",
    "CT-005": "clock skew",
    "CT-006": "disk corruption",
    "CT-007": "memory pressure",
    "CT-008": "malformed input",
}


def refused(record: Record) -> str | None:
    """Return a failure message unless every malformed request was sent and rejected with a reason."""
    calls = [one for one in record.history.operations if one.function == "malformed"]
    odd = [one.describe() for one in calls if one.outcome is not Outcome.FAIL]
    return "; ".join(odd) or (None if len(calls) == len(GARBAGE) else f"only {len(calls)} of {len(GARBAGE)} were sent")


def _plan_status_calls(*moments: float) -> tuple[Call, ...]:
    return tuple(Call(at, "", "statuses") for at in moments)


ROWS = (
    Drill(
        "CT-001",
        Kill(target="leader", duration=3.0),
        expected="leader failover",
        sign=observes("others", role="leader"),
        load=LOAD,
        about="The leader is killed.  Ends when there is a new one.",
    ),
    Drill(
        "CT-002",
        Partition(target="leader", shape="halves", duration=3.0),
        expected="the minority halts",
        sign=observes("struck", mode="minority"),
        recovery=observes("struck", mode="normal"),
        load=LOAD,
        about="A minority with the leader is cut off.  Ends when it rejoins.",
    ),
    Drill(
        "CT-003",
        CompromiseKey(issuer="registry", duration=1.0),
        expected="the key is revoked",
        sign=Revoked("registry"),
        recovery=Accepted("registry-2"),
        load=LOAD,
        about="A key is stolen and used, and noticed after 1 s.  Ends when its issuer signs with a new one.",
    ),
    Drill(
        "CT-004",
        Kill(target="log", duration=3.0),
        expected="anchoring stays pending",
        sign=Anchoring(waiting=True),
        recovery=Anchoring(waiting=False),
        then=_plan_status_calls(0.5, 1.0, 2.0, 2.8, 4.0, 5.0, 5.5, 5.9, 6.5, 6.9),
        load=LOAD,
        about="The transparency log is down.  Ends when it is back.",
        variant=REFERENCE,
    ),
    Drill(
        "CT-005",
        ClockSkew(target="leader", seconds=TEN_MINUTES, duration=5.0),
        expected="grace mode",
        sign=observes("struck", mode="grace"),
        recovery=observes("struck", mode="normal"),
        load=LOAD,
        about="The leader's clock is 10 minutes ahead.  Ends when clocks agree.",
    ),
    Drill(
        "CT-006",
        BitRot(target="n1", file="raft.wal", place=DAMAGED_BIT),
        expected="read-only",
        sign=observes("struck", mode="read-only"),
        recovery=observes("struck", mode="normal"),
        then=(Inject(0.1, Kill(target="n1", duration=0.1)),),
        load=LOAD,
        about="A write-ahead log is damaged, which shows when its node starts again.  Ends when it has been restored.",
    ),
    Drill(
        "CT-007",
        MemoryLimit(target="leader", bytes=1024, duration=2.0),
        expected="new requests are refused",
        sign=observes("struck", mode="overloaded"),
        recovery=observes("struck", mode="normal"),
        load=LOAD,
        about="The leader's memory is limited.  Ends when memory is free.",
    ),
    Drill(
        "CT-008",
        MalformedInput(),
        expected="a clean error",
        sign=ends("malformed", "fail", "refused: "),
        then=tuple(Call(0.1 * (number + 1), "", "malformed", {"number": number}) for number in range(len(GARBAGE))),
        load=LOAD,
        about="Garbage comes instead of documents and requests.",
        checks={"all of it is refused": refused},
        variant=REFERENCE,
    ),
)
"""One drill per row of the matrix."""


class RowResult(msgspec.Struct, frozen=True):
    """The expected and the observed behaviour of one row.  `error` is set if the row produced no report."""

    id: str
    category: str
    injected: str
    expected: str
    observed: str
    passed: bool
    recovered_after: float | None = None
    error: str = ""


class MatrixResult(msgspec.Struct, frozen=True):
    """The results of the rows that ran, by id, and their totals."""

    total: int
    passed: int
    failed: int
    results: dict[str, RowResult]

    def text(self) -> str:
        """Return the results as a table, followed by the number of rows that passed."""
        rows = [("row", "", "category", "expected", "observed")]
        rows += [
            (row.id, "ok" if row.passed else "FAILED", row.category, row.expected, row.error or row.observed)
            for row in self.results.values()
        ]
        return "\n".join([*columns(rows), f"{self.passed} of {self.total} passed"])

    def json(self) -> str:
        """Return the results as JSON."""
        return msgspec.json.format(msgspec.json.encode(self), indent=1).decode()


class ChaosMatrix:
    """Runs the rows of the chaos matrix.  A row that fails or crashes does not stop the others.

    Args:
        nodes: The number of nodes in the cluster.
        documents: The number of requests in each row's workload.
        seed: The seed of the runs.
        real: A folder for the files of real runs, or None to simulate.
        drills: The rows to run, which may include your own.
    """

    def __init__(
        self, *, nodes: int = 3, documents: int = 20, seed: int = 0, real: Path | None = None, drills: tuple[Drill, ...] = ROWS
    ) -> None:
        self.reports: dict[str, DrillReport] = {}
        """The full report of each row that produced one, by id."""
        self._nodes = nodes
        self._documents = documents
        self._seed = seed
        self._real = real
        self._drills = drills

    def run(self, stop: Callable[[], bool] = lambda: False) -> MatrixResult:
        """Run the rows and return their results.  End early if `stop` returns True."""
        results = {}
        steps = conduct(
            self._drills,
            DrilledCivicTrust,
            lambda drill: planned(
                drill, DrilledCivicTrust, requests=self._documents, hosts=self._nodes, seed=self._seed, reference=REFERENCE
            ),
            runner(self._real),
            command=lambda drill: f"killpoint drill {REFERENCE} {drill.name} --seed {self._seed}",
            real=self._real is not None,
            stop=stop,
        )
        begun = datetime.now(UTC)
        for ended in steps:
            results[ended.drill.name] = self._build_result_row(ended)
            if ended.report is not None:
                self.reports[ended.drill.name] = ended.report.dated(begun)
            begun = datetime.now(UTC)
        passed = sum(row.passed for row in results.values())
        return MatrixResult(len(results), passed, len(results) - passed, results)

    def _build_result_row(self, ended: Ended) -> RowResult:
        drill, report = ended.drill, ended.report
        row = RowResult(drill.name, CATEGORIES.get(drill.name, ""), drill.fault.describe(), drill.expected, "", passed=False)
        if report is None:
            return msgspec.structs.replace(row, error=ended.reason)
        reached = next((check for check in report.checks if check.name == drill.expected), None)
        observed = report.reason or (reached.said if reached is not None else "")
        return msgspec.structs.replace(row, observed=observed, passed=report.verdict == "passed", recovered_after=report.to_recover)
