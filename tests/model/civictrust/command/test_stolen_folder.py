"""A rotation of the secrets makes a copy of a node's folder useless, and keeps honest documents valid."""

import errno
import json
import re
import shlex
import shutil
from argparse import Namespace
from datetime import UTC, datetime

import pytest
from clusters import RealCluster, civictrust, cluster, until
from msgspec.structs import replace
from test_runbook import steps

from killpoint.model.civictrust.command import rotation
from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.errors import UnknownOutcomeError
from killpoint.model.civictrust.command.installation import CLUSTER, NODE, Cluster, Node, Operator, Rotation, Secrets, read, write
from killpoint.model.civictrust.document import Document, content_of, issue_document
from killpoint.model.civictrust.keys import rotation_marker
from killpoint.model.civictrust.ledger import Ledger
from killpoint.model.raft import Snapshot
from killpoint.real.service.auth import public_key


def succeed(made, *arguments):
    done = made.run(*arguments)
    assert done.code == 0, (arguments, done)
    return done.output


def issue(made, request):
    succeed(made, "issue", "--issuer", "registry", "--subject", request, "--request", request)


def verify(made, *arguments):
    return [row["verdict"] for row in made.run("verify", "--json", *arguments).json["documents"]]


def submit(made, ring, timeout=10):
    client = Client(Namespace(cluster=made.folder, timeout=timeout, key=None))
    signed = issue_document(Document("late", "court", "late", 0.0), ring.secrets["court"])
    return client.ask(("submit", content_of(signed)), client.load_signer())


def follow_runbook(operator, machines, **words):
    """Run the procedure.  The commands for a process run in `machines`, which has none of the operator's files."""
    for command, shown in steps("STOLEN FOLDER"):
        where = machines if "NODE" in command else operator
        for name in machines.names if "NODE" in command else [""]:
            words["NODE"] = name
            line, expected = (re.sub(r"[A-Z]{3,}", lambda word: str(words.get(word[0], word[0])), text) for text in (command, shown))
            for _ in range(2 if "secrets" in command else 1):
                output = succeed(where, *shlex.split(line)[1:])
                assert expected in output
        if command == "civictrust documents":
            words["DIGEST"] = next(row.split()[2] for row in output.splitlines() if row.startswith("genuine"))


def fail_write(monkeypatch, name):
    def write_or_fail(path, content):
        if path.name == name:
            raise OSError(errno.ENOSPC, "No space left on device")
        write(path, content)

    monkeypatch.setattr(rotation, "write", write_or_fail)


@pytest.mark.slow
def test_the_runbook_leaves_the_copy_no_secret_that_admits_or_signs(tmp_path):
    thief, operator = RealCluster(tmp_path / "thief"), RealCluster(tmp_path / "operator")
    with cluster(tmp_path / "machines") as machines:
        operator.folder.mkdir()
        for name in (CLUSTER, "operator.key"):
            shutil.move(machines.folder / name, operator.folder)
        issue(operator, "first")
        succeed(operator, "keys", "rotate", "registry")
        issue(operator, "second")
        theft = datetime.now(UTC).isoformat()
        issue(operator, "forged")
        issue(operator, "genuine")
        succeed(operator, "verify", "first", "second", "forged", "--save", tmp_path)
        machines.kill("n3")
        shutil.copytree(machines.folder / "n3", thief.folder / "n3")
        stolen = read(thief.folder / "n3" / NODE, Node)
        stolen_key = shutil.copy(operator.folder / "operator.key", thief.folder)

        follow_runbook(operator, machines, DIR=tmp_path / "new", TIME=theft, ISSUER="registry", REQUEST="after", FILE=tmp_path / "backup")

        assert verify(operator, "first", "second", "forged") == ["VALID", "VALID", "SUSPECT"]
        refused = operator.run("issue", "--key", stolen_key, "--issuer", "registry", "--subject", "unwanted")
        assert (refused.code, "no operator of this cluster" in refused.complaint) == (3, True), refused
        bundles = [f"--bundle={tmp_path / name}.bundle" for name in ("first", "second", "forged")]
        assert verify(operator, *bundles) == ["VALID", "VALID", "INVALID_SIGNATURE"]
        assert submit(operator, stolen.make_key_ring()) == ("rejected", "the key of court is revoked")
        client = Client(Namespace(cluster=operator.folder, timeout=10, key=None))
        ledger = Ledger.load({}, Snapshot.decode(client.ask(("snapshot",), client.load_signer())[1]).data)
        with pytest.raises(ValueError, match="registry-3 cannot be opened"):
            stolen.make_key_ring().take_all(ledger.sealed_secrets())
        assert "another rotation" in operator.run("secrets", "new", tmp_path / "new", "--since", "1h").complaint

        # The cluster's new name is public, so only the secret may keep the copy out.
        write(thief.folder / "n3" / NODE, replace(stolen, cluster=client.cluster.name))
        machines.kill("n3")
        try:
            thief.start()
            for name in ("log", "n1", "n2"):
                until(lambda name=name: "does not know the cluster's secret" in machines.output(name), f"{name} refuses the copy")
        finally:
            thief.end()


@pytest.mark.slow
def test_a_checkpoint_from_before_two_rotations_revives_no_key(tmp_path, monkeypatch):
    with cluster(tmp_path / "cluster", "--nodes", 1) as made:
        stolen = read(made.folder / "n1" / NODE, Node)
        issue(made, "honest")
        theft = datetime.now(UTC).isoformat()
        issue(made, "forged")
        succeed(made, "verify", "honest", "forged", "--save", tmp_path)
        succeed(made, "checkpoint", tmp_path / "backup")
        for folder, since in ((tmp_path / "one", theft), (tmp_path / "two", "0s")):
            made.end()
            succeed(made, "secrets", "new", folder, "--since", since)
            for name in made.names:
                succeed(made, "secrets", "install", name, folder)
            made.start()
            succeed(made, "secrets", "finish")
        made.kill("n1")
        shutil.rmtree(made.folder / "n1" / "data")
        (made.folder / "revocations.json").unlink()
        write(made.folder / "n1" / NODE, stolen)
        assert "replaced after a theft" in made.run("restore", tmp_path / "backup").complaint
        assert "replaced after a theft" in made.run("serve", "n1", "--detach").complaint
        succeed(made, "secrets", "install", "n1", tmp_path / "two")
        succeed(made, "restore", tmp_path / "backup")
        made.start()
        until(lambda: "secrets finish" in made.run("status").output, "status asks to finish the rotation")
        with pytest.raises(UnknownOutcomeError, match="secrets finish"):
            submit(made, stolen.make_key_ring(), timeout=1)
        with monkeypatch.context() as patch:
            fail_write(patch, "endorsed.json")
            assert made.run("secrets", "finish").code == 3
        assert made.run("verify", "forged", "--timeout", 0.5).code == 2
        succeed(made, "secrets", "finish")
        assert verify(made, "honest", "forged") == ["VALID", "SUSPECT"]
        assert verify(made, f"--bundle={tmp_path}/honest.bundle", f"--bundle={tmp_path}/forged.bundle") == ["VALID", "INVALID_SIGNATURE"]
        made.until_well()


@pytest.fixture
def stopped(tmp_path):
    with cluster(tmp_path / "cluster", start=False) as made:
        yield made


@pytest.mark.parametrize("file", ["operator.key.new", "node.key", "log.key", CLUSTER, "operator.key.before-1", "operator.key"])
def test_creating_secrets_resumes_after_each_write(stopped, tmp_path, monkeypatch, file):
    command = ("secrets", "new", tmp_path / "new", "--since", "1h")
    with monkeypatch.context() as patch:
        fail_write(patch, file)
        assert stopped.run(*command).code == 3
    succeed(stopped, *command)
    for name in ("n1", "log"):
        succeed(stopped, "secrets", "install", name, tmp_path / "new")
    node, log = (read(stopped.folder / name / NODE, Node) for name in ("n1", "log"))
    operator = read(stopped.folder / "operator.key", Operator)
    assert node.operators == log.operators == {"operator-1": public_key(bytes.fromhex(operator.secret)).hex()}
    assert sorted(path.name for path in stopped.folder.glob("operator.*")) == ["operator.key", "operator.key.before-1"]
    assert not any(operator.secret in path.read_text() for path in (tmp_path / "new").iterdir())
    assert json.loads((tmp_path / "new" / "node.key").read_bytes())["format"] == "civictrust.secrets/3"
    assert (log.secret, log.seal) == (node.secret, "")
    assert read(stopped.folder / CLUSTER, Cluster).registrar == node.make_key_ring().registrar_public.hex()
    assert json.loads((stopped.folder / "n1" / NODE).read_bytes())["format"] == "civictrust.node/2"
    assert json.loads((stopped.folder / "n2" / NODE).read_bytes())["format"] == "civictrust.node/1"


@pytest.mark.medium
def test_older_and_foreign_secrets_are_refused(stopped, tmp_path):
    for name in ("one", "two"):
        succeed(stopped, "secrets", "new", tmp_path / name, "--since", "1h")
    succeed(stopped, "secrets", "install", "n1", tmp_path / "two")
    assert "is older" in stopped.run("secrets", "install", "n1", tmp_path / "one").complaint
    assert "another rotation" in stopped.run("secrets", "new", tmp_path / "one", "--since", "1h").complaint
    civictrust("init", tmp_path / "other")
    assert "another cluster" in civictrust("secrets", "install", tmp_path / "other" / "n1", tmp_path / "two").complaint


@pytest.mark.parametrize("file", ["node.key", "log.key"])
def test_creating_secrets_overwrites_no_other_file(stopped, tmp_path, file):
    (tmp_path / file).write_text("mine")
    assert stopped.run("secrets", "new", tmp_path, "--since", "1h").code == 3
    assert (tmp_path / file).read_text() == "mine"


def test_secrets_without_an_operator_keep_the_key_and_warn(stopped, tmp_path):
    before = read(stopped.folder / "n1" / NODE, Node).operators
    succeed(stopped, "secrets", "new", tmp_path / "new", "--since", "1h")
    file = tmp_path / "new" / "node.key"
    write(file, replace(read(file, Secrets), operators={}))
    assert json.loads(file.read_bytes())["format"] == "civictrust.secrets/2"
    assert "keep the operator's key" in succeed(stopped, "secrets", "install", "n1", tmp_path / "new")
    assert read(stopped.folder / "n1" / NODE, Node).operators == before


def test_the_operators_key_is_replaced_where_it_is_kept(stopped, tmp_path):
    key = (stopped.folder / "operator.key").rename(tmp_path / "mine.key")
    succeed(stopped, "secrets", "new", tmp_path / "new", "--since", "1h", "--key", key)
    assert (read(key, Operator).name, (stopped.folder / "operator.key").exists()) == ("operator-1", False)
    assert "give --key" in stopped.run("secrets", "new", tmp_path / "new", "--since", "1h").complaint


def test_a_finished_rotation_does_not_date_the_next_theft():
    rotations = [Rotation("00", "01", 10.0), Rotation("01", "02", 20.0)]
    assert rotation._find_earliest_theft(rotations, [rotation_marker(b"\1")]) == 20.0


@pytest.mark.parametrize(("mode", "warnings"), [(0o600, 0), (0o400, 0), (0o640, 1), (0o666, 1)])
def test_a_key_file_that_others_can_read_gets_one_warning(stopped, capsys, mode, warnings):
    (stopped.folder / "operator.key").chmod(mode)
    client = Client(Namespace(cluster=stopped.folder, timeout=1, key=None))
    assert client.load_signer() == client.load_signer()
    assert capsys.readouterr().err.count("chmod 600") == warnings
    (stopped.folder / "n1" / NODE).chmod(mode)
    assert stopped.run("stop", "n1").complaint.count("chmod 600") == warnings


def test_a_new_node_does_not_get_the_secrets_of_the_stolen_one(stopped, tmp_path):
    succeed(stopped, "secrets", "new", tmp_path / "new", "--since", "1h")
    succeed(stopped, "secrets", "install", "n2", tmp_path / "new")
    succeed(stopped, "address", "n4=127.0.0.1:7104")
    assert read(stopped.folder / "n4" / NODE, Node).generation == 1
