"""The search pauses a leader in the middle of its work until another host takes over."""

from contextlib import suppress
from typing import ClassVar

import pytest
import trio

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.explore.campaign import search
from killpoint.properties import NoDuplicates

LEASE = 0.4


async def lock(host: Host) -> None:
    """Grant the lease to the requester, unless another host has asked within the last `LEASE` seconds."""
    holder, expires = None, 0.0
    while True:
        message = await host.receive()
        if message.sender != holder and trio.current_time() < expires:
            message.reply(False)
            continue
        holder, expires = message.sender, trio.current_time() + LEASE
        message.reply(True)


async def store(host: Host) -> None:
    """Accept every write, without a fencing token."""
    kept = 0
    while True:
        message = await host.receive()
        kept = message.body if message.body is not None else kept
        message.reply(kept)


async def counter(host: Host) -> None:
    """Hand out numbers while the lease appears to be valid."""
    until = 0.0

    async def lead() -> None:
        nonlocal until
        while True:
            asked = trio.current_time()
            with trio.move_on_after(0.1):
                if await host.request("lock", "lease", timeout=1.0):
                    until = asked + LEASE
            host.observe(role="leader" if trio.current_time() < until else "standby")
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(lead)
        while True:
            message = await host.receive()
            if trio.current_time() >= until:
                message.reply(None)
                continue
            with suppress(trio.TooSlowError):
                number = 1 + await host.request("store", None, timeout=1.0)
                await host.killpoint("counted")
                await host.request("store", number, timeout=1.0)
                message.reply(number)


class Tickets(Scenario):
    """The textbook bug: a host that is paused past the end of its lease still writes."""

    hosts: ClassVar = {"a": counter, "b": counter, "lock": lock, "store": store}
    roles: ClassVar = ("leader", "standby")
    killpoints: ClassVar = ("counted",)
    faults = faults.kills() | faults.pauses() | faults.partitions()
    properties: ClassVar = [NoDuplicates(lambda op: (op.result,) if op.ok and op.result is not None else None, across=True)]

    @operation(timeout=1.0)
    async def ticket(self, client: Client) -> int | None:
        return await client.request(client.random.choice(("a", "b")), "ticket", timeout=1.0)


@pytest.mark.smoke
@pytest.mark.slow
def test_a_write_after_an_expired_lease_is_found_quickly() -> None:
    found = [search(Tickets, seed=seed, examples=400, nemesis="short-runs") for seed in range(3)]
    assert [record is not None and record.failure.name for record in found] == ["NoDuplicates(<lambda>)"] * 3
