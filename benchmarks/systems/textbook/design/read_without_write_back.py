"""A quorum read returns a value without writing it back, so a later read can return an older value.

Source: Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing Systems", JACM 1995, where a read has a second phase for
this reason. Kleppmann shows the anomaly in "Designing Data-Intensive Applications", 2017, chapter 9, "Linearizability and quorums".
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
    """A read stores its result on a majority before it returns."""

    hosts = dict.fromkeys(REPLICAS, replica)
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Linearizable(Register(0)),)
    writes_back = True

    @operation(value=unique, timeout=2)
    async def write(self, client: Client, value: int) -> None:
        """Store `value` under a counter higher than any completed write's."""
        counter, _ = await exchange(client, EMPTY)
        await exchange(client, (counter + 1, value))

    @operation(timeout=2)
    async def read(self, client: Client) -> int:
        """Return the newest value on a majority."""
        version = await exchange(client, EMPTY)
        if self.writes_back:
            await exchange(client, version)
        return version[1]


class Bad(Good):
    """A read has only one phase."""

    writes_back = False
