"""`killpoint ask` and `Run.ask`: their checks, their views, and the question about traffic."""

import json
import shlex
from base64 import b64decode
from pathlib import Path

import pytest
from cli_runs import Killpoint

from killpoint import load
from killpoint.sim.session import Session

pytestmark = pytest.mark.medium

SCENARIO = r"""
import socket, time
import msgspec
from killpoint import Scenario

PARTS = [
    b"<b>\x1b[2J" + b"x" * 90_000 + b"the end\n",
    b"GET / HTTP/1.1\r\nAuthorization: Bearer Zq8x",
    b"T41mPw7Lk29vBn55\r\n\r\n",
    msgspec.msgpack.encode({"op": "login", "password": "plum"}),
    b"*2\r\n$4\r\nAUTH\r\n$6\r\nquince\r\n",
    *(b"tick %d\n" % number for number in range(50)),
]

def log_in(user, password):
    return "<i>\x1b[2J"

def listen(host):
    connection, _ = socket.create_server(("", 7000)).accept()
    while connection.recv(65536):
        pass
    raise ValueError("planted")

def talk(host):
    time.sleep(0.1)
    log_in("ann", "medlar")
    with socket.create_connection(("store", 7000)) as connection:
        for part in PARTS:
            connection.sendall(part)
            time.sleep(0.01)
    time.sleep(100)

class Talk(Scenario):
    hosts = {"store": listen, "talker": talk}
"""
FILE = "a b.json"


def write_schedule(name: str, *actions: dict[str, object]) -> None:
    header = {"format": "killpoint.schedule/1", "scenario": "talk.py:Talk", "seed": 1, "budget": "unlimited"}
    Path(name).write_text(json.dumps(header | {"actions": actions}))


@pytest.fixture(autouse=True)
def saved(folder: Path) -> None:
    (folder / "talk.py").write_text(SCENARIO)
    write_schedule(FILE)
    load(FILE).save(FILE)


@pytest.mark.parametrize("question", ["traffic", "calls", "errors", "lines talk", "calls --row 1"])
def test_an_answer_fits_a_screen_and_its_commands_work(killpoint: Killpoint, question: str) -> None:
    ended = killpoint("ask", FILE, *question.split())
    assert ended.code == 0, ended.err
    assert "the identical run" in ended.out
    assert "\x1b" not in ended.out
    assert len(ended.out.splitlines()) <= 42
    commands = [line.partition(" killpoint ")[2] for line in ended.out.splitlines() if " killpoint ask " in line]
    assert commands
    for command in commands:
        assert killpoint(*shlex.split(command)).code == 0, command


@pytest.mark.parametrize(("question", "runs"), [("traffic", 1), ("calls", 2), ("errors", 2)])
def test_only_numbered_calls_need_a_second_run(killpoint: Killpoint, monkeypatch: pytest.MonkeyPatch, question: str, runs: int) -> None:
    finished = []
    finish = Session.finish
    monkeypatch.setattr(Session, "finish", lambda session: finished.append(1) or finish(session))
    document = killpoint("ask", FILE, question, "--json").document
    assert (document["version"], document["identical"], document["same_failure"], finished) == (1, True, True, [1] * runs)


def test_full_traffic_has_every_byte_but_no_secret(killpoint: Killpoint) -> None:
    ended = killpoint("ask", FILE, "traffic", "--full", "store", "talker", "--json", "--limit", 0)
    rows = json.loads(ended.out)["rows"]
    data = b"".join(b64decode(row["data"] or "") for row in rows).decode("latin-1")
    assert data.startswith("<b>\x1b[2J" + "x" * 90_000 + "the end\n")
    assert data.endswith("".join(f"tick {number}\n" for number in range(50)))
    assert {"open", "accept", "data", "close"} <= {row["kind"] for row in rows}
    for secret in ("Zq8x", "T41mPw7", "plum", "quince"):
        assert secret not in data + ended.out


@pytest.mark.parametrize("room", [0, 70_000])
def test_traffic_beyond_the_kept_bytes_gives_the_same_rows(monkeypatch, room) -> None:
    run = load(FILE)
    expected = list(run.ask("traffic", limit=0, full=True))
    monkeypatch.setattr("killpoint.explore.explain.questions.traffic._FIRST_REPLAY_BYTES", room)
    assert list(run.ask("traffic", limit=0, full=True)) == expected
    for since in sorted({row["time"] for row in expected})[:8]:
        assert list(run.ask("traffic", since=since, limit=2, full=True)) == [row for row in expected if row["time"] >= since][:2]


def test_traffic_withholds_bytes_that_the_second_replay_missed(monkeypatch) -> None:
    monkeypatch.setattr("killpoint.explore.explain.questions.traffic.find_bursts_to_record", lambda *_: {(-1.0, "a", "b")})
    large = [row for row in load(FILE).ask("traffic", limit=0, full=True) if (row["size"] or 0) > 512]
    assert {(row["text"], row["data"]) for row in large} == {("the bytes were not recorded, because two replays differed", None)}


def test_a_positional_secret_is_masked(killpoint: Killpoint) -> None:
    for options in ((), ("--full",), ("--json",)):
        out = killpoint("ask", FILE, "calls", "log_in", *options).out
        assert "ann" in out
        assert "medlar" not in out


def test_a_retransmission_changes_the_state_and_adds_no_row(killpoint: Killpoint) -> None:
    write_schedule("cut.json", {"at": 0.3, "fault": "partition", "target": "store", "duration": 0.05})
    ticks = [row for row in load("cut.json").ask("traffic", limit=0) if "tick" in row["text"]]
    assert " ".join(row["text"] for row in ticks).split()[1::2] == [str(number) for number in range(50)]
    assert {row["state"] for row in ticks} == {"delivered", "delivered, one transmission lost (cut)"}
    assert "one transmission lost (partitioned)" in killpoint("ask", "cut.json", "traffic", "--limit", "0").out


def test_another_run_is_reported_with_its_failure(killpoint: Killpoint) -> None:
    Path(FILE).write_text(Path(FILE).read_text().replace(load(FILE).digest, "0" * 32))
    assert "differed from the original run, and the same failure occurred" in killpoint("ask", FILE, "traffic").out


@pytest.mark.parametrize(
    ("question", "message"),
    [
        ("trafic", "did you mean 'traffic'"),
        ("traffic stor", "the nearest names are 'store'"),
        ("traffic store talker --host store", "at most two hosts"),
        ("traffic --depth 2", "does not apply"),
        ("lines", "takes one function"),
        ("errors --since soon", "is not a time"),
        ("errors --since 2 --until 1", "is empty"),
        ("calls --row 99", "has no row 99"),
        ("calls --row 1 --since 1", "leave one out"),
        ("calls --mutant none", "none"),
    ],
)
def test_a_bad_question_gets_one_line(killpoint: Killpoint, question: str, message: str) -> None:
    ended = killpoint("ask", FILE, *question.split())
    assert (ended.code, ended.out, ended.err.count("\n")) == (3, "", 1)
    assert message in ended.err


def test_a_table_keeps_indentation_and_notes_and_escapes_text() -> None:
    run = load(FILE)
    page = run.ask("traffic", full=True)._repr_html_()
    assert "&lt;b&gt;" in page
    assert "<b>" not in page
    assert "more rows: narrow" in page
    assert "the end" in str(run.ask("traffic", full=True, until=0.11)[2:])
    assert 'pre-wrap; font-family: monospace"> log_in(' in run.ask("calls", host="talker")._repr_html_()
