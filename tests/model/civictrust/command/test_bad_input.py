"""Bad input gives a one-line error and exit code 3, or a reported repair.  It never gives a wrong answer."""

import json
from random import Random

import pytest
from clusters import civictrust, until

from killpoint.model.civictrust.command.installation import NODE, OPERATOR
from killpoint.model.wal.segment import Header
from killpoint.real.service.lifecycle import ServiceError, locked

pytestmark = pytest.mark.slow


def is_one_sentence(done, *words: str) -> None:
    assert done.code == 3, done
    assert done.output == ""
    (line,) = done.complaint.splitlines()
    assert line.startswith("civictrust: ")
    for word in words:
        assert word in line


DOCUMENTS = {
    "empty": (b"", "empty"),
    "not UTF-8": (b'{"a": "\xff"}', "not UTF-8"),
    "not JSON": (b'{"a": ', "not JSON"),
    "deeply nested": (b'{"a":' * 100_000 + b"1" + b"}" * 100_000, "nested"),
    "a key twice": (b'{"owner": "Ada", "owner": "Bob"}', "twice"),
    "NaN": (b'{"a": NaN}', "NaN"),
    "beyond 2^53": (b'{"a": 9007199254740993}', "2^53"),
    "no object": (b"[1]", "not a JSON object"),
}


@pytest.mark.smoke("empty")
@pytest.mark.parametrize("kind", DOCUMENTS)
def test_an_invalid_document_is_refused(running, tmp_path, kind):
    data, word = DOCUMENTS[kind]
    file = tmp_path / "document.json"
    file.write_bytes(data)
    is_one_sentence(running.run("issue", file, "--issuer", "registry"), str(file), word)


def test_a_document_of_100_megabytes(running, tmp_path):
    file = tmp_path / "document.json"
    with file.open("wb") as sparse:
        sparse.truncate(100_000_000)
    is_one_sentence(running.run("issue", file, "--issuer", "registry"), "100,000,000 bytes")


def test_keys_that_are_unknown_revoked_or_of_the_wrong_type(running, tmp_path):
    is_one_sentence(running.run("issue", "--issuer", "nobody", "--subject", "x"), "unknown issuer nobody")
    is_one_sentence(running.run("keys", "revoke", "nobody"), "there is no key 'nobody'; the keys are registry, court")
    is_one_sentence(running.run("documents", "--signed-by", "nobody"), "there is no key 'nobody'")
    assert running.run("keys", "revoke", "court").code == 0
    is_one_sentence(running.run("issue", "--issuer", "court", "--subject", "x"), "the key of court is revoked")
    pem = tmp_path / "key.pem"
    pem.write_text("-----BEGIN RSA PRIVATE KEY-----\n")
    is_one_sentence(running.run("issue", "--issuer", "registry", "--subject", "x", "--key", pem), "key.pem", "not a JSON object")
    other = running.folder / "n1" / NODE
    is_one_sentence(running.run("issue", "--issuer", "registry", "--subject", "x", "--key", other), "not a civictrust operator file")


def test_usage_and_folders(running, tmp_path):
    assert civictrust("no-such-command").code == 3
    is_one_sentence(civictrust("status", "--cluster", tmp_path), "cluster.json cannot be read", "civictrust init")
    is_one_sentence(civictrust("init", running.folder), "is not an empty folder")
    is_one_sentence(running.run("serve", "n9", "--detach"), "n9 is not a process folder")
    with pytest.raises(ServiceError, match="is in use by process"), locked(running.folder / "n1" / "lock"):
        pass
    is_one_sentence(running.run("keys", "revoke", "registry", "--since", "yesterday"), "'yesterday' is not a time")
    is_one_sentence(running.run("verify", "no-such-request"), "no-such-request")


def test_files_of_a_newer_version(running):
    running.kill("n2")
    log = running.folder / "n2" / "data" / "raft.wal"
    kept = log.read_bytes()
    log.write_bytes(Header(1, 1, 0, version=3).encode() + kept[32:])
    is_one_sentence(running.run("serve", "n2", "--detach"), "raft.wal was written in version 3")
    log.write_bytes(kept)
    running.start("n2")


def test_a_raft_log_that_lost_synced_data(running):
    running.until_well()
    marks = running.folder / "n2" / "marks.json"
    until(lambda: marks.exists() and json.loads(marks.read_bytes())["raft.wal"][1] > 100, "the size of the log is noted")
    running.kill("n2")
    with (running.folder / "n2" / "data" / "raft.wal").open("r+b") as file:
        file.truncate(100)
    running.start("n2")
    said = running.folder / "n2" / "output.txt"
    until(lambda: "raft.wal has lost data" in said.read_text("utf-8"), "n2 says what is wrong")  # it is replaced within a second or two
    running.until_well()
    assert running.run("state-hash").code == 0


def test_a_transparency_log_that_has_become_shorter(running):
    assert running.run("issue", "--issuer", "registry", "--subject", "lot 1", "--request", "lot-1").code == 0
    assert running.run("verify", "lot-1").code == 0  # so the log has it
    log, marks = (running.folder / "log" / name for name in ("data/transparency.wal", "marks.json"))
    until(lambda: marks.exists() and f",{log.stat().st_size}]" in marks.read_text(), "its size is noted")
    running.kill("log")
    kept = log.read_bytes()
    with log.open("r+b") as file:
        file.truncate(len(kept) - 1)
    is_one_sentence(running.run("serve", "log", "--detach"), "transparency.wal has lost data", "restore the file from a copy")
    log.write_bytes(kept)
    running.start("log")


def test_a_torn_write_is_repaired_and_reported(running):
    running.kill("n2")
    with (running.folder / "n2" / "data" / "raft.wal").open("ab") as log:
        log.write(b"KWL\x01half a record")
    running.start("n2")
    running.until_well()
    assert "repaired file=raft.wal" in running.output("n2")


def test_one_flipped_bit_in_any_file(running):
    """After a bit flip in any of a node's files, the node refuses the file, or all nodes agree and no document changes."""
    issued = running.run("issue", "--issuer", "registry", "--subject", "lot 1", "--request", "lot-1")
    assert issued.code == 0
    before = running.run("documents", "--json").json
    random = Random(18)
    node = running.folder / "n3"
    files = sorted(
        path.relative_to(node)
        for path in node.rglob("*")
        if path.is_file() and path.stat().st_size and path.name not in ("lock", "output.txt")
    )
    documents = [name for name in files if "store" in name.parts]
    files = [name for name in files if name not in documents[2:]]
    assert len(files) >= 5
    for name in files:
        running.kill("n3")
        kept = (node / name).read_bytes()
        data = bytearray(kept)
        data[random.randrange(len(data))] ^= 1 << random.randrange(8)
        (node / name).write_bytes(data)
        done = running.run("serve", "n3", "--detach")
        if done.code:
            is_one_sentence(done)
            (node / name).write_bytes(kept)
            running.start("n3")
        else:
            running.until_well()  # repaired, by the other nodes if necessary
            assert running.run("state-hash").code == 0, name
        assert running.run("documents", "--json").json == before, name


@pytest.mark.parametrize("name", [OPERATOR, "cluster.json"])
def test_one_flipped_bit_in_a_clients_file(running, name):
    file = running.folder / name
    kept = file.read_bytes()
    random = Random(7)
    try:
        for _ in range(20):
            data = bytearray(kept)
            data[random.randrange(len(data))] ^= 1 << random.randrange(8)
            file.write_bytes(data)
            done = running.run("issue", "--issuer", "registry", "--subject", "lot 0", "--request", "lot-0")
            # A change to whitespace does not change the JSON value.
            assert done.code == 3 or json.loads(data) == json.loads(kept), done
    finally:
        file.write_bytes(kept)
