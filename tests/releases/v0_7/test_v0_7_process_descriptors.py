"""A process host starts with a limit of 1,024 descriptors."""

import resource
import shutil
import sys

import pytest

from killpoint import Scenario, Session, app

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="process hosts need Linux and a C compiler")

FILLS = """
import errno, os, resource
assert resource.getrlimit(resource.RLIMIT_NOFILE) == (1024, 524288)
try:
    while True:
        last = os.dup(1)
except OSError as error:
    assert (error.errno, last) == (errno.EMFILE, 1023)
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
def test_the_last_descriptor_is_1023():
    check_pass(run(python(FILLS)))


def test_a_leak_is_a_crash():
    assert run(python("import os; files = [open(os.devnull) for _ in range(1030)]")).failure.name == "NoCrash"
