"""Run the runbook's procedures for disks and members on real processes."""

import resource
import shutil
import subprocess
import sys
from argparse import Namespace
from contextlib import suppress
from functools import partial

import pytest
from clusters import RealCluster, cluster, until
from test_runbook import Operator, issue

from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.init import _choose_ports
from killpoint.real.service.client import NoAnswerError

pytestmark = pytest.mark.slow


@pytest.fixture
def made(tmp_path):
    with cluster(tmp_path / "cluster") as started:
        started.until_well()
        issue(started, "first")
        assert started.run("state-hash").code == 0
        yield started


def members(made):
    return made.run("members", "list").output.split()


@pytest.mark.real_time
@pytest.mark.smoke("*")
@pytest.mark.parametrize("lost", ["data/raft.wal", "data", "*"])
def test_a_node_without_its_log_does_not_elect_one_that_missed_a_revocation(made, lost):
    made.kill("n3")
    assert made.run("keys", "revoke", "registry").code == 0
    made.kill("n1")
    made.kill("n2")
    for path in list((made.folder / "n2").glob(lost)):
        if path.is_dir():
            shutil.rmtree(path)
        elif path.name != "node.json":
            path.unlink()
    made.start("n2", "n3")
    until(lambda: "does not vote; start the other nodes" in made.run("status").output, "n2 says how to rejoin")
    assert made.run("keys", "list", "--timeout", 2).code == 2
    made.start("n1")
    made.until_well()
    assert "revoked" in made.run("keys", "list").output
    until(lambda: not (made.folder / "n2/data/joining").exists(), "n2 no longer asks to be added")


@pytest.mark.real_time
@pytest.mark.smoke
def test_a_majority_of_reinstalled_nodes_does_not_start_an_empty_cluster(made):
    assert made.run("keys", "revoke", "registry").code == 0
    until(lambda: not list(made.folder.glob("*/new")), "no node may found the cluster any more")
    made.end()
    for name in ("n1", "n2"):
        for path in list((made.folder / name).iterdir()):
            if path.is_dir():
                shutil.rmtree(path)
            elif path.name != "node.json":
                path.unlink()
    made.start("n1", "n2")
    assert made.run("keys", "list", "--timeout", 4).code == 2  # An empty cluster would list the revoked key as active.
    assert "follow RESTORE" in made.run("status").output


@pytest.mark.real_time
def test_dead_disk(made, tmp_path):
    victim = made.leader()
    copy = shutil.copy(made.folder / victim / "node.json", tmp_path)
    made.kill(victim)
    Operator(made, tmp_path, NODE=victim, COPY=str(copy)).follow("DEAD DISK", replace=lambda: shutil.rmtree(made.folder / victim))
    assert members(made) == ["n1", "n2", "n3"]


@pytest.mark.real_time
@pytest.mark.smoke("dead")
@pytest.mark.parametrize("state", ["dead", "leading"])
def test_a_node_is_replaced_and_an_older_checkpoint_does_not_bring_it_back(made, tmp_path, state):
    assert made.run("checkpoint", tmp_path / "checkpoint").code == 0
    victim = made.leader()
    others = [name for name in members(made) if name != victim]
    if state == "dead":
        made.kill(victim)
        made.leader()
        assert "no majority would be running" in made.run("members", "remove", others[0], "--timeout", 1).output
    Operator(made, tmp_path, NODE=victim, PLACE=str(tmp_path / "retired")).follow("REMOVE NODE")
    (port,) = _choose_ports(Namespace(nodes=0, port=0, host="127.0.0.1"))

    class Hasty(Operator):
        def look(self, command: str, _said: str) -> None:
            if command.startswith("civictrust address"):
                assert "started without the address of n4" in made.run("members", "add", "n4").output
                client = Client(Namespace(cluster=made.folder, key=None, timeout=20.0))
                assert client.ask(("add-member", "n4"), client.load_signer(), attempt=20)[0] == "rejected"

    Hasty(made, tmp_path, NODE=" ".join(["log", *others]), NEW="n4", ADDRESS=f"127.0.0.1:{port}").follow("ADD NODE")
    for name in (*others, "n4"):
        made.kill(name)
        shutil.rmtree(made.folder / name / "data")
    assert made.run("restore", tmp_path / "checkpoint").code == 0
    made.start()
    made.until_well()
    assert members(made) == [*others, "n4"]


@pytest.mark.real_time
@pytest.mark.parametrize("name", ["n3", "n4"])
def test_a_repaired_machine_is_added_at_its_own_address(made, tmp_path, name):
    address = made.run("address", "--json").json["addresses"]["n3"]
    assert made.run("address", f"n4={address}").code == 3
    Operator(made, tmp_path, NODE="n3", PLACE=str(tmp_path / "retired")).follow("REMOVE NODE")
    Operator(made, tmp_path, NODE="log n1 n2", NEW=name, ADDRESS=address).follow("ADD NODE")
    assert members(made) == ["n1", "n2", name]


@pytest.mark.real_time
@pytest.mark.smoke
def test_a_node_that_left_for_a_repair_is_missed_until_an_operator_removes_it(made, tmp_path):
    monitor = RealCluster(tmp_path / "monitor")
    monitor.folder.mkdir()
    shutil.copy(made.folder / "cluster.json", monitor.folder)
    assert made.run("issue", "--issuer", "registry", "--subject", "x", "--request", "x" * 5000).code == 0
    made.kill("n3")
    (made.folder / "n3/data/raft.wal").unlink()
    command = [sys.executable, "-m", "killpoint.model.civictrust.command", "serve", made.folder / "n3"]
    limit = partial(resource.setrlimit, resource.RLIMIT_FSIZE, (4096, 4096))  # It ends when it receives the log.
    subprocess.run(command, preexec_fn=limit, capture_output=True, timeout=30, check=False)
    assert members(made) == ["n1", "n2"]
    for folder in (made, monitor):
        until(lambda folder=folder: "n3 is missing from the members" in folder.run("status").output, "status misses n3")
        assert folder.run("status").code == 1
    assert made.run("members", "remove", "n3").code == 0
    assert made.run("members", "remove", "n3").code == 1
    monitor.until_well()
    made.start("n3")
    until(lambda: "joins only after: civictrust members add n3" in made.output("n3"), "n3 is turned away")
    assert members(made) == ["n1", "n2"]
    until(lambda: made.run("members", "add", "n3").code == 0, "n3 is added")
    made.until_well()


@pytest.mark.real_time
def test_a_removed_node_with_a_damaged_log_does_not_rejoin(made):
    assert made.run("members", "remove", "n3").code == 0
    made.kill("n3")
    log = made.folder / "n3/data/raft.wal"
    log.write_bytes(b"?" * 20 + log.read_bytes()[20:])
    made.start("n3")
    until(lambda: "joins only after: civictrust members add n3" in made.output("n3"), "n3 is turned away")
    assert members(made) == ["n1", "n2"]


@pytest.mark.smoke
def test_address_leaves_the_folder_of_another_cluster_alone(tmp_path):
    with cluster(tmp_path / "a", start=False) as ours, cluster(tmp_path / "b", start=False) as theirs:
        file = (theirs.folder / "n1").rename(ours.folder / "n4") / "node.json"
        before = file.read_bytes()
        assert ours.run("address", "n4=127.0.0.1:7104").code == 3
        assert ours.run("address", "n1=127.0.0.1:7101").code == 0
        assert file.read_bytes() == before


@pytest.mark.real_time
@pytest.mark.smoke
def test_the_only_founder_of_a_grown_cluster_does_not_found_it_again(tmp_path):
    with cluster(tmp_path / "cluster", "--nodes", 1, start=False) as made:
        first, second = _choose_ports(Namespace(nodes=1, port=0, host="127.0.0.1"))
        assert made.run("address", f"n2=127.0.0.1:{first}", f"n3=127.0.0.1:{second}").code == 0
        made.start("n1")  # Its folder is like a copy from before the first start.
        assert made.run("keys", "list", "--timeout", 4).code == 2
        made.start("n2")
        assert made.leader() == "n1"


@pytest.mark.real_time
@pytest.mark.smoke
@pytest.mark.skipif(not hasattr(resource, "prlimit"), reason="needs prlimit")
def test_a_node_whose_disk_is_replaced_while_it_runs_does_not_vote(tmp_path):
    with cluster(tmp_path / "cluster", "--nodes", 1) as made:
        assert made.run("keys", "revoke", "registry").code == 0
        client = Client(Namespace(cluster=made.folder, key=None, timeout=20.0))
        process = made.process("n1")
        limits = resource.prlimit(process, resource.RLIMIT_NOFILE)
        with client._create_connection("n1", client.load_signer(), 5.0) as connection:
            connection.ask(("status",), timeout=5.0)
            resource.prlimit(process, resource.RLIMIT_NOFILE, (3, limits[1]))  # Opening any file now fails.
            with suppress(NoAnswerError):
                connection.ask(("snapshot",), timeout=0.5)
        until(lambda: "disk-error" in made.output("n1"), "n1 waits for its disk")
        (made.folder / "n1/data").rename(tmp_path / "old")
        (made.folder / "n1/data").mkdir()
        resource.prlimit(process, resource.RLIMIT_NOFILE, limits)
        assert "active" not in made.run("keys", "list", "--timeout", 3).output
        until(lambda: "does not vote" in made.run("status").output, "n1 says how to rejoin")


@pytest.mark.real_time
def test_a_checkpoint_from_the_middle_of_a_repair_restores_all_members(made, tmp_path):
    assert made.run("issue", "--issuer", "registry", "--subject", "x", "--request", "x" * 5000).code == 0
    made.kill("n3")
    (made.folder / "n3/data/raft.wal").unlink()
    command = [sys.executable, "-m", "killpoint.model.civictrust.command", "serve", made.folder / "n3"]
    limit = partial(resource.setrlimit, resource.RLIMIT_FSIZE, (4096, 4096))  # It ends when it receives the log.
    subprocess.run(command, preexec_fn=limit, capture_output=True, timeout=30, check=False)
    assert members(made) == ["n1", "n2"]
    assert made.run("checkpoint", tmp_path / "backup").code == 0
    for name in ("n1", "n2"):
        made.kill(name)
    (made.folder / "n1").rename(tmp_path / "away")
    for name in ("n2", "n3"):
        shutil.rmtree(made.folder / name / "data")
    assert "not restored here: n1" in made.run("restore", tmp_path / "backup").output
    made.start()
    assert members(made) == ["n1", "n2", "n3"]
