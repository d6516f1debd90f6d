"""A program that works without System V semaphores and message queues names them in `tolerated_refusals`."""

import shutil
import sys

import pytest

from killpoint import Scenario, Session, app

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="process hosts need Linux and a C compiler")

PROBES = """
import ctypes
libc = ctypes.CDLL(None)
available = libc.semget(0, 1, 0o600) >= 0, libc.msgget(0, 0o600) >= 0, libc.mq_open(b"/jobs", 0) >= 0
"""
CALLS = ("semget", "msgget", "mq_open")


def run(program, **settings):
    session = Session(type("Service", (Scenario,), {"hosts": {"web": program}, **settings}))
    session.advance_to(2)
    return session.finish()


def python(source):
    return app("python", args=["-c", f"{source}\nimport time; print('done'); time.sleep(1e6)"], process=True, preload=False)


def check_pass(record):
    assert record.status == "valid", record.verdicts
    assert "done" in [line.text for line in record.logs]
    assert not record.doubts
    assert not record.errors


def test_tolerated_calls_leave_no_doubt():
    check_pass(run(python(PROBES), tolerated_refusals=CALLS))


def test_a_later_bug_fails_only_if_the_refusals_are_tolerated():
    program = python(PROBES + "raise KeyError")
    assert run(program, tolerated_refusals=CALLS).failure.name == "NoCrash"
    assert run(program).status == "unknown"
