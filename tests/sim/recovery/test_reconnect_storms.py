"""A storm of reconnects ends the check of recovery only if calls go unanswered and the deadline is out of reach."""

# ruff: noqa: RUF012  # scenarios declare their hosts in class attributes

import os
import socket
import time
from contextlib import suppress
from pathlib import Path

import pytest

from killpoint import Scenario, faults, operation
from killpoint.sim.base.marks import BY_CHANCE, RECOVERY
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run
from killpoint.sim.workload import storms

pytestmark = pytest.mark.medium


@pytest.fixture(autouse=True)
def _small_storms(monkeypatch):
    monkeypatch.setattr(storms, "MOST_CONNECTIONS", 200)


def restart(*, attempts, pause=0.0, deadline=None):
    def front(host):
        for _ in range(attempts if host.incarnation > 1 else 0):
            with socket.socket() as link:
                link.connect_ex(("store", 7000))
            time.sleep(pause)
        while True:
            host.receive().reply(None)

    class Dialing(Scenario):
        hosts = {"front": front, "store": lambda host: host.receive()}
        tolerates = 1
        calm = 0.1
        recovery_time = deadline

        @operation(timeout=0.05)
        async def ping(self, client):
            await client.request("front", None, timeout=1)

    return run(Schedule("", 1, (Call(0.1, "c1", "ping", {}), Inject(0.5, faults.Kill(target="front", duration=1.0)))), Dialing)


def test_a_storm_is_named_in_the_same_words_each_time():
    [doubt] = restart(attempts=10**9).doubts
    assert (doubt.code, doubt.severity) == ("reconnect-storm", "unknown")
    assert "front made 2" in doubt.message
    assert "store:7000, while `ping` went unanswered" in doubt.message
    assert restart(attempts=10**9).doubts == (doubt,)


def test_a_storm_fails_if_the_deadline_is_within_reach():
    assert restart(attempts=10**9, deadline=0.6).failure.name == "NoHang"


@pytest.mark.parametrize(("attempts", "pause"), [(150, 0.0), (400, 0.05)])
def test_a_short_storm_or_a_paced_loop_recovers(attempts, pause):
    record = restart(attempts=attempts, pause=pause)
    assert (record.failure, record.doubts) == (None, ())


def test_a_storm_after_a_failed_fsync_counts_towards_a_warning():
    def front(host):
        with suppress(OSError), Path("log").open("wb", buffering=0) as log:
            while True:
                request = host.receive()
                log.write(b"x")
                os.fsync(log)
                request.reply(None)
        while True:
            with socket.socket() as link:
                link.connect_ex(("store", 7000))

    class Damaged(Scenario):
        hosts = {"front": front}
        outsiders = {"store": lambda host: host.receive()}
        calm = 0.1

        @operation(timeout=0.05)
        async def ping(self, client):
            await client.request("front", None, timeout=1)

    actions = Call(0.1, "c1", "ping", {}), Inject(0.5, faults.FsyncError(target="front")), Call(0.6, "c1", "ping", {})
    mark = run(Schedule("", 1, actions, budget="unlimited"), Damaged).marks[RECOVERY]
    assert "storm" in mark.reason
    assert (mark.is_excuse, mark.warn_after) == (True, BY_CHANCE)
