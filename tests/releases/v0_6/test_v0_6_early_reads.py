"""A script's last read decides `CounterFinal` without a final operation."""
# ruff: noqa: RUF012

import pytest

from killpoint import Cluster, PropertyFailedError, Scenario, operation
from killpoint.properties import CounterFinal


def deposit_and_read(balance):
    async def bank(host):
        while True:
            (await host.receive()).reply(balance)

    class Account(Scenario):
        hosts = {"bank": bank}
        properties = [CounterFinal()]

        @operation(amount=[5, 10])
        async def add(self, client, amount):
            await client.request("bank", amount, timeout=1.0)

        @operation()
        async def read(self, client):
            return await client.request("bank", None, timeout=1.0)

    with Cluster(Account) as cluster:
        cluster.call("add", amount=5)
        cluster.call("add", amount=10)
        cluster.call("read")
        return cluster.finish()


def test_the_right_sum_is_valid():
    assert deposit_and_read(15).record.status == "valid"


@pytest.mark.parametrize("balance", [7, 20])
def test_an_impossible_sum_fails(balance, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(PropertyFailedError, match="CounterFinal"):
        deposit_and_read(balance)
