"""The debugger, `Run.at` and `explain` for a threaded HTTP server with an asyncio loop."""

import io
import re
import sys
from pathlib import Path

import pytest

import killpoint as api
from killpoint import Call, Inject, Schedule, faults
from killpoint.sim import codec

SOURCE = """
import asyncio, http.client, threading, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from killpoint import Scenario, faults, operation
from killpoint.properties import Linearizable, Register

async def tick(ticks):
    while True:
        await asyncio.sleep(0.5)
        ticks += 1

def main(host):
    state = {"value": 0}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path != "/x":
                state["value"] = int(self.path[3:])
                if state["value"] == 2:
                    breakpoint()
                time.sleep(0.01)
            answer = str(state["value"]).encode()
            self.send_response(200)
            self.end_headers()
            self.wfile.write(answer)

    threading.Thread(target=lambda: asyncio.run(tick(5)), name="timer").start()
    ThreadingHTTPServer(("", 80), Handler).serve_forever()

def get(path):
    connection = http.client.HTTPConnection("srv")
    connection.request("GET", path)
    return int(connection.getresponse().read())

class Served(Scenario):
    hosts = {"srv": main}
    tolerates = 1
    faults = faults.kills()
    properties = [Linearizable(Register())]

    @operation(value=(1, 2))
    def write(self, client, value):
        get(f"/x/{value}")

    @operation()
    def read(self, client):
        return get("/x")
"""


@pytest.fixture(autouse=True, params=["", "real"], ids=["default", "real"])
def scenario(folder, monkeypatch, request):
    (folder / "served.py").write_text(SOURCE)
    monkeypatch.setitem(sys.modules, "served", sys)  # so that the imported scenario is removed after the test
    monkeypatch.setenv("KILLPOINT_THREADS", request.param)


def save(value=1):
    actions = (Call(0.1, "c1", "write", {"value": value}), Inject(0.2, faults.Kill(target="srv", duration=0.1)), Call(0.4, "c1", "read"))
    codec.write(Path("s.json"), Schedule("served.py:Served", seed=1, actions=actions))
    return "s.json"


@pytest.fixture
def debug(killpoint, monkeypatch):
    def replay(commands, *arguments):
        monkeypatch.setattr("sys.stdin", io.StringIO(commands.replace("; ", "\n") + "\n"))
        return killpoint("replay", *arguments).out

    return replay


def test_a_moment_has_threads_and_tasks_with_their_variables():
    moment = api.load(save()).at(0.11)
    stacks = {(task.kind, task.name.split(" ")[0]): task.frames[-1] for task in moment.hosts["srv"].tasks}
    assert list(stacks) == [("thread", "MainThread"), ("thread", "timer"), ("thread", "Thread-1"), ("task", "Task-1")]
    assert stacks["thread", "Thread-1"].source == "time.sleep(0.01)"
    assert stacks["task", "Task-1"].variables == {"ticks": "5"}
    assert "thread Served.write" in str(moment.hosts["c1"])


@pytest.mark.medium
def test_pdb_stops_in_the_handler_that_sends_the_wrong_answer(debug):
    out = debug("p answer * 3; tasks srv; task srv 4; p ticks + 1000; continue", save(), "--pdb")
    assert all(part in out for part in ("b'000'", "thread timer", "1005", "identical run"))


@pytest.mark.medium
def test_pdb_stops_at_the_rows_of_threads_and_tasks(debug):
    rows = [(number, row) for number, row in enumerate(api.load(save()).explain().story.rows, 1) if row.stack and row.host == "srv"]
    assert rows
    for number, row in rows[:3]:
        out = debug("continue", "s.json", "--row", str(number))
        assert all(part in out for part in (f"\nsrv at {row.time:.6f} s", f"served.py({row.stack[0].line})", "identical run")), out


@pytest.mark.medium
def test_break_at_stops_in_a_thread_that_was_waiting(debug):
    out = debug("next; p answer * 3; continue", save(), "--break-at", "0.11", "--host", "srv")
    assert all(part in out for part in ("srv at 0.113", "b'111'", "identical run"))


@pytest.mark.medium
def test_a_wait_at_a_breakpoint_does_not_change_the_run(debug):
    out = debug("p threading.Event().wait(0.01); next; p self.path; continue", save(2))
    assert "'/x/2'" in out
    assert re.findall(r"digest \w+", out) == re.findall(r"digest \w+", debug("continue", "s.json")) != []


@pytest.mark.medium
def test_explain_and_the_diagram_name_requests_and_responses():
    run = api.load(save())
    assert "GET /x/1" in str(run.explain())
    assert "200 OK" in str(run.explain(limit=None))
    assert "GET /x/*" in run.timeline().html().replace("\\/", "/")
