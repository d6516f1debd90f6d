"""Choosing the persistence model, and whether a failure also occurs under ext4."""

import json
import os
from pathlib import Path

import pytest
import trio

from killpoint import Cluster, Scenario, faults, machine, operation
from killpoint.cli import main
from killpoint.explore.explain import ext4_check
from killpoint.explore.explain.ext4_check import Ext4Check, check_on_ext4, ext4_lines
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import Boundary, Call, Inject, Schedule
from killpoint.sim.session import run
from killpoint.testing.errors import PropertyFailedError


async def replacer(host):
    """Replaces a file without any sync.  That is safe on ext4 once the file exists."""
    state, size = Path("state"), host.settings["size"]
    if host.incarnation == 1 and host.settings["exists"]:
        Path("first").write_bytes(b"0" * size)
        os.sync()
        Path("first").replace(state)
        os.sync()
    assert not state.exists() or len(state.read_bytes().strip(b"\0")) == size, "the state is damaged"
    while True:
        message = await host.receive()
        Path("draft").write_bytes(b"1" * size)
        Path("draft").replace(state)
        message.reply(None)


class Replacer(Scenario):
    """One file is replaced again and again."""

    hosts = {"n1": replacer}  # noqa: RUF012
    tolerates, clients, calm = 1, 1, 0.1
    settings = {"exists": (True,), "size": (10,)}  # noqa: RUF012
    faults = faults.power_losses()

    @operation()
    async def save(self, client):
        await client.request("n1", None, timeout=0.1)


class OnExt4(Replacer):
    """The same on ext4."""

    persistence = "ext4"


def failing(scenario=Replacer, target="n1", **settings):
    actions = Call(0.1, "c1", "save"), Inject(0.5, faults.PowerLoss(target=target, keep="zeros", duration=0.1))
    record = run(Schedule("x", 0, actions, settings=settings), scenario)
    assert record.failure is not None
    return record


def test_the_answer_is_no_only_after_every_state_was_tried():
    check = check_on_ext4(failing(), Replacer)
    assert check == Ext4Check("no", 4)
    assert "Does not occur under ext4 at this point: all 4 disk states" in ext4_lines(check)[0]


def test_the_answer_is_yes_if_any_state_fails():
    check = check_on_ext4(failing(exists=False), Replacer)
    assert check.runs > 1, "the first state passes"
    assert ext4_lines(check) == ["Also occurs under ext4."]


def test_the_answer_is_unknown_if_states_were_left_out(monkeypatch):
    record = failing(size=50_000)
    assert check_on_ext4(record, Replacer, stop=lambda: True).occurs == "unknown"
    monkeypatch.setattr(ext4_check, "RUNS", 14)
    check = check_on_ext4(record, Replacer)
    assert (check.occurs, check.runs < 14) == ("unknown", True), "the sample was tried to its end"
    assert ext4_lines(check)[0].startswith("Unknown whether it occurs under ext4: it allows more than 14 disk states")


@pytest.mark.medium
def test_the_states_of_hosts_that_lose_power_together_are_combined():
    class Two(Replacer):
        hosts = {"n1": replacer, "n2": replacer}  # noqa: RUF012
        tolerates = 2

        @operation()
        async def save(self, client):
            for server in client.servers:
                await client.request(server, None, timeout=0.1)

    assert check_on_ext4(failing(Two, "all"), Two) == Ext4Check("no", 16)


def test_a_power_loss_that_waits_for_unsynced_data_is_injected_at_the_same_point():
    async def creator(host):
        assert host.incarnation == 1 or Path("f").exists()
        await host.disk.write("f", b"x")
        await host.disk.fsync("f")  # on ext4 nothing is unsynced from here on
        await host.killpoint("stored")
        await trio.sleep_forever()

    class Creator(Replacer):
        hosts = {"n1": creator}  # noqa: RUF012

    loss = Inject(0.0, faults.PowerLoss(target="n1", duration=0.1), Boundary("n1", "disk:unsynced", 2))
    assert check_on_ext4(run(Schedule("x", 0, (loss,)), Creator), Creator) == Ext4Check("no", 1)


def test_there_is_no_check_unless_a_power_loss_has_lost_data_that_matters():
    class Forgetful(Replacer):
        hosts = {"n1": lambda host: replacer(host) if host.incarnation == 1 else 1 / 0}  # noqa: RUF012

    for fault in (faults.Kill, faults.DiskLoss, faults.PowerLoss):
        record = run(Schedule("x", 0, (Inject(0.1, fault(target="n1", duration=0.1)),)), Forgetful)
        assert (record.failure is not None, check_on_ext4(record, Forgetful)) == (True, None)


@pytest.mark.medium
def test_a_cluster_takes_the_model_from_its_argument_or_its_scenario():
    def survives(scenario, **options):
        with Cluster(scenario, check=False, **options) as cluster:
            cluster.call("save")
            cluster.power_loss("n1", keep="zeros")
            cluster.restart("n1")
            return cluster.finish().failure is None

    found = [survives(Replacer), survives(Replacer, persistence="ext4"), survives(OnExt4), survives(OnExt4, persistence="posix")]
    assert found == [False, True, True, False]
    with pytest.raises(ScenarioError, match="persistence 'legacy' is neither posix nor ext4"):
        Cluster(Replacer, persistence="legacy")
    with pytest.raises(ScenarioError, match="`persistence` is the model of the disks, 'posix' or 'ext4', and not 'xfs'"):
        Cluster(type("OnXfs", (Replacer,), {"persistence": "xfs"}))


@pytest.mark.slow
def test_explore_reports_the_check_and_searches_under_the_chosen_model(tmp_path, capsys):
    command = ["explore", f"{__file__}:Replacer", "--out", str(tmp_path), "--json"]
    assert main([*command, "--examples", "30"]) == 1
    assert json.loads(capsys.readouterr().out)["failure"]["ext4"]["occurs"] == "no"
    assert main([*command, "--examples", "30", "--persistence", "ext4"]) == 0
    results = [*command, "--examples", "10", "--results", str(tmp_path / "results.db")]
    assert main([*results, "--persistence", "ext4"]) == 0
    assert main(results) == 3
    assert "has results with the persistence ext4" in capsys.readouterr().err


@pytest.mark.slow
def test_a_test_reports_the_check_and_drops_saved_failures_of_a_weaker_model(tmp_path, monkeypatch):
    with use(ExploreOptions(examples=30, folder=tmp_path)):
        with pytest.raises(PropertyFailedError, match="Does not occur under ext4 at this point"):
            machine(Replacer).TestCase().runTest()
        monkeypatch.setattr(Replacer, "persistence", "ext4")
        machine(Replacer).TestCase().runTest()
