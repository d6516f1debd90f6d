"""Test the message and the exit code when standard output is closed, full, slow, a broken pipe, or not UTF-8."""

import io
import json
import os
import select
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from killpoint.cli import main
from killpoint.cli.console import print_json

HISTORY = '{"process":"a","type":"invoke","f":"write","value":1}\n{"process":"a","type":"ok","f":"write","value":1}\n'
COMMANDS = ["check h.jsonl --model register", "check h.jsonl --model register --json", "convert h.jsonl - --to jsonl", "check --list"]


def shell(folder: Path, command: str, **environment: str) -> tuple[int, str]:
    """Run a shell line that calls `killpoint`, and return its exit code and standard error."""
    (folder / "h.jsonl").write_text(HISTORY)
    line = command.replace("killpoint", f"{shlex.quote(sys.executable)} -m killpoint")
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, cwd=folder, env=os.environ | environment, check=False)
    return done.returncode, done.stderr


@pytest.mark.smoke("check h.jsonl --model register")
@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_unwritable_output_gets_a_short_error(command: str, tmp_path: Path) -> None:
    code, told = shell(tmp_path, f"killpoint {command} >&-")
    assert code == 3
    assert told == "killpoint: standard output cannot be written: Bad file descriptor\n"
    for unbuffered in ("", "1"):
        code, told = shell(tmp_path, f"ulimit -f 0; killpoint {command} >out", PYTHONUNBUFFERED=unbuffered, PYTHONDONTWRITEBYTECODE="1")
        assert code == 3
        assert told == "killpoint: standard output cannot be written: File too large\n"
    assert shell(tmp_path, f"killpoint {command} >&- 2>&-") == (3, "")


@pytest.mark.medium
@pytest.mark.parametrize("command", COMMANDS)
def test_a_broken_pipe_is_silent_and_has_its_own_exit_code(command: str, tmp_path: Path) -> None:
    read, write = os.pipe()
    os.close(read)
    (tmp_path / "h.jsonl").write_text(HISTORY)
    done = subprocess.run(
        [sys.executable, "-m", "killpoint", *command.split()], stdout=write, stderr=subprocess.PIPE, cwd=tmp_path, check=False
    )
    os.close(write)
    assert (done.returncode, done.stderr) == (141, b"")


@pytest.mark.medium
def test_a_file_does_not_take_the_place_of_a_closed_stream(tmp_path: Path) -> None:
    assert shell(tmp_path, "killpoint convert h.jsonl out.edn --to edn <&- >&- 2>&-") == (3, "")
    assert (tmp_path / "out.edn").read_text().startswith("{")


@pytest.mark.medium
def test_a_local_file_does_not_shadow_a_standard_module(tmp_path: Path) -> None:
    for name in ("random.py", "html.py", "queue.py"):
        (tmp_path / name).write_text("class Mine: pass\n")
    (tmp_path / "h.jsonl").write_text('{"process":0,"type":"invoke","f":"read"}\n{"process":0,"type":"ok","f":"read","value":null}\n')
    command = [sys.executable, "-P", "-m", "killpoint", "check", "h.jsonl", "--model", "register", "--html", "h.html"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


class SlowPipe(io.BytesIO):
    """An unbuffered pipe that is always nearly full.  A signal cuts every write that POSIX does not make atomic."""

    def write(self, data: bytes) -> int:
        return super().write(data[: select.PIPE_BUF])


def test_large_json_is_complete_when_signals_cut_writes_short(monkeypatch: pytest.MonkeyPatch) -> None:
    pipe, document = SlowPipe(), {"text": "\U0001f600" * 70_000}
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(pipe, "utf-8", write_through=True))
    print_json(document)
    assert json.loads(pipe.getvalue()) == document


@pytest.mark.parametrize("encoding", ["ascii", "cp1252", "utf-8"])
def test_json_is_valid_in_every_encoding(encoding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, encoding, write_through=True))
    print_json({"\xe9\U0001f600": ["\udc80"]})
    assert json.loads(written.getvalue()) == {"\xe9\U0001f600": ["\\udc80"]}


def test_a_character_that_the_encoding_lacks_is_escaped(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("h.csv").write_text("process,type,f,value\n0,invoke,read,\n0,ok,read,\u03a9\n", encoding="utf-8")
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(written, "ascii"))
    assert main(["check", "h.csv", "--model", "register"]) == 1
    assert b"\\u03a9" in written.getvalue()


SURROGATE_SCRIPT = """
def main():
    pass

def check():
    raise ValueError("bad " + chr(0xDCFF))
"""
SURROGATE_SCENARIO = """
from killpoint import Scenario
from killpoint.properties import Evidence, Status, Verdict

class Names:
    name = "Names"

    def start(self):
        return self

    def feed(self, event):
        pass

    def finish(self):
        return Verdict(self.name, Status.INVALID, "bad " + chr(0xDCFF), Evidence("name"))

async def idle(host):
    await host.receive()

class Idle(Scenario):
    hosts = {"a": idle}
    run_for = 1.0
    properties = (Names(),)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("source", "suffix"), [(SURROGATE_SCRIPT, ""), (SURROGATE_SCENARIO, ":Idle")], ids=["script", "scenario"])
def test_a_sweep_reports_and_saves_a_reason_with_a_lone_surrogate(source: str, suffix: str, capsys: pytest.CaptureFixture[str]) -> None:
    Path("surrogate.py").write_text(source)
    assert main(["crashes", f"surrogate.py{suffix}", "--json", "--jobs", "1"]) == 1
    [failure] = json.loads(capsys.readouterr().out)["failures"]
    assert "bad \\udcff" in failure["reason"]
    assert failure["confirmed"]
