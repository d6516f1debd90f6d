"""The command `shardex`, from files to answers."""

import json
from pathlib import Path

import numpy as np
import pytest
from indexes import crash

from killpoint.model.shardex.command import main


@pytest.fixture
def shardex(tmp_path, capsys, monkeypatch):
    """Run the command in an empty folder, and return its exit code, output and error output."""
    monkeypatch.chdir(tmp_path)

    def run(*arguments):
        code = main(arguments)
        out, err = capsys.readouterr()
        return code, json.loads(out) if "--json" in arguments and code < 3 else out, err

    return run


def save(name, documents):
    lines = [json.dumps({"id": document, "vector": vector}) for document, vector in documents.items()]
    Path(name).write_text("\n".join(lines), encoding="utf-8")


@pytest.mark.smoke
@pytest.mark.slow
def test_every_command_from_build_to_recover(shardex, tmp_path):
    save("a.jsonl", {"cat": [1, 0.1, 0], "dog": [0.9, 0.3, 0], "car": [0, 0, 1]})
    save("b.jsonl", {"bus": [0, 0.2, 1], "car": [0, 0.1, 1]})
    assert shardex("build", "index", "a.jsonl", "--json")[1] == {"postings": 3, "vector_size": 3, "shards": 1}
    assert shardex("add", "index", "b.jsonl", "--json")[1] == {"added": 2, "replaced": 1, "transaction": 2, "postings": 4}
    code, found, _ = shardex("search", "index", "[1, 0, 0]", "-k", "2", "--json")
    assert (code, [one["document"] for one in found["found"]]) == (0, ["cat", "dog"])
    assert shardex("search", "index", "[0, 0, 1]", "-k", "1")[1] == "0.9950  car\n"
    assert shardex("search", "index", "b.jsonl", "-k", "1")[1] == "vector 0\n1.0000  bus\nvector 1\n1.0000  car\n"
    assert shardex("remove", "index", "cat", "nobody", "--json")[1] == {"removed": 1, "postings": 3}
    crash(tmp_path / "index", "index.remove_documents([1])")
    code, told, _ = shardex("recover", "index", "--json")
    assert (code, told["found"], told["lost"], told["postings"]) == (0, ["a process crashed while it was writing to the index"], [], 3)
    assert shardex("verify", "index")[:2] == (0, "3 postings in 1 shards: no problems found\n")
    assert shardex("stats", "index", "--json")[1]["documents"] == 3


def test_damage_is_reported_rejected_and_dropped(shardex, tmp_path):
    np.save("v.npy", np.eye(5))
    assert shardex("build", "index", "v.npy")[1] == "index: 5 postings of 5 numbers in 1 shards\n"
    (shard,) = (tmp_path / "index" / "shards").iterdir()
    shard.write_bytes(shard.read_bytes()[:-1])
    code, told, _ = shardex("verify", "index", "--json")
    assert (code, told["consistent"]) == (1, False)
    code, _, complaint = shardex("recover", "index", "--strict")
    assert code == 3
    assert "it is truncated in its vectors section" in complaint
    code, told, _ = shardex("recover", "index", "--json")
    assert (code, told["postings"], len(told["lost"])) == (1, 0, 1)
    assert "5 postings are lost" in told["lost"][0]
    assert (tmp_path / "index" / "damaged" / shard.name).exists()
    assert "dropped by an earlier recovery" in shardex("verify", "index")[1]


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (("search", "nothing", "[1]"), "there is no index in nothing: create one with `shardex build`"),
        (("search", "index", "[1, 2]"), "vector 0 has 2 numbers, and the index has vectors of 3"),
        (("search", "index", "[1, 2"), "is not a list of numbers"),
        (("search", "index", "[" * 20_000), "list of numbers"),
        (("search", "index", "[1, 2, 3]", "-k", "0"), "k is 0: it must be a whole number of at least 1"),
        (("search", "index", "missing.npy"), "missing.npy: No such file or directory"),
        (("build", "index", "a.jsonl"), "there is an index in index already"),
        (("build", "other", "missing.jsonl"), "missing.jsonl: No such file or directory"),
        (("add", "index", "v.npy"), "v.npy has no document ids: pass --first N"),
        (("recover", "nothing"), "there is no index in nothing"),
        (("build",), "the following arguments are required"),
    ],
)
def test_bad_input_is_answered_with_a_sentence(shardex, tmp_path, arguments, says):
    save("a.jsonl", {"a": [1, 0, 0]})
    np.save("v.npy", np.eye(3))
    shardex("build", "index", "a.jsonl")
    code, out, complaint = shardex(*arguments)
    assert (code, out, complaint.count("\n")) == (3, "", 1)
    assert says in complaint
    assert not (tmp_path / "other").exists()


def test_unprintable_names_are_quoted_and_can_be_removed_as_shown(shardex):
    names = ["a\x1b[8m", "b\n1.0000  forged", "c\u202e\x9b\x7f", '"b\\n1.0000  forged"', '"plain"', "é"]
    save("a.jsonl", {name: [1, number] for number, name in enumerate(names)})
    shardex("build", "index", "a.jsonl")
    lines = shardex("search", "index", "[1, 0]")[1].split("\n")[:-1]
    assert all(line.isprintable() for line in lines)
    shown = [line.partition("  ")[2] for line in lines]
    assert (shown[0], shown[-2:]) == ('"a\\u001b[8m"', names[-2:])
    assert [one["document"] for one in shardex("search", "index", "[1, 0]", "--json")[1]["found"]] == names
    assert [shardex("remove", "index", name, "--json")[1]["postings"] for name in shown] == [5, 4, 3, 2, 1, 0]


BAD_FILES = {
    "deep.jsonl": b"[" * 20_000,
    "deep-line.jsonl": b'{"id": 1, "vector": [1]}\n{"id": 2, "vector": ' + b"[" * 20_000 + b"]" * 20_000 + b"}",
    "half-character.jsonl": b'{"id": "\\ud800", "vector": [1]}',
    "twice.jsonl": b'{"id": "a\\n\\u001b", "vector": [1]}\n' * 2,
    "long-number.json": b'[{"id": 1, "vector": [' + b"1" * 5000 + b"]}]",
    "cut.npz": b"PK\x03\x04 and nothing else",
    "new\nline.npy": b"",
}


@pytest.mark.parametrize("name", BAD_FILES)
def test_a_bad_file_gets_one_printable_sentence(shardex, name):
    Path(name).write_bytes(BAD_FILES[name])
    code, _, complaint = shardex("build", "index", name)
    assert (code, complaint[:-1].isprintable()) == (3, True)


@pytest.mark.medium
def test_no_command_touches_the_users_files_in_the_index(shardex):
    names = ["notes", "shards/a.jsonl", "shards/a.partial", "shards/0/deep", "log/tyre.spare", "log/a.kwl", "damaged/notes"]
    paths = [Path("index", name) for name in names]
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        save(path, {path.name: [1, 0]})
    before = [path.read_bytes() for path in paths]
    for command, *rest in (["build", "index/shards/a.jsonl"], ["add", "index/log/a.kwl"], ["remove", "a.kwl"], ["recover"], ["verify"]):
        assert shardex(command, "index", *rest)[0] == 0
        assert [path.read_bytes() for path in paths] == before


@pytest.mark.parametrize("is_link", [False, True])
@pytest.mark.parametrize(
    "name",
    [
        "lock",
        "log",
        "log.end",
        "manifest.copy",
        "manifest.partial",
        "log/new.partial",
        "log/0000000001.spare",
        "shards/00000001-00000.shard",
    ],
)
def test_build_refuses_a_file_whose_name_it_needs(shardex, name, is_link):
    path = Path("index", name)
    path.parent.mkdir(parents=True)
    if is_link:
        path.symlink_to(Path("elsewhere").absolute())
    path.write_bytes(b"[1, 0]")
    assert shardex("build", "index", str(path))[0] == 3
    assert path.read_bytes() == b"[1, 0]"
    assert not Path("index/manifest").exists()


@pytest.mark.parametrize("lost", ["log/*", "shards/*"])
def test_build_keeps_the_remains_of_an_index(shardex, lost):
    save("a.jsonl", {"a": [1, 0]})
    shardex("build", "index", "a.jsonl")
    for path in [*Path("index").glob("manifest*"), *Path("index").glob(lost)]:
        path.unlink()
    assert "that lost its manifest" in shardex("build", "index", "a.jsonl")[2]


def test_build_does_not_take_a_users_file_for_a_shard(shardex):
    path = Path("index/shards/mine.shard")
    path.parent.mkdir(parents=True)
    path.write_bytes(b"[1, 0]")
    assert shardex("build", "index", str(path))[0] == 0
    assert shardex("verify", "index")[0] == 0
    assert path.read_bytes() == b"[1, 0]"
