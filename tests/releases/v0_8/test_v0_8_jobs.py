"""Without any declaration, a release waits for its job and not for a new service."""
# ruff: noqa: ASYNC110, RUF012

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.cli import main


async def nothing(_host):
    pass


async def not_deployed(_host):
    await trio.sleep_forever()


async def serve(host):
    schema = 1
    while True:
        message = await host.receive()
        schema = message.body or schema
        message.reply(schema)


async def new_web(host):
    assert await host.request("db", None, timeout=1.0) == 2, "the schema is old"
    await serve(host)


async def migrate(host):
    await trio.sleep(5)
    await host.request("db", 2, timeout=1.0)


async def migrate_once(host):
    assert await host.request("db", None, timeout=1.0) == 0, "the column exists"


async def wait_for_a_lock(host):
    while await host.request("db", None, timeout=1.0) != 0:
        await trio.sleep(5)


async def broken_search(host):
    await host.disk.read("index")
    await serve(host)


class Migration(Scenario):
    hosts = {"job": nothing, "web": serve}
    outsiders = {"db": serve}
    versions = {"v2": {"job": migrate, "web": new_web}}
    tolerates = 1
    recovery_time = 30
    message_noise = ()
    faults = faults.rolling_restarts()

    @operation()
    async def read(self, client):
        return await client.request("web", None, timeout=1.0)


class ForgottenMigration(Migration):
    versions = {"v2": {"job": nothing, "web": new_web}}


class FailingJob(Migration):
    versions = {"v2": {"job": migrate_once}}


class PollingJob(Migration):
    versions = {"v2": {"job": wait_for_a_lock}}


class NewService(Migration):
    hosts = {"search": not_deployed, "web": serve}
    versions = {"v2": {"search": serve}}


class ReturningPlaceholder(NewService):
    hosts = {"search": nothing, "web": serve}


class BrokenService(NewService):
    versions = {"v2": {"search": broken_search}}


@pytest.fixture
def explore(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")
    return lambda name, examples: main(["explore", f"{__file__}:{name}", f"--examples={examples}", "--seed=1", "--jobs=1"])


@pytest.mark.parametrize("name", ["Migration", "NewService", "ReturningPlaceholder"])
def test_a_sound_release_passes(explore, name):
    assert explore(name, 5) == 0


@pytest.mark.parametrize(
    ("name", "error"),
    [("ForgottenMigration", "the schema is old"), ("FailingJob", "the column exists"), ("BrokenService", "FileNotFoundError")],
)
def test_a_broken_release_fails(explore, capsys, name, error):
    assert explore(name, 50) == 1
    assert error in capsys.readouterr().out


def test_a_job_that_polls_for_ever_is_unknown(explore, capsys):
    assert explore("PollingJob", 3) == 2
    assert "Returns" in capsys.readouterr().out
