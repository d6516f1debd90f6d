"""A process host uses System V semaphores and message queues."""

import shutil
import sys

import pytest

from killpoint import Scenario, Session, app

pytestmark = pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="process hosts need Linux and a C compiler")

LOCK = """
import ctypes, os, struct
libc, IPC_NOWAIT, SEM_UNDO, SETVAL = ctypes.CDLL(None), 0o4000, 0x1000, 16
lock = libc.semget(0, 1, 0o600)
try:
    libc.semctl(lock, 0, SETVAL, 1)
    if not os.fork():
        libc.semop(lock, struct.pack("3h", 0, -1, {flags}), 1)
        os._exit(0)
    os.wait()
    assert libc.semop(lock, struct.pack("3h", 0, -1, IPC_NOWAIT), 1) == 0
finally:
    libc.semctl(lock, 0, 0)
"""
QUEUE = """
import ctypes, struct
libc, sent, received = ctypes.CDLL(None), struct.pack("q3s", 1, b"job"), ctypes.create_string_buffer(11)
queue = libc.msgget(0, 0o600)
libc.msgsnd(queue, sent, 3, 0), libc.msgrcv(queue, received, 3, 0, 0), libc.msgctl(queue, 0, None)
assert received.raw == sent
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


def test_the_end_of_a_worker_frees_its_lock():
    check_pass(run(python(LOCK.format(flags="SEM_UNDO"))))


def test_a_lock_without_undo_is_a_bug():
    assert run(python(LOCK.format(flags="0"))).failure.name == "NoCrash"


def test_a_queue_delivers_a_message():
    check_pass(run(python(QUEUE)))
