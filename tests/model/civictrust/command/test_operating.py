"""Operator tasks: rotating keys, replacing nodes, taking a checkpoint and restoring it."""

import socket

import pytest
from clusters import cluster

pytestmark = pytest.mark.slow


@pytest.mark.smoke
def test_a_key_is_rotated_and_the_old_one_still_verifies(running):
    done = running.run("keys", "rotate", "notary", "--overlap", "24h", "--json")
    assert (done.code, done.json["key"]) == (0, "notary-2"), done
    issued = running.run("issue", "--issuer", "notary", "--subject", "a deed", "--request", "deed")
    assert issued.code == 0, issued
    keys = {key["key"]: key["status"] for key in running.run("keys", "list", "--json").json["keys"]}
    assert (keys["notary"], keys["notary-2"]) == ("overlap", "active")
    rows = running.run("documents", "--signed-by", "notary-2", "--json").json["documents"]
    assert [row["request"] for row in rows] == ["deed"]


def test_a_node_with_a_damaged_log_reports_it_and_is_replaced(running):
    running.kill("n3")
    log = running.folder / "n3" / "data" / "raft.wal"
    data = bytearray(log.read_bytes())
    data[40] ^= 1
    log.write_bytes(data)
    running.start("n3")
    assert "mode=read-only" in running.output("n3")
    assert "from a copy" not in running.output("n3")  # The runbook forbids that, and status prints the same sentence.
    running.until_well()
    assert running.run("state-hash").code == 0


@pytest.mark.real_time
def test_a_node_at_its_memory_limit_refuses_documents_and_reports_it(tmp_path):
    with cluster(tmp_path / "cluster", "--nodes", 1, start=False) as made:
        assert made.run("serve", "n1", "--detach", "--memory", 1).code == 0
        made.leader()
        assert made.run("issue", "--issuer", "registry", "--subject", "lot 1").code == 0
        refused = made.run("issue", "--issuer", "registry", "--subject", "x" * 1_000_000, "--timeout", 5)
        assert (refused.code, "no memory for another request" in refused.complaint) == (2, True), refused


def test_the_leader_leaves_and_joins_again(running):
    leader = running.leader()
    others = [name for name in ("n1", "n2", "n3") if name != leader]
    assert running.run("members", "remove", leader, "--json").json["members"] == others
    assert running.run("members", "list").output.split() == others
    assert f"{leader} runs, but is not a member" in running.status()["problems"]
    assert running.run("members", "add", leader).code == 0
    running.until_well()
    assert running.run("state-hash").code == 0


def test_a_node_is_added_on_a_new_machine(tmp_path):
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with cluster(tmp_path / "cluster", "--nodes", 1, start=False) as made:
        assert made.run("address", f"n2={address}").code == 0
        made.start("n1", "n2")
        made.leader()
        assert made.run("members", "list").output.split() == ["n1"]
        assert made.run("issue", "--issuer", "registry", "--subject", "lot 1").code == 0
        added = made.run("members", "add", "n2", "--json")
        assert (added.code, added.json["members"]) == (0, ["n1", "n2"]), added
        assert made.run("state-hash").code == 0


def test_a_cluster_is_restored_from_a_checkpoint(running, tmp_path):
    file = tmp_path / "checkpoint"
    assert running.run("keys", "revoke", "bailiff").code == 0
    before = running.run("documents").output
    done = running.run("checkpoint", file)
    assert done.code == 0, done
    running.end()
    refused = running.run("restore", file)
    assert (refused.code, "has data already" in refused.complaint) == (3, True)
    for name in ("n1", "n2", "n3"):
        (running.folder / name / "data").rename(tmp_path / name)
    restored = running.run("restore", file, "--json")
    assert (restored.code, restored.json["problem"], restored.json["revocations"] >= 1) == (0, None, True), restored
    running.start()
    assert running.run("documents").output == before
    assert running.run("issue", "--issuer", "registry", "--subject", "after", "--request", "after").code == 0
