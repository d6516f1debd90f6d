"""A release replaces a placeholder that returns with a service."""
# ruff: noqa: RUF012

from contextlib import suppress
from functools import partial

import pytest
import trio

from killpoint import Cluster, Scenario, faults, operation
from killpoint.cli import main


async def placeholder(_host):
    pass


async def answer(text, host):
    while True:
        (await host.receive()).reply(text)


async def listen(_host):
    await trio.serve_tcp(trio.aclose_forcefully, 80)


async def poll(host):
    while True:
        await trio.sleep(20)
        with suppress(Exception):
            await host.request("shop", None, timeout=1.0)


class Server(Scenario):
    hosts = {"mail": placeholder, "shop": partial(answer, "old")}
    versions = {"v2": dict.fromkeys(hosts, partial(answer, "new"))}
    tolerates = 2
    faults = faults.rolling_restarts()

    @operation(name=["shop"])
    async def read(self, client, name):
        return await client.request(name, None, timeout=1.0)


class Listener(Server):
    versions = {"v2": {"mail": listen}}


class Worker(Server):
    versions = {"v2": {"mail": poll}}


@pytest.mark.parametrize("name", ["Server", "Listener", "Worker"])
def test_the_search_passes(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert main(["explore", f"{__file__}:{name}", "--examples=2", "--seed=1", "--jobs=1"]) == 0


@pytest.mark.parametrize(("scenario", "text"), [(Server, "new"), (Listener, "old")])
def test_a_script_starts_the_service(scenario, text):
    with Cluster(scenario) as cluster:
        cluster.advance(1)
        cluster.inject(faults.RollingRestart(version="v2"))
        cluster.advance(3)
        cluster.restart("mail")
        assert cluster.call("read", name="shop") == text
        assert cluster.finish().record.status == "valid"
