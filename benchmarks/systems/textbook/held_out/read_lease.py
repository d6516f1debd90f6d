"""A replica counts its read lease from the arrival of the grant, so it serves reads after the origin has let the lease expire.

Source: Mike Burrows, "The Chubby lock service for loosely-coupled distributed systems", OSDI 2006, section 2.8.
"""

from functools import partial

import trio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Linearizable, Register

REPLICAS = ("r1", "r2")
LEASE_SECONDS = 0.5
MARGIN_SECONDS = 0.05


async def origin(host: Host) -> None:
    """Grant read leases, and apply a write only after all leases have expired."""
    value = None
    leased_until = trio.current_time()
    applied: set[int] = set()
    while True:
        message = await host.receive()
        match message.body:
            case "lease":
                leased_until = trio.current_time() + LEASE_SECONDS
            case ("write", new_value) if new_value not in applied:
                await trio.sleep_until(leased_until)
                applied.add(new_value)
                value = new_value
        message.reply(value)


async def replica(host: Host, *, count_from_request: bool) -> None:
    """Serve reads from a local copy while its lease lasts."""
    value = None
    expires = trio.current_time()
    while True:
        message = await host.receive()
        asked_at = trio.current_time()
        if asked_at >= expires:
            try:
                value = await host.request("origin", "lease", timeout=1.0)
            except trio.TooSlowError:
                continue
            start = asked_at if count_from_request else trio.current_time()
            expires = start + LEASE_SECONDS - MARGIN_SECONDS
        message.reply(value)


class Good(Scenario):
    """A replica counts its lease from the time of its request."""

    hosts = {"origin": origin, **dict.fromkeys(REPLICAS, partial(replica, count_from_request=True))}  # noqa: RUF012
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        """Write `value` at the origin."""
        await client.request("origin", ("write", value), timeout=2.0)

    @operation()
    async def read(self, client: Client) -> object:
        """Read from a random replica."""
        return await client.request(client.random.choice(REPLICAS), "read", timeout=2.0)


class Bad(Good):
    """A replica counts its lease from the arrival of the reply."""

    hosts = {"origin": origin, **dict.fromkeys(REPLICAS, partial(replica, count_from_request=False))}  # noqa: RUF012
