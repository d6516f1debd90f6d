"""Run the unmodified `shardex` commands under `killpoint crashes`.  The promises after any crash are:

- The index holds the result of all finished commands, and all or nothing of the interrupted one.
- If there is no index, all commands report that, and `build` can be repeated.
- `verify` finds no damage, `recover` changes no posting, and the index accepts writes.
- The user's files are unchanged, although they are in the directory of the index.
"""

import io
import json
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

from killpoint.model.shardex import Config, Shardex, command
from killpoint.model.shardex.importing import stream_postings
from killpoint.model.shardex.postings import Rows
from killpoint.model.wal.ordinary import make_directory, replace_file_atomically

FIRST, SECOND = "index/shards/first.jsonl", "index/shards/second.jsonl"
INPUTS = {
    FIRST: b'{"id": "a", "vector": [1, 0]}\n{"id": "b", "vector": [0, 1]}\n{"id": "c", "vector": [3, 4]}\n',
    SECOND: b'{"id": "a", "start": 5, "vector": [4, 3]}\n{"id": "d", "vector": [-1, 0]}\n',
}
BUILD = ("build", FIRST, "--shard-size", "2")
STEPS = [
    (BUILD, [("a", 1), ("c", 0.6), ("b", 0)]),
    (("add", SECOND, "--replace"), [("a", 0.8), ("c", 0.6), ("b", 0), ("d", -1)]),
    (("remove", "b", "d"), [("a", 0.8), ("c", 0.6)]),
    (("recover",), [("a", 0.8), ("c", 0.6)]),
]


def run(name, *arguments):
    """Return the JSON output of a command, or None if there is no index.  Any other error fails."""
    output = io.StringIO()
    with redirect_stdout(output), redirect_stderr(output):
        code = command.main([name, "index", *arguments, "--json"])
    if code == 3 and "there is no index" in output.getvalue():
        return None
    assert code == 0, f"{name}: {output.getvalue()}"
    return json.loads(output.getvalue())


def search():
    result = run("search", "[1, 0]", "--exact")
    return result and [(one["document"], one["score"]) for one in result["found"]]


def save_inputs():
    make_directory(Path(FIRST).parent)
    for name, content in INPUTS.items():
        replace_file_atomically(Path(name), content)
    print("saved")


def main():
    save_inputs()
    for arguments, _ in STEPS:
        assert run(*arguments)
        print(arguments[0])


def build_in_two_steps():
    """Plant a bug: publish an empty index, and then fill it."""
    save_inputs()
    with Shardex.create("index", Config(vector_size=2)) as index:
        index.add_postings(Rows.collect(stream_postings(Path(FIRST), 2)))


def check(finished):
    if not finished:
        return
    states = [None, *(state for _, state in STEPS)]
    found = search()
    assert found in states[len(finished) - 1 : len(finished) + 1], f"the index holds {found} after {finished[-1]}"
    if found is None:
        assert [run("verify"), run("stats"), run("add", SECOND), run("recover", "--vector-size", "2")] == [None] * 4
        assert run(*BUILD)
        found = states[1]
    assert run("verify")
    assert run("recover", "--strict")
    assert run("remove", "absent")
    assert search() == found
    assert {name: Path(name).read_bytes() for name in INPUTS} == INPUTS
