"""A release waits for its job, and unread damage is doubted."""
# ruff: noqa: RUF012

import pytest
import trio

from killpoint import Cluster, Scenario, faults, operation
from killpoint.cli import main


async def nothing(_host):
    pass


async def store(host):
    await host.disk.write("log", b"started")
    schema = 1
    while True:
        message = await host.receive()
        schema = message.body or schema
        message.reply(schema)


async def new_web(host):
    assert await host.request("db", None, timeout=1.0) == 2
    await store(host)


async def migrate(host):
    await trio.open_tcp_listeners(9100)  # for metrics
    await trio.sleep(5)
    await host.request("db", 2, timeout=1.0)


async def hang(_host):
    await trio.sleep_forever()


class Migration(Scenario):
    hosts = {"job": nothing, "web": store}
    outsiders = {"db": store}
    versions = {"v2": {"job": migrate, "web": new_web}}
    tolerates = 1
    recovery_time = 30
    faults = faults.rolling_restarts()
    waive = ["no-properties"]

    @operation()
    async def read(self, client):
        return await client.request("web", None, timeout=1.0)


class Hangs(Migration):
    versions = {"v2": {"job": hang}}


class UnreadDamage(Migration):
    hosts = {"web": store}
    versions = {}
    faults = faults.bit_rot()


@pytest.fixture
def explore(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda name, *options: main(["explore", f"{__file__}:{name}", "--examples=1", "--seed=1", "--jobs=1", *options])


@pytest.mark.parametrize(("name", "code"), [("Migration", 0), ("UnreadDamage", 2)])
def test_a_strict_search(explore, name, code):
    assert explore(name, "--strict") == code


def test_a_job_that_hangs_is_unknown(explore):
    assert explore("Hangs") == 2


def test_a_script_waits_for_the_job():
    with Cluster(Migration) as cluster:
        cluster.advance(1)
        cluster.inject(faults.RollingRestart(version="v2"))
        assert cluster.finish().record.status == "valid"
