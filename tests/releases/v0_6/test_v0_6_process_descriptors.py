"""A process host has as many descriptors as on Linux, whatever its number of threads."""

import resource
import shutil
import sys

import pytest

from killpoint import Scenario, Session, app

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="process hosts need Linux and a C compiler")

POOL = """
import os, threading
for _ in range(100):
    threading.Thread(target=threading.Event().wait, daemon=True).start()
files = [open(os.devnull) for _ in range(1020)]
"""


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


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 2048, reason="the real limit on open files is too low")
def test_threads_take_no_descriptors():
    check_pass(run(python(POOL)))


def test_a_leak_reaches_the_programs_own_limit():
    source = "import os, resource; resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64)); [os.dup(1) for _ in range(64)]"
    assert run(python(source)).failure.name == "NoCrash"
