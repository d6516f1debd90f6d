"""A stale read before the recovery phase does not fail `CounterFinal`."""
# ruff: noqa: RUF012

import pytest

from killpoint import Cluster, Scenario, operation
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


@pytest.mark.parametrize("balance", [0, 5, 10])
def test_a_stale_sum_is_unknown(balance):
    assert deposit_and_read(balance).record.status == "unknown"
