"""A quorum write takes its timestamp from one replica, so it can be ordered before a write that has already completed.

Source: Lynch and Shvartsman, "Robust Emulation of Shared Memory Using Dynamic Quorum-Acknowledged Broadcasts", FTCS 1997, where each writer
first queries a quorum. Kingsbury, "The Trouble with Timestamps", 2013, describes the writes that are lost when timestamps are out of order.
"""

from typing import Any

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register

REPLICAS = ("r1", "r2", "r3")
MAJORITY = 2
EMPTY = (0, 0)  # a version is (counter, value), so the unique value breaks ties


async def replica(host: Host) -> None:
    """Keep the highest version offered, and answer every message with it."""
    version = EMPTY
    while True:
        message = await host.receive()
        phase, offered = message.body
        version = max(version, offered)
        message.reply((phase, version))


async def exchange(client: Client, offered: tuple[int, int], needed: int = MAJORITY) -> tuple[int, int]:
    """Offer a version to all replicas. Return the highest version among the first `needed` that answer."""
    phase = client.random.getrandbits(60)
    for name in REPLICAS:
        client.send(name, (phase, offered))
    versions: dict[str, tuple[int, int]] = {}
    while len(versions) < needed:
        message = await client.receive()
        body: Any = message.body
        if body[0] == phase:
            versions[message.sender] = body[1]
    return max(versions.values())


class Good(Scenario):
    """A write asks a majority for the highest counter."""

    hosts = dict.fromkeys(REPLICAS, replica)
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Linearizable(Register(0)),)
    counters_needed = MAJORITY

    @operation(value=unique, timeout=2)
    async def write(self, client: Client, value: int) -> None:
        """Choose the next counter, and store `value` on a majority."""
        counter, _ = await exchange(client, EMPTY, self.counters_needed)
        await exchange(client, (counter + 1, value))

    @operation(timeout=2)
    async def read(self, client: Client) -> int:
        """Return the newest value on a majority, after writing it back."""
        version = await exchange(client, EMPTY)
        await exchange(client, version)
        return version[1]


class Bad(Good):
    """A write trusts the first replica that answers."""

    counters_needed = 1
