"""Data from before a restore has no authority over the restored cluster."""

import shutil
import socket
from argparse import Namespace
from types import SimpleNamespace

import pytest
from clusters import RealCluster, cluster, until
from test_runbook import Operator, issue

from killpoint.model.civictrust.checkpoint import Checkpoint
from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.epochs import plan_restore, read_epoch, read_required_epoch
from killpoint.model.civictrust.command.errors import BadInputError
from killpoint.model.civictrust.command.installation import EPOCH, RESTORE, Epoch, write
from killpoint.model.civictrust.command.log_backup import fetch_leaves
from killpoint.model.civictrust.command.roster import list_chosen_members, read_choices
from killpoint.model.civictrust.command.survivors import RunningNode, refuse_old_majority
from killpoint.model.civictrust.ledger import RESERVED
from killpoint.real.service.disk import MARKS

MEMBERS = ("n1", "n2", "n3")


def restore(home, nodes, *, taken=100.0, now=200.0, **found):
    home.mkdir(exist_ok=True)
    plan = plan_restore(home, Checkpoint(1, taken, "", {}, b""), nodes, MEMBERS, now, **found)
    write(home / RESTORE, plan)
    return plan.epoch


def test_machines_that_restore_separately_agree_on_the_epoch(tmp_path):
    apart = {restore(tmp_path / name, [name], now=200.0 + number) for number, name in enumerate(MEMBERS)}
    in_turn = {restore(tmp_path, [name], now=300.0 + number) for number, name in enumerate(MEMBERS)}
    assert len(apart | in_turn) == 1
    assert (read_required_epoch(tmp_path / "n1"), {read_required_epoch(tmp_path)}) == (0, in_turn)


def test_a_node_that_was_left_out_is_restored_into_the_same_epoch_only_from_the_same_checkpoint(tmp_path):
    assert restore(tmp_path / "a", ["n1", "n2"]) == restore(tmp_path / "a", ["n3"], now=300.0)
    assert restore(tmp_path / "b", ["n1", "n2"]) != restore(tmp_path / "b", ["n3"], taken=50.0)


@pytest.mark.parametrize("nodes", [["n1"], MEMBERS])
def test_a_second_restore_of_a_checkpoint_has_a_later_epoch_although_the_clock_went_back(tmp_path, nodes):
    assert 0 < restore(tmp_path, nodes) < restore(tmp_path, nodes, now=150.0)


def test_a_restored_majority_needs_no_record_of_the_last_restore(tmp_path):
    assert restore(tmp_path / "lost", MEMBERS) < restore(tmp_path / "new", ["n1", "n2"], now=201.0)


def test_machines_that_pass_on_the_record_begin_one_new_epoch_from_the_same_checkpoint(tmp_path):
    first = restore(tmp_path, ["n1"])
    (second,) = {restore(tmp_path, [name]) for name in MEMBERS}
    assert first < second


@pytest.mark.parametrize("nodes", [["n1"], MEMBERS])
@pytest.mark.parametrize("log_epoch", [100_001, 900_000])
def test_a_restore_begins_above_the_epoch_of_the_log(tmp_path, nodes, log_epoch):
    assert restore(tmp_path, nodes, log_epoch=log_epoch) > log_epoch


def test_a_late_machine_joins_the_running_epoch_of_its_checkpoint(tmp_path):
    epoch = restore(tmp_path / "first", ["n1"])
    assert restore(tmp_path / "late", ["n3"], log_epoch=epoch, running=[epoch]) == epoch


def test_only_nodes_that_can_issue_in_another_epoch_prevent_a_restore():
    alone = RunningNode(0, MEMBERS, has_leader=False)
    refuse_old_majority({"n1": alone, "n4": alone, "n2": alone._replace(epoch=3)}, 7)
    refuse_old_majority(dict.fromkeys(MEMBERS, RunningNode(7, MEMBERS, has_leader=True)), 7)
    for nodes in ({"n1": alone, "n2": alone}, {"n1": alone._replace(has_leader=True)}):
        with pytest.raises(BadInputError, match="still serves"):
            refuse_old_majority(nodes, 7)


def test_only_a_removal_outlasts_a_restore():
    logged = ["0 1 out n2", "0 2 out n3", "0 3 in n3", "0 4 out n4", "7 5 in n4"]
    ledger = SimpleNamespace(aborted=[f"{RESERVED}member {choice}" for choice in logged])
    assert read_choices(ledger, 7) == {"n2": False, "n4": True}


def test_a_restore_keeps_a_member_that_had_left_for_a_repair():
    logged = ["0 1 in n4", "7 2 in n1", "7 3 in n2", "7 4 out n2"]
    assert list_chosen_members(SimpleNamespace(aborted=[f"{RESERVED}member {choice}" for choice in logged])) == ["n1"]
    assert list_chosen_members(SimpleNamespace(aborted=["request"])) == []


def test_earlier_data_has_epoch_0_and_a_damaged_epoch_is_refused(tmp_path):
    assert read_epoch(tmp_path, "n1") == Epoch(0)
    write(tmp_path / EPOCH, Epoch(7))
    (tmp_path / EPOCH).write_text((tmp_path / EPOCH).read_text().replace(": 7", ": 6"))
    with pytest.raises(BadInputError, match=r"checksum is wrong.*rename n1/data"):
        read_epoch(tmp_path, "n1")


@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.smoke
def test_old_node(tmp_path):
    with cluster(tmp_path / "cluster") as made:
        issue(made, "first")
        assert made.run("checkpoint", tmp_path / "backup").code == 0
        issue(made, "lost")
        assert made.run("verify", "first", "lost", "--save", tmp_path).code == 0
        assert made.run("state-hash").code == 0
        for name in MEMBERS:
            made.kill(name)
        (made.folder / "n3").rename(tmp_path / "away")
        for name in ("n1", "n2"):
            shutil.rmtree(made.folder / name / "data")
        assert "not restored here: n3" in made.run("restore", tmp_path / "backup").output
        made.start()
        issue(made, "after")
        until(lambda: [problem.partition(":")[0] for problem in made.status()["problems"]] == ["n3 is down"], "only n3 is reported")
        assert made.run("verify", "after").code == 0
        (tmp_path / "away").rename(made.folder / "n3")
        made.start("n3")
        until(lambda: "n3 is in mode outdated" in made.run("status").output, "n3 stops serving")
        Operator(made, tmp_path, NODE="n3").follow("OLD NODE")
        assert [row["request"] for row in made.run("documents", "--json").json["documents"]] == ["first", "after"]
        for name in ("first", "lost"):
            assert made.run("verify", "--bundle", tmp_path / f"{name}.bundle").code == 0


@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.smoke
def test_commands_do_not_use_an_old_leader_that_no_restored_node_reaches(tmp_path):
    with cluster(tmp_path / "cluster", "--nodes", 1) as made:
        assert made.run("checkpoint", tmp_path / "backup").code == 0
        made.kill("n1")
        data = made.folder / "n1" / "data"
        data.rename(tmp_path / "old")
        assert made.run("restore", tmp_path / "backup").code == 0
        shutil.rmtree(data)
        (tmp_path / "old").rename(data)
        made.start()
        made.leader()
        refused = made.run("issue", "--issuer", "registry", "--subject", "x", "--timeout", 0.5)
        assert (refused.code, "not part of the restored cluster" in refused.complaint) == (2, True), refused
        assert "n1 has data from before a restore" in made.run("status").output


@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.smoke
def test_one_restored_node_stops_an_old_majority(tmp_path):
    with cluster(tmp_path / "cluster") as made:
        made.until_well()  # A checkpoint needs only a majority, and a node that is still empty would adopt the new epoch.
        assert made.run("checkpoint", tmp_path / "backup").code == 0
        for name in MEMBERS:
            made.kill(name)
            (made.folder / name / "data").rename(tmp_path / name)
        assert made.run("restore", tmp_path / "backup").code == 0
        (made.folder / RESTORE).unlink()  # Another operator's folder lacks it.
        made.start()
        until(lambda: read_epoch(made.folder / "n3" / "data", "n3").established, "n3 hears the restored leader")
        for name in MEMBERS:
            made.kill(name)
        for name in ("n1", "n2"):
            shutil.rmtree(made.folder / name / "data")
            (made.folder / name / MARKS).unlink(missing_ok=True)
            (tmp_path / name).rename(made.folder / name / "data")
        made.start()
        until(lambda: made.run("status").output.count("is in mode outdated") == 2, "n1 and n2 stop serving")
        assert made.run("issue", "--issuer", "registry", "--subject", "x", "--timeout", 0.5).code == 2


@pytest.mark.slow
@pytest.mark.real_time
def test_one_node_of_a_higher_epoch_does_not_stop_a_restored_majority(tmp_path):
    with cluster(tmp_path / "cluster") as made:
        assert made.run("checkpoint", tmp_path / "backup").code == 0
        for name in MEMBERS:
            made.kill(name)
            shutil.rmtree(made.folder / name / "data")
        assert made.run("restore", tmp_path / "backup").code == 0
        data = made.folder / "n3" / "data"
        write(data / EPOCH, Epoch(read_epoch(data, "n3").number + 1, established=True))
        made.start()
        until(lambda: "n3 was restored without the leader" in made.run("status").output, "n1 or n2 leads")
        issue(made, "after")


@pytest.mark.slow
@pytest.mark.smoke
def test_a_trial_restore_needs_its_own_log_or_a_request_to_stop_the_old_nodes(tmp_path):
    with cluster(tmp_path / "old", "--nodes", 1) as old:
        issue(old, "first")
        assert old.run("checkpoint", tmp_path / "backup").code == 0
        trial = RealCluster(shutil.copytree(old.folder, tmp_path / "trial", ignore=shutil.ignore_patterns("data", "lock")))
        with socket.create_server(("127.0.0.1", 0)) as node, socket.create_server(("127.0.0.1", 0)) as log:
            node_address, log_address = f"n1=127.0.0.1:{node.getsockname()[1]}", f"log=127.0.0.1:{log.getsockname()[1]}"
        assert trial.run("address", node_address).code == 0
        refused = trial.run("restore", tmp_path / "backup")
        assert (refused.code, "the same log (n1 answered)" in refused.complaint) == (3, True), refused
        assert not (trial.folder / "n1" / "data").exists()
        assert "no such file" in trial.run("restore", tmp_path / "backup", "--revocations", tmp_path / "typo").complaint

        successor = RealCluster(shutil.copytree(trial.folder, tmp_path / "successor"))
        replaced = successor.run("restore", tmp_path / "backup", "--stop-old-nodes")
        assert (replaced.code, f"run civictrust address {node_address}" in replaced.output) == (0, True), replaced
        assert trial.run("address", log_address).code == 0
        assert trial.run("restore", tmp_path / "backup").code == 0


@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.smoke
def test_a_majority_that_the_restore_missed_gets_nothing_anchored(tmp_path):
    with cluster(tmp_path / "old", "--nodes", 1) as old:
        issue(old, "first")
        assert old.run("checkpoint", tmp_path / "backup").code == 0
        new = RealCluster(shutil.copytree(old.folder, tmp_path / "new", ignore=shutil.ignore_patterns("data", "log", "lock")))
        refused = new.run("restore", tmp_path / "backup")
        assert (refused.code, "(n1 answered)" in refused.complaint) == (3, True), refused
        assert not (new.folder / "n1" / "data").exists()
        old.kill("n1")
        assert new.run("restore", tmp_path / "backup").code == 0
        with socket.create_server(("127.0.0.1", 0)) as probe:
            address = f"n1=127.0.0.1:{probe.getsockname()[1]}"
        assert new.run("address", address).code == 0
        try:
            old.kill("log")
            old_address = old.run("address", "--json").json["addresses"]["n1"]
            (old.folder / "log").rename(new.folder / "log")
            assert new.run("address", address).code == 0
            new.start()
            issue(new, "second")
            assert new.run("verify", "first", "second").code == 0
            new.end()
            new.start("log")  # It has only its disk to remember the epoch, and cannot reach the old node.
            old.start()
            assert old.run("issue", "--issuer", "court", "--subject", "other", "--request", "second").code == 0
            until(lambda: "refused member=n1 epoch=0" in new.output("log"), "the log refuses the submission")
            assert old.run("verify", "second", "--timeout", 1).code == 2
            assert len(fetch_leaves(Client(Namespace(cluster=new.folder, key=None, timeout=10.0)))) == 2

            new.kill("log")
            assert new.run("address", f"n1={old_address}").code == 0
            new.start("log")
            until(lambda: "n1 is in mode outdated" in old.run("status").output, "the log stops the old node")
        finally:
            new.end()
