"""Three unmodified Patroni hosts lose an acknowledged order in a failover, unless replication is synchronous."""

import os
import runpy
import shutil
import sysconfig
from pathlib import Path

import pytest

from killpoint import Call, Inject, Schedule, faults
from killpoint.report.text import failing_lines
from killpoint.sim import codec
from killpoint.sim.session import run

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.usefixtures("needs_postgres")]

EXAMPLE = Path(__file__).resolve().parents[3] / "examples/patroni_orders.py"
ACTIONS = (
    Call(0.5, "c1", "add", {"order": 1}),
    Inject(0.6, faults.Partition(target="primary", duration=26.0)),
    Call(0.7, "c1", "add", {"order": 2}),
    Call(40.0, "c2", "add", {"order": 3}),
)


@pytest.fixture(autouse=True)
def _needs_patroni():
    if shutil.which("patroni", path=sysconfig.get_path("scripts")):
        return
    reason = "patroni[raft] must be installed: see docs/reference/programs.md"
    if os.environ.get("KILLPOINT_REQUIRE_SERVERS") == "1":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


@pytest.mark.parametrize(("name", "failure", "outcome"), [("Orders", "Durable(add)", "ok"), ("SynchronousOrders", None, "info")])
def test_an_order_on_a_primary_that_is_cut_off_is_lost_unless_its_commit_waits_for_a_replica(name, failure, outcome):
    scenario = type(name, (runpy.run_path(str(EXAMPLE))[name],), {"calm": 1.0})  # the fault is long over by then
    record = run(Schedule(name, seed=1, actions=ACTIONS), scenario)
    operations = record.history.operations
    assert [str(operation.outcome) for operation in operations] == ["ok", outcome, "ok", "ok"], "\n".join(failing_lines(record))
    assert operations[-1].result == (1, 3)
    assert (record.failure and record.failure.name) == failure
    (old_primary,) = record.strikes[0].hosts
    later = [line.text for line in record.logs if line.host == old_primary and line.time > 1]
    assert any("a secondary, and following a leader" in text for text in later), "the old primary has not rejoined"


def test_a_former_primary_takes_a_free_lock_without_an_election_and_loses_synchronous_commits():
    scenario = runpy.run_path(str(EXAMPLE))["SynchronousOrders"]
    record = run(codec.read(EXAMPLE.parent / "schedules/patroni-stale-leader.json", scenario).schedule, scenario)
    assert (record.failure and record.failure.name) == "Durable(add)"
    assert any("promoted self to leader because I had the session lock" in line.text for line in record.logs)
