"""A fork server calls functions in the earlier state of the process, and holds none of its resources."""

import fcntl
import os
import select
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

from killpoint.properties._support.fork_server import ForkServer, NoAnswerError
from killpoint.properties.models.plain import origins

NUMBERS = []


def append(number):
    NUMBERS.append(number)
    return NUMBERS


@pytest.fixture
def start():
    servers = []
    yield lambda: servers.append(ForkServer()) or servers[-1]
    for server in servers:
        server.close()


def test_a_call_sees_neither_later_changes_nor_those_of_another_call(start, monkeypatch):
    server = start()
    monkeypatch.setitem(globals(), "NUMBERS", [9])
    assert [server.call(partial(append, number)) for number in (1, 2)] == [[1], [2]]


def test_a_local_class_and_a_large_value_are_sent(start):
    class Local:
        size = 7

    server = start()
    assert server.call(partial(getattr, Local, "size")) == 7
    assert server.call(partial(bytes, b"x" * 3_000_000)) == b"x" * 3_000_000


@pytest.mark.parametrize("function", [partial(os._exit, 1), partial(int, "x"), partial(id, threading.Lock())])
def test_a_call_without_a_result_leaves_the_server_usable(start, function):
    server = start()
    with pytest.raises(NoAnswerError):
        server.call(function)
    assert server.call(partial(abs, -1)) == 1


def test_the_server_reads_an_open_file_but_holds_no_lock_or_pipe(start, tmp_path):
    (path := tmp_path / "data").write_bytes(b"abc")
    reader, writer = os.pipe()
    with path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        server = start()
        assert server.call(partial(os.read, file.fileno(), 9)) == b"abc"
    os.close(writer)
    with path.open("rb") as file, os.fdopen(reader, "rb") as pipe:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert pipe.read() == b""


def interrupt_and_wait(fifo, caller):
    with fifo.open("wb"):
        os.kill(caller, signal.SIGUSR1)
        threading.Event().wait(60)


def test_an_interrupted_call_ends_its_child(start, tmp_path):
    os.mkfifo(fifo := tmp_path / "fifo")
    server, reader = start(), os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
    before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            server.call(partial(interrupt_and_wait, fifo, os.getpid()))
    finally:
        signal.signal(signal.SIGUSR1, before)
    with os.fdopen(reader, "rb") as pipe:
        assert select.select([pipe], [], [], 30)[0]


def test_threads_that_check_one_model_at_once_share_one_server(monkeypatch):
    both_are_forking = threading.Barrier(2, timeout=0.05)

    class SlowServer:
        def __init__(self):
            with suppress(threading.BrokenBarrierError):
                both_are_forking.wait()

    monkeypatch.setattr(origins, "ForkServer", SlowServer)
    monkeypatch.setattr(origins, "_origins", [])
    with ThreadPoolExecutor(2) as pool:
        first, second = pool.map(origins.find_origin, [SlowServer, SlowServer])
    assert first is second
