"""The commands work in a locale that cannot show a name."""

import json
import os
import subprocess
import sys

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.smoke]

ASCII = {**os.environ, "LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}


def run(system, folder, line):
    command = [sys.executable, "-m", f"killpoint.model.{system}.command", *line.split()]
    done = subprocess.run(command, cwd=folder, env=ASCII, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
    return done.stdout.decode()


def test_shardex_escapes_a_name_and_keeps_its_json_valid(tmp_path):
    (tmp_path / "names.jsonl").write_text('{"id": "Zoë🙂", "vector": [1, 2]}\n', encoding="utf-8")
    run("shardex", tmp_path, "build index names.jsonl")
    assert r"Zo\xeb" in run("shardex", tmp_path, "search index [1,2]")
    assert "Zoë🙂" in str(json.loads(run("shardex", tmp_path, "search index [1,2] --json")))
    assert "removed 1" in run("shardex", tmp_path, "remove index Zoë🙂")


def test_civictrust_escapes_a_name(tmp_path):
    run("civictrust", tmp_path, "init . --nodes 1 --port 0")
    try:
        run("civictrust", tmp_path, "serve n1 --detach")
        run("civictrust", tmp_path, "issue --issuer court --subject lot --request Zoë")
        assert r"Zo\xeb" in run("civictrust", tmp_path, "documents")
    finally:
        run("civictrust", tmp_path, "stop n1")
