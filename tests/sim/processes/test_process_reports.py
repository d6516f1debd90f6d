"""What a report shows of process hosts: output, errors, crashes, hangs and calls that cannot be simulated."""

import socket

import pytest
from process_runs import declare, play, printed

from killpoint import Boundary, Call, Failed, Inject, Schedule, Unknown, faults, operation
from killpoint.explore.explain.annotate import annotate_run
from killpoint.properties import Progress
from killpoint.report.campaigns.stats import Tally
from killpoint.report.failures.notes import logged_error_lines
from killpoint.report.failures.sections import fit_violation
from killpoint.sim.session import run

pytestmark = pytest.mark.slow


@pytest.mark.smoke
def test_a_crash_has_its_exception_and_line(script, tmp_path):
    record = play({"a": script("import json\ndef load():\n    json.loads('')\nload()")})
    assert record.failure.evidence.kind == "crash:JSONDecodeError"
    assert f"at {tmp_path}/project/main.py:3 in load" in record.failure.evidence.lines[1]


@pytest.mark.parametrize(("end", "text"), [("sys.exit(3)", "ended with the status 3"), ("os.abort()", "was killed by SIGABRT")])
def test_an_exit_has_its_status_and_last_output(script, end, text):
    lines = "\n".join(play({"a": script(f"import os, sys\nprint('x' * 200_000)\nprint('why', end='')\n{end}")}).failure.evidence.lines)
    assert text in lines
    assert lines.endswith("why")


@pytest.mark.parametrize("end", ["raise RuntimeError('no cluster')", "raise SystemExit(1)"])
def test_a_supervisor_that_fails_shows_the_error_of_its_child(script, end):
    source = f"""
        import subprocess
        subprocess.call("echo 'initdb: error: cannot be run as root' >&2; exit 1", shell=True)
        for step in range(9):
            print("ERROR: cannot clean up, step", step)
        {end}
    """
    lines = fit_violation(play({"a": script(source)}), 14)
    assert "initdb: error: cannot be run as root" in map(str.strip, lines)


def test_an_error_that_a_child_logs_to_its_own_file_is_counted(script, tmp_path):
    source = """
        import logging, os
        logging.basicConfig(filename="app.log")
        if os.fork() == 0:
            try:
                {}["key"]
            except KeyError:
                logging.exception("no %s", "luck")
            os._exit(0)
        os.wait()
    """
    record = play({"a": script(source)})
    assert [(error.error, error.where) for error in record.errors] == [("KeyError", f"{tmp_path}/project/main.py:6 in <module>")]
    assert "root: no luck" in logged_error_lines(record)[1]


def test_a_hang_shows_the_stack_of_each_process(script, tmp_path):
    @operation(final=True)
    def ask(_self, _client):
        with socket.create_connection(("a", 1), timeout=1) as peer:
            try:
                peer.recv(1)
            except TimeoutError:
                raise Unknown("no answer") from None

    source = "import os, socket, threading\nlistener = socket.create_server(('', 1))\nos.wait() if os.fork() else threading.Event().wait()"
    scenario = declare({"a": script(source)}, 0.1, ask=ask, properties=[Progress()])
    record = annotate_run(run(Schedule("hosts", 0, (Call(0.1, "c1", "ask"),)), scenario), scenario)
    assert sum(f"{tmp_path}/project/main.py:3 in <module>" in line for line in record.failure.evidence.lines) == 2


@pytest.mark.parametrize(("running", "site"), [(False, "time.sleep(0.2)"), (True, "os.mkdir('done')")])
def test_a_hang_names_the_lock_and_the_line_at_which_its_holder_was_killed(script, running, site):
    @operation(final=True)
    def ask(_self, _client):
        try:
            socket.create_connection(("a", 1), timeout=1).close()
        except ConnectionRefusedError:
            raise Failed("refused") from None

    source = """
        import multiprocessing, os, time
        lock = multiprocessing.get_context("fork").Lock()  # another start method adds a child that tracks it
        if os.fork() == 0:
            with lock:
                time.sleep(0.2)
                os.mkdir('done')
        time.sleep(0.05)
        lock.acquire()
    """
    scenario = declare({"a": script(source)}, 0.3, ask=ask, properties=[Progress()])
    kill = Inject(
        0.1, faults.KillChild(target="a", running=running), Boundary(host="a", event="child:step", ordinal=1) if running else None
    )
    record = annotate_run(run(Schedule("hosts", 0, (kill,)), scenario), scenario)
    assert "waits for a multiprocessing.Lock" in "".join(record.failure.evidence.lines)
    assert site in record.strikes[0].sites["a"][0]


def test_a_call_that_blocks_in_the_kernel_is_unknown_and_named(script):
    record = play({"a": script("import os, time\ntime.sleep(7)\nos.mkfifo('pipe')\nopen('pipe')")}, seconds=8.0)
    assert record.status == "unknown"
    assert "on a did not yield: it waits in the system call openat" in record.verdicts[0].reason


def test_the_output_of_a_slow_turn_is_logged_when_the_turn_ends(script, monkeypatch):
    hosts = {"a": script("import time\ntime.sleep(1)\nprint('early')\nsum(range(20_000_000))\ntime.sleep(99)")}
    monkeypatch.setattr("killpoint.sim.processes.stuck.PATIENCE", 0.05)
    assert [(line.time, line.text) for line in play(hosts).logs] == [(1.0, "early")]


def test_the_summary_names_uvloop_and_what_such_a_host_lacks(script, tmp_path, monkeypatch):
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages/uvloop.py").write_text("raise SystemExit('the real one')")
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    record = play({"a": script("import asyncio, uvloop\nprint(uvloop.run(asyncio.sleep(1, 'slept')))")})
    assert printed(record) == ["slept"]
    tally = Tally()
    tally.add(record)
    assert [doubt.message for doubt in tally.doubts if doubt.severity == "note"] == [
        "Process hosts (a) get no memory faults, and no failing, full or lost disks.",
        "uvloop was replaced by asyncio's loop on a.",
    ]
