"""A gateway replaces its revocation list with an older list from a lagging mirror, and accepts a revoked key again.

Source: Justin Samuel et al., "Survivable Key Compromise in Software Update Systems", CCS 2010 (replay of old metadata).
"""

from functools import partial

import trio

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import RevocationEnforced

MIRRORS = ("mirror1", "mirror2")
KEYS = ("k1", "k2", "k3", "k4", "k5", "k6")


async def authority(host: Host) -> None:
    """Add keys to the revocation list, and push the list to the mirrors after each change and once a second."""
    revoked: tuple[str, ...] = ()
    while True:
        with trio.move_on_after(1.0):
            message = await host.receive()
            if message.body not in revoked:
                revoked += (message.body,)
            message.reply("ok")
        for name in MIRRORS:
            host.send(name, revoked)


async def mirror(host: Host) -> None:
    """Serve the newest list.  The list only grows, so its length is its version."""
    revoked: tuple[str, ...] = ()
    while True:
        message = await host.receive()
        if message.body == "fetch":
            message.reply(revoked)
        elif len(message.body) > len(revoked):
            revoked = message.body


async def gateway(host: Host, *, check_version: bool) -> None:
    """Refresh the list from a random mirror before each check, and use the last list if the mirror does not answer."""
    revoked: tuple[str, ...] = ()
    while True:
        message = await host.receive()
        with trio.move_on_after(0.2):
            fetched = await host.request(host.random.choice(MIRRORS), "fetch", timeout=1.0)
            if len(fetched) > len(revoked) or not check_version:
                for key in fetched[len(revoked) :]:
                    host.observe(revoked=key)
                revoked = fetched
        key, _ = message.body
        verdict = "rejected" if key in revoked else "accepted"
        host.observe(**{verdict: message.body})
        message.reply(verdict)


class Good(Scenario):
    """The gateway ignores a list that is older than its own."""

    hosts = {"authority": authority, **dict.fromkeys(MIRRORS, mirror), "gateway": partial(gateway, check_version=True)}  # noqa: RUF012
    faults = faults.partitions() | faults.pauses() | faults.delays()
    properties = (RevocationEnforced(per_host=True),)

    @operation(key=KEYS)
    async def revoke(self, client: Client, key: str) -> None:
        """Revoke `key` at the authority."""
        await client.request("authority", key, timeout=1.0)

    @operation(key=KEYS, token=unique)
    async def present(self, client: Client, key: str, token: int) -> object:
        """Sign a new token with `key`, and return the gateway's verdict."""
        client.observe(signed=(key, token))
        return await client.request("gateway", (key, token), timeout=1.0)


class Bad(Good):
    """The gateway trusts the list that it fetched last."""

    hosts = {**Good.hosts, "gateway": partial(gateway, check_version=False)}  # noqa: RUF012
