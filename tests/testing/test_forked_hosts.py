"""Twins and rollbacks work in the machines, shrink, replay from a file, and appear in reports.  Real processes refuse them."""

import pytest
from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

import killpoint
from killpoint import Cluster, ClusterMachine, Scenario, ScenarioError, Schedule, app, faults, machine, operation, unique
from killpoint.explore.shrink.simplify import simpler_faults
from killpoint.properties import Agreement
from killpoint.real.run import run_for_real
from killpoint.testing.errors import PropertyFailedError

pytestmark = pytest.mark.medium


async def number_tickets(host):
    while True:
        message = await host.receive()
        number = len(await host.disk.list("tickets"))
        await host.disk.write(f"tickets/{number}", b"")
        await host.disk.fsync_directory("tickets")
        host.observe(ticket=(number, message.body))
        message.reply(number)


class Tickets(Scenario):
    hosts = dict.fromkeys(["desk"], number_tickets)
    tolerates = 1
    faults = faults.twins()
    properties = (Agreement("ticket"),)

    @operation(person=unique)
    async def take(self, client, person):
        return await client.request("desk", person, timeout=0.5)


class RestoredTickets(Tickets):
    faults = faults.disk_rollbacks()


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "note"), [(Tickets, "needs a duplicate of desk"), (RestoredTickets, "an old disk on desk")])
@pytest.mark.parametrize("has_rules", [False, True])
def test_a_machine_finds_the_fork(kind, note, has_rules):
    built = type("Machine", (ClusterMachine,), {"scenario": kind}) if has_rules else machine(kind)
    with pytest.raises(AssertionError, match=note):
        run_state_machine_as_test(built, settings=settings(max_examples=40, derandomize=True, database=None, deadline=None))


def test_a_saved_failure_replays_and_shows_the_twin_as_its_own_host():
    cluster = Cluster(Tickets)
    cluster.inject(faults.Twin("desk", peers=("c2",)))
    cluster.call("take", client="c1")
    with pytest.raises(PropertyFailedError, match="needs a duplicate of desk: the run passes without it"):
        cluster.call("take", client="c2")
    cluster.close()
    run = killpoint.load(cluster.save("twin.json"), Tickets)
    assert run.record.failure.evidence.hosts == ("desk", "desk-twin")
    assert run.record.hosts[:2] == ("desk", "desk-twin")
    assert "desk-twin" in {getattr(event, "host", None) for _, event in run.graph.nodes(data="event")}
    assert "desk-twin" in str(run.ask("traffic", "desk-twin"))


def test_a_twin_shrinks_to_fewer_peers_and_whole_links():
    simpler = list(simpler_faults(faults.Twin("a", ("b", "c1"), apart=True)))
    assert simpler == [faults.Twin("a", ("b", "c1")), faults.Twin("a", ("b",), apart=True), faults.Twin("a", ("c1",), apart=True)]


@pytest.mark.parametrize("scenario", [Tickets, RestoredTickets])
def test_a_real_run_refuses_the_mix(scenario, tmp_path):
    with pytest.raises(ScenarioError, match=r"the fault (twin|disk-rollback) works only in the simulator"):
        run_for_real(Schedule("test", 1, ()), scenario, tmp_path / "real", reference="test")


@pytest.mark.slow
@pytest.mark.parametrize("fault", [faults.Twin("desk"), faults.DiskRollback("desk")])
def test_a_process_host_refuses_the_fault(fault, tmp_path):
    (tmp_path / "idle.py").write_text("import time\ntime.sleep(1000)\n")
    cluster = Cluster(type("Processes", (Tickets,), {"hosts": {"desk": app(tmp_path / "idle.py", process=True)}}))
    with pytest.raises(faults.FaultError, match="cannot hit desk: it runs in real processes"):
        cluster.inject(fault)
    cluster.close()
