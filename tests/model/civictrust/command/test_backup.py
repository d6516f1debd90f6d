"""Back up and restore real processes.  `restore` and `status` claim no more than `verify` confirms."""

import shutil
from argparse import Namespace

import msgspec
import pytest
from clusters import RealCluster, cluster, until
from test_runbook import Operator, issue

from killpoint.model.civictrust.checkpoint import checkpoint_parts, read_checkpoint
from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.installation import CLUSTER, NODE, Cluster, read, write

pytestmark = pytest.mark.slow


@pytest.fixture
def made(tmp_path):
    """One node and a log, with a document, its bundle and a checkpoint."""
    with cluster(tmp_path / "cluster", "--nodes", 1) as made:
        anchor(made, "first")
        assert made.run("checkpoint", made.folder / "backup").code == 0
        yield made


def anchor(made: RealCluster, request: str) -> None:
    issue(made, request)
    assert made.run("verify", request, "--save", made.folder).code == 0


def lose_disks(made: RealCluster, *names: str) -> None:
    for name in names:
        if made.process(name):
            made.kill(name)
        configuration = (made.folder / name / NODE).read_bytes()
        shutil.rmtree(made.folder / name)
        (made.folder / name).mkdir(0o700)
        (made.folder / name / NODE).touch(0o600)
        (made.folder / name / NODE).write_bytes(configuration)


def signed_tree(made: RealCluster) -> str:
    tree = Client(Namespace(cluster=made.folder, key=None, timeout=10.0)).request_from_one("log", ("log-checkpoint",))
    assert isinstance(tree, str)
    return tree


def until_problem(made: RealCluster, problem: str) -> None:
    until(lambda: problem in "\n".join(made.status()["problems"]), problem)


def test_a_lost_log_signs_nothing_new_and_the_runbook_rebuilds_its_tree(made, tmp_path):
    anchor(made, "second")
    client = Client(Namespace(cluster=made.folder, key=None, timeout=10.0))
    leaves = client.request_from_one("log", ("log-entries", 0, 2))
    lose_disks(made, "log")
    made.start("log")
    issue(made, "meanwhile")
    until(lambda: "it lacks anchored documents" in made.output("log"), "the log refuses")
    assert signed_tree(made).split("\n")[1] == "0"
    until_problem(made, "log has lost documents")
    assert "WARNING" in made.run("checkpoint", tmp_path / "without the log").output
    Operator(made, tmp_path, FILE="backup", REQUEST="second").follow("LOST LOG")
    assert made.run("verify", "first", "meanwhile", "--bundle", made.folder / "second.bundle").code == 0
    assert client.request_from_one("log", ("log-entries", 0, 2)) == leaves


@pytest.mark.smoke("current")
@pytest.mark.parametrize("release", ["current", "earlier"])
def test_all_disks_are_restored_with_leaves_that_the_ledger_has_forgotten(made, release):
    file = made.folder / "backup"
    anchor(made, "forgotten")
    lose_disks(made, "n1")
    assert "1 documents verify" in made.run("restore", file).output
    made.start()
    anchor(made, "third")
    tree = signed_tree(made)
    assert made.run("checkpoint", file).code == 0
    if release == "earlier":
        with file.open("rb") as opened:
            checkpoint, documents = read_checkpoint(opened)
            data = b"".join(checkpoint_parts(msgspec.structs.replace(checkpoint, leaves=()), documents))
        file.write_bytes(data)
    lose_disks(made, "n1", "log")
    mine = made.folder / "n1" / "data.restoring" / "notes"
    mine.parent.mkdir()
    mine.touch()
    restored = made.run("restore", file)
    assert "2 documents verify" in restored.output, restored
    assert mine.exists()
    made.start()
    assert made.run("verify", "first", "third", "--bundle", made.folder / "forgotten.bundle").code == 0
    assert (signed_tree(made) != tree) == ("the tree differs" in restored.output) == (release == "earlier")
    anchor(made, "fourth")
    made.until_well()


def test_restore_does_not_vouch_for_a_log_that_is_outdated_or_out_of_reach(made, tmp_path):
    file = made.folder / "backup"
    shutil.copytree(made.folder / "log" / "data", tmp_path / "old")
    anchor(made, "second")
    assert made.run("checkpoint", file).code == 0
    lose_disks(made, "n1", "log")
    (tmp_path / "old").rename(made.folder / "log" / "data")
    refused = made.run("restore", file)
    assert (refused.code, "log lacks 1 anchored document" in refused.output) == (1, True), refused
    shutil.rmtree(made.folder / "log")
    output = made.run("restore", file).output
    assert "log was not checked" in output
    assert "documents verify" not in output


@pytest.mark.smoke
def test_other_files_are_kept_and_status_finds_wrong_keys_and_a_deleted_document(made):
    store = made.folder / "n1" / "data" / "store"
    (document,) = store.iterdir()
    mine = [made.folder / "notes", made.folder / "first.bundle", store / "notes", store / "notes.partial"]
    for path in mine:
        path.write_text("mine")
    made.kill("n1")
    made.start()
    assert made.run("checkpoint", mine[0]).code == 3
    assert made.run("verify", "first", "--save", made.folder).code == 0
    client = Client(Namespace(cluster=made.folder, key=None, timeout=10.0))
    assert client.request_from_one("n1", ("contents", "notes")) == (None,)
    made.until_well()
    assert {path.read_text() for path in mine} == {"mine"}

    trusted = read(made.folder / CLUSTER, Cluster)
    write(made.folder / CLUSTER, msgspec.structs.replace(trusted, log_key=trusted.registrar))
    until_problem(made, "first does not verify with the keys in cluster.json")
    write(made.folder / CLUSTER, trusted)

    document.unlink()
    assert not made.status()["well"]
    until_problem(made, "n1 lacks 1 document")
    assert made.run("checkpoint", made.folder / "backup").code == 2


@pytest.mark.real_time
def test_a_node_catches_up_on_large_documents_over_a_slow_link(tmp_path):
    with cluster(tmp_path / "cluster", network=True) as made:
        made.until_well()
        made.kill("n3")
        for number in range(4):
            assert made.run("issue", "--issuer", "registry", "--subject", str(number) * 900_000).code == 0
        made.network.rates = {("n1", "n3"): 625_000, ("n2", "n3"): 625_000}
        made.start("n3")
        until(lambda: len([*made.folder.glob("n3/data/store/*")]) == 4, "n3 has the documents")
        made.until_well()
