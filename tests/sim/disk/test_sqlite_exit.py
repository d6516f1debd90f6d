"""A connection of apsw that is still open at the end does not crash the interpreter."""

import subprocess
import sys

import pytest

SCRIPT = """
import ctypes, gc
from killpoint import Scenario, Session, sqlite

async def serve(host):
    connection = sqlite.connect("app.db")
    connection.execute("pragma journal_mode = wal; create table items (name)").fetchall()
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(connection))  # as the stack of a killed thread can
    await host.receive()

session = Session(type("Store", (Scenario,), {"hosts": {"db": serve}}))
session.advance_to(1)
print(session.finish().status)
gc.freeze()  # as the command line does
"""


@pytest.mark.medium
def test_the_interpreter_exits_with_0():
    pytest.importorskip("apsw")
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, "valid\n"), done.stderr
