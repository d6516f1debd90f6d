"""A report masks the value of a setting whose name resembles a module."""
# ruff: noqa: RUF012

import pytest

from killpoint import Cluster, Scenario, operation

PHRASE = "winter_garden_lantern"


async def refuse(host):
    raise ValueError(f"cannot handle {(await host.receive()).body}")


def test_a_setting_in_a_message_is_masked():
    class Settings(Scenario):
        hosts = {"store": refuse}

        @operation()
        async def configure(self, client):
            await client.request("store", ("put", "db.credentials", PHRASE), timeout=1)

    with pytest.raises(AssertionError, match="credentials") as raised, Cluster(Settings) as cluster:
        cluster.call("configure")
    assert PHRASE not in str(raised.value)
