"""Scripts clone a host and restore its disk, and a system recovers through the calls that it gets."""
# ruff: noqa: RUF012

import os
import time
import uuid
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from killpoint import Cluster, Scenario, Unknown, faults, operation
from killpoint.properties import Agreement


def lock(host):
    holder, until, term = None, 0.0, 0
    while True:
        message = host.receive()
        if message.body != holder and time.monotonic() > until:
            holder, term = message.body, term + 1
        if message.body == holder:
            until = time.monotonic() + 3
        message.reply(term if message.body == holder else None)


def clone_worker(*, leases_by_name):
    def worker(host):
        process = uuid.uuid4().hex
        while True:
            with suppress(TimeoutError):
                if term := host.request("lock", host.name if leases_by_name else process, timeout=0.1):
                    host.observe(holder=(term, process))
            time.sleep(0.3)

    class Lease(Scenario):
        hosts = {"w1": worker}
        outsiders = {"lock": lock}
        tolerates = 1
        faults = faults.twins(hosts=["w1"])
        properties = [Agreement("holder")]

    with Cluster(Lease) as cluster:
        cluster.advance(1)
        cluster.inject(faults.Twin("w1", duration=1.0))
        cluster.advance(2)


def test_a_lease_of_a_process_survives_a_twin():
    clone_worker(leases_by_name=False)


def test_a_twin_renews_the_lease_of_a_name():
    with pytest.raises(AssertionError, match="Agreement"):
        clone_worker(leases_by_name=True)


def witness(host):
    highest = 0
    while True:
        message = host.receive()
        highest = max(highest, message.body)
        message.reply(highest)


def restore_signer(*, asks_witness):
    def signer(host):
        file = Path("number")
        number = int(file.read_text()) if file.exists() else 0
        if asks_witness:
            number = host.request("witness", number, timeout=1)
        while True:
            number += 1
            file.write_text(str(number))
            os.sync()
            host.request("witness", number, timeout=1)
            host.observe(signed=(number, uuid.uuid4().hex))
            time.sleep(0.3)

    class Numbers(Scenario):
        hosts = {"signer": signer}
        outsiders = {"witness": witness}
        tolerates = 1
        faults = faults.disk_rollbacks(hosts=["signer"])
        properties = [Agreement("signed")]

    with Cluster(Numbers) as cluster:
        cluster.advance(1)
        cluster.inject(faults.DiskRollback("signer", duration=1.0))
        cluster.advance(2)


def test_a_witness_makes_up_for_an_old_disk():
    restore_signer(asks_witness=True)


def test_an_old_disk_repeats_a_number():
    with pytest.raises(AssertionError, match="Agreement"):
        restore_signer(asks_witness=False)


async def database(host):
    while True:
        (await host.receive()).reply(host.incarnation)


def restart_database(*, stale_calls, fails_every):
    """Let every so many calls fail after a restart, until `stale_calls` have failed.  Return the codes of the run's doubts."""

    async def web(host):
        left, calls = stale_calls, 0
        while True:
            message = await host.receive()
            calls += 1
            with suppress(trio.TooSlowError):
                is_stale = await host.request("db", None, timeout=0.2) > 1 and left > 0 and calls % fails_every == 0
                left -= is_stale
                message.reply(not is_stale)

    class Pool(Scenario):
        hosts = {"web": web, "db": database}
        tolerates = 1
        faults = faults.kills(hosts=["db"])
        message_noise = ()
        waive = ["no-properties"]

        @operation()
        async def work(self, client):
            if not await client.request("web", None, timeout=1):
                raise Unknown("stale")

    with Cluster(Pool) as cluster:
        cluster.call("work")
        cluster.inject(faults.Kill("db", duration=0.5))
        cluster.advance(1)
        return [doubt.code for doubt in cluster.finish().record.doubts]


def test_the_probes_use_up_stale_connections():
    assert restart_database(stale_calls=10, fails_every=1) == []


def test_a_burst_of_calls_lets_a_system_catch_up():
    assert restart_database(stale_calls=200, fails_every=2) == ["stuck-operation"]


def test_a_system_that_never_catches_up_fails():
    with pytest.raises(AssertionError, match="NoHang"):
        restart_database(stale_calls=float("inf"), fails_every=1)
