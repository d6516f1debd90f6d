"""The node-crash drill: the leader is killed while documents are being issued."""

from typing import Self

import msgspec

from ....explore.drills import Drill, node_crash
from .looks import documents_of, leaders, unfinished
from .phases import DrillResult, PhasedDrill
from .scenario import LOAD

__all__ = ["NODE_CRASH", "NodeCrashDrill", "NodeCrashResult"]

NODE_CRASH = msgspec.structs.replace(
    node_crash("leader"), load=LOAD, checks={"every document is committed or aborted on every node": unfinished}
)


class NodeCrashResult(DrillResult, frozen=True, kw_only=True):
    """The result of `NodeCrashDrill`.  Times are seconds since the start of the run, or None if the event did not happen.

    `committed`, `aborted` and `pending` count documents across all nodes.  `duplicates` counts documents that were logged more than once.
    """

    crash_time: float | None
    failover_time: float | None
    recovery_time: float | None
    old_leader: str
    new_leader: str
    duplicates: int
    committed: int
    aborted: int
    pending: int


class NodeCrashDrill(PhasedDrill):
    """A drill that kills the leader under load and checks that no document is lost, duplicated or left half issued.

    Only `wait_and_verify` runs anything.  The other methods add phases to the plan::

        result = NodeCrashDrill(nodes=5).start_issuance(50).kill_leader().wait_and_verify(10)
        assert result.passed, result.reason
    """

    _drill: Drill | None = None

    def kill_leader(self) -> Self:
        """Plan phase 2: kill the leader with SIGKILL while documents are being issued."""
        self._drill = NODE_CRASH
        return self._record_phase_call("kill_leader()")

    def wait_and_verify(self, timeout: float = 10.0) -> NodeCrashResult:
        """Run the plan and return the result.  The cluster must fail over and recover within `timeout` seconds.

        Raises:
            DrillError: A required phase was not planned.
        """
        drill = self._drill and msgspec.structs.replace(self._drill, within=timeout)
        record, report, schedule = self._run_plan(drill, "kill_leader()", timeout)
        crash = report.at("injected")
        later = [] if crash is None else [(time, host) for time, host in leaders(record) if time > crash and host not in report.struck]
        found = documents_of(record)
        return NodeCrashResult(
            passed=report.verdict == "passed",
            reason=report.reason,
            report=report,
            schedule=schedule,
            crash_time=crash,
            failover_time=later[0][0] if later else None,
            recovery_time=report.at("recovered"),
            old_leader=" ".join(report.struck),
            new_leader=later[0][1] if later else "",
            duplicates=report.counts.duplicated or 0,
            committed=found.committed if found is not None else 0,
            aborted=found.aborted if found is not None else 0,
            pending=found.pending if found is not None else 0,
        )
