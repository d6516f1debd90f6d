"""Annotated arguments and nested `unique` values return from a saved failure as they were."""
# ruff: noqa: RUF012

from enum import Enum

import pytest

import killpoint
from killpoint import Scenario, faults, operation, unique
from killpoint.cli import main


class Tier(Enum):
    FREE = 1
    GOLD = 2


async def take_orders(host):
    while True:
        message = await host.receive()
        message.reply(message.body)


class Shop(Scenario):
    hosts = {"shop": take_orders}
    faults = faults.kills()
    refused = None

    @operation(order=[(unique, ("tea", "jam"))], tier=list(Tier), token=[b"\x00\xff"])
    async def buy(self, client, order, tier: Tier, token: bytes):
        reply = await client.request("shop", (order, tier, token), timeout=1.0)
        assert reply == ((int(order[0]), ("tea", "jam")), Tier(tier.value), b"\x00\xff")
        if tier is self.refused:
            raise LookupError("no price for this tier")


class BrokenShop(Shop):
    refused = Tier.GOLD


@pytest.fixture
def explore(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return lambda name, examples: main(["explore", f"{__file__}:{name}", f"--examples={examples}", "--seed=1", "--jobs=1"])


def test_the_values_arrive(explore):
    assert explore("Shop", 5) == 0


def test_a_failure_that_needs_its_types_replays(explore, tmp_path):
    assert explore("BrokenShop", 50) == 1
    (path,) = tmp_path.glob(".killpoint/*.json")
    assert "LookupError" in killpoint.load(path, BrokenShop).record.failure.reason
    assert killpoint.load(path, Shop).record.failure is None
