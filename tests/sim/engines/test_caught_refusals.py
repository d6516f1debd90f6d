"""A failure after a call that the simulator has refused is unknown, because the call works in production."""

import contextlib
import os
import select
import socket
import subprocess
import sys
import threading
import time

import pytest

from killpoint import Cluster, Scenario, Session
from killpoint.report.campaigns.stats import Tally
from killpoint.report.handled import find_error_doubts
from killpoint.sim.interpose.packages.libpq import system
from killpoint.sim.sqlite import library
from killpoint.testing.errors import UndecidedError

CALLS = {
    "os.fork": lambda: os.fork(),  # noqa: PLW0108  # looked up in the host
    "subprocess.Popen": lambda: subprocess.run([sys.executable], check=False),
    "socket.socket(AF_UNIX, SOCK_STREAM)": lambda: socket.socket(socket.AF_UNIX),
    "os.putenv": lambda: os.putenv("NAME", "value"),
}


def failing_after(call, **members):
    def main(host):
        with contextlib.suppress(RuntimeError, OSError):
            call()
        raise ValueError("the job is lost")

    return type("Jobs", (Scenario,), {"hosts": {"a": main}, **members})


@pytest.mark.parametrize("name", CALLS)
def test_a_failure_after_a_caught_refusal_is_unknown_and_names_both(name):
    record = Session(failing_after(CALLS[name])).finish()
    (verdict,) = record.verdicts
    assert (verdict.name, verdict.status) == ("NoRefusal", "unknown")
    assert verdict.reason.startswith(f"{name} is not simulated")
    assert "NoCrash failed" in verdict.reason
    assert Session(failing_after(CALLS[name], tolerated_refusals=[name])).finish().status == "invalid"


@pytest.mark.parametrize(("tolerated", "codes"), [((), ["refused-call"]), (("os.putenv",), ["refused-call"]), (("os.fork",), [])])
def test_only_a_refusal_that_is_not_tolerated_gives_a_warning(tolerated, codes):
    def main(_host):
        with contextlib.suppress(RuntimeError, OSError):
            os.fork()

    tally = Tally()
    tally.add(Session(type("Forks", (Scenario,), {"hosts": {"a": main}, "tolerated_refusals": tolerated})).finish())
    assert [doubt.code for doubt in find_error_doubts(tally.errors)] == codes


def test_an_error_that_a_real_kernel_may_give_casts_no_doubt():
    assert Session(failing_after(lambda: os.openpty())).finish().status == "invalid"  # noqa: PLW0108


def accept():
    with socket.create_server(("", 7000)) as server:
        server.accept()


def wrap_refusal():
    try:
        os.openpty()
    except OSError as error:
        raise ValueError("no terminal") from error


def wait_for_thread():
    done = threading.Event()
    threading.Thread(target=lambda: (time.sleep(1), done.set()), daemon=True).start()
    done.wait()


def calling_under_trio(call, **members):
    async def main(_host):
        call()

    return type("Calls", (Scenario,), {"hosts": {"a": main}, **members})


@pytest.mark.parametrize(
    ("call", "remedy"),
    [
        (CALLS["os.fork"], "process=True"),
        (CALLS["os.putenv"], "--escapes warn"),
        (accept, "trio.to_thread.run_sync"),
        (lambda: select.select([], [], []), "process=True"),
        (wait_for_thread, "process=True"),
        (wrap_refusal, "use os.pipe"),
        (lambda: socket.socket(fileno=0), "open it in the host's program"),
        (lambda: open("a", opener=lambda *_: 0).close(), "open it in the host's program"),
        (lambda: system._fopen(None, b"a", b"w"), "process=True"),
    ],
)
def test_a_refusal_that_ends_the_program_is_unknown_and_gives_the_remedy(call, remedy):
    (verdict,) = Session(calling_under_trio(call, tolerated_refusals=["os.fork"])).finish().verdicts
    assert (verdict.name, verdict.status) == ("NoRefusal", "unknown")
    assert remedy in verdict.reason
    assert "test_caught_refusals.py:" in verdict.reason


def test_a_wait_that_no_thread_could_end_is_the_crash_of_the_program():
    assert Session(calling_under_trio(lambda: threading.Event().wait())).finish().status == "invalid"


def test_such_a_failure_does_not_pass_in_a_test():
    with pytest.raises(UndecidedError, match=r"os\.fork is not simulated"), Cluster(failing_after(CALLS["os.fork"])) as cluster:
        cluster.advance(1)


def test_a_closed_descriptor_is_the_crash_of_the_program():
    def reuse():
        with socket.socket() as closed:
            number = closed.fileno()
        socket.socket(fileno=number)

    assert Session(calling_under_trio(reuse)).finish().status == "invalid"


def test_an_unsupported_build_of_sqlite_is_unknown(monkeypatch):
    monkeypatch.setattr(library, "Library", lambda: {}["layout"])
    assert Session(calling_under_trio(library.load.__wrapped__)).finish().status == "unknown"
