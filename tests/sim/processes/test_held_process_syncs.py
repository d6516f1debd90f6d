"""`overlaps` holds the sync of a process, and not the write before it."""

import socket

import pytest

from killpoint import Scenario, faults, operation
from killpoint.explore.generate import generate_named

pytestmark = pytest.mark.slow

SERVER = """
import os, socket, threading, time

def report_if_slow(name, call, *arguments):
    began = time.monotonic()
    call(*arguments)
    if time.monotonic() - began > 0.005:
        print("slow", name, flush=True)

def serve(connection):
    with connection:
        connection.recv(1)
        report_if_slow("write", os.write, log, b"x")
        report_if_slow("sync", os.fsync, log)
        connection.sendall(b"y")

log = os.open("log", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
listener = socket.create_server(("", 9000))
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],)).start()
"""


@pytest.mark.parametrize("mix", [faults.slow_disks(), faults.slow_disks(max_delay=0.5)], ids=["unlimited", "limited"])
def test_the_hold_slows_the_sync_itself(script, mix):
    class Log(Scenario):
        hosts = {"log": script(SERVER)}  # noqa: RUF012
        tolerates = 1
        faults = mix
        message_noise = ()

        @operation(timeout=3)
        def append(self, _client):
            with socket.create_connection(("log", 9000), timeout=2) as connection:
                connection.sendall(b"x")
                connection.recv(1)

    drawn = generate_named(Log, 1, 0, nemesis="overlaps")
    slow = {line.text for line in drawn.record.logs if line.text.startswith("slow")}
    assert "slow sync" in slow
    assert "slow write" not in slow
    assert any(name.startswith("sync") for name in drawn.held_steps.listed)
