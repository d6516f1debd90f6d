"""One partition breaks the faulty form of each failover example, and the corrected form survives the same failover."""

import runpy
from pathlib import Path

import pytest

from killpoint import Call, Inject, faults
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.slow

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"


def run_example(file, name, *actions):
    """Return the name of the failed property or None, and the outcomes of the operations."""
    scenario = runpy.run_path(str(EXAMPLES / file))[name]
    record = run(Schedule(name, seed=1, actions=actions), scenario)
    assert any(strike.struck for strike in record.strikes)
    return record.failure and record.failure.name, [str(operation.outcome) for operation in record.history.operations]


@pytest.mark.smoke("Invoices-NoDuplicates(issue)-ok")
@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(("name", "failure", "outcome"), [("Invoices", "NoDuplicates(issue)", "ok"), ("ReplicatedInvoices", None, "info")])
def test_a_number_from_a_primary_that_is_cut_off_repeats_unless_the_client_waits_for_the_replica(name, failure, outcome):
    pytest.importorskip("redis")
    cut = Inject(0.6, faults.Partition(target="r1", duration=4.0))
    actions = Call(0.5, "c1", "issue"), cut, Call(0.7, "c1", "issue"), Call(25.0, "c2", "issue")
    failed, outcomes = run_example("redis_sentinel.py", name, *actions)
    assert (failed, outcomes[:3]) == (failure, ["ok", outcome, "ok"])


@pytest.mark.usefixtures("needs_postgres")
@pytest.mark.parametrize(("name", "failure", "outcome"), [("Orders", "Durable(place)", "ok"), ("SynchronousOrders", None, "info")])
def test_an_order_on_a_primary_that_is_cut_off_is_lost_unless_its_commit_waits_for_the_standby(name, failure, outcome):
    pytest.importorskip("psycopg")
    cut = Inject(0.6, faults.Partition(target="db1", duration=2.5))
    before, during, after = (
        Call(at, client, "place", {"order": n}) for n, (at, client) in enumerate([(0.5, "c1"), (0.7, "c1"), (2.8, "c2")])
    )
    assert run_example("postgres_standby.py", name, before, cut, during, after) == (failure, ["ok", outcome, "ok", "ok"])


@pytest.mark.usefixtures("needs_redis")
@pytest.mark.parametrize(("name", "failure", "outcome"), [("Tags", "Durable(add)", "ok"), ("ReplicatedTags", None, "info")])
def test_a_redis_cluster_exists_at_time_zero_and_loses_a_tag_unless_the_client_waits_for_the_replica(name, failure, outcome):
    pytest.importorskip("redis")
    cut = Inject(0.1, faults.Partition(target="r1", duration=3.0))
    before, during, after = (Call(at, "c1", "add", {"tag": f"v{n}"}) for n, at in enumerate([0.0, 0.2, 6.0]))
    assert run_example("redis_cluster.py", name, before, cut, during, after) == (failure, ["ok", outcome, "ok", "ok"])
