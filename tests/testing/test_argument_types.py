"""Arguments keep their types in a saved schedule and in a script's actions, without any annotation."""
# ruff: noqa: RUF012

from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import Enum
from uuid import UUID

import pytest

import killpoint
from killpoint import Call, Cluster, Inject, PropertyFailedError, Scenario, faults, operation
from killpoint.cli import main

pytestmark = pytest.mark.medium


class Tier(Enum):
    FREE = 1
    GOLD = 2


@dataclass(frozen=True)
class Paid:
    number: object


ORDER = Paid((b"\x00\xff", Decimal("1.50"), UUID(int=7), date(2030, 1, 2), frozenset({Tier.GOLD}), 2**70))


async def start_once(host):
    assert not await host.disk.exists("pid"), "a stale file"
    await host.disk.write("pid", b"1")
    await echo(host)


async def echo(host):
    while True:
        message = await host.receive()
        message.reply(message.body)


class Shop(Scenario):
    hosts = {"shop": echo}
    faults = faults.kills()
    refused = None

    @operation(order=[ORDER], tier=list(Tier))
    async def buy(self, client, order, tier):
        assert await client.request("shop", order, timeout=1.0) == ORDER
        if tier is self.refused:
            raise LookupError("no price for this tier")


class BrokenShop(Shop):
    refused = Tier.GOLD


class CannotRestart(Shop):
    hosts = {"shop": start_once}


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")


def test_a_failure_that_needs_its_types_replays(tmp_path):
    assert main(["explore", f"{__file__}:BrokenShop", "--examples=50", "--seed=1", "--jobs=1"]) == 1
    (path,) = tmp_path.glob(".killpoint/*.json")
    assert "LookupError" in killpoint.load(path, BrokenShop).record.failure.reason
    assert killpoint.load(path, Shop).record.failure is None


def apply_actions(scenario):
    with Cluster(scenario) as cluster:
        cluster.apply(Inject(1.0, faults.Kill(target="shop", duration=1.0)))
        cluster.apply(Call(3.0, "c1", "buy", {"order": ORDER, "tier": Tier.FREE}))
        assert cluster.now == 3.0
        cluster.advance(1)
        assert [each.outcome for each in cluster.history.operations] == ["ok"]


def test_applied_actions_happen_at_their_times():
    apply_actions(Shop)


def test_an_applied_kill_exposes_a_bug():
    with pytest.raises(PropertyFailedError, match="a stale file"):
        apply_actions(CannotRestart)
