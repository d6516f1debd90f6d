"""A vault with two bugs.  `IS_FIXED` repairs them."""
# ruff: noqa: RUF012

from contextlib import suppress
from dataclasses import dataclass

import trio

from killpoint import KeyTheft, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Linearizable, Register, RevocationEnforced

IS_FIXED = False


@dataclass(frozen=True, eq=False)
class Label:
    """A value whose own `__eq__` ignores case."""

    text: str

    def __eq__(self, other):
        return isinstance(other, Label) and self.text.lower() == other.text.lower()

    def __hash__(self):
        return hash(self.text.lower())


async def keep_value(host):
    value, seen = None, set()
    while True:
        message = await host.receive()
        if message.body is not None and not (IS_FIXED and message.body in seen):
            value = message.body
            seen.add(value)
        message.reply(value)


class Vault(Scenario):
    """A write is sent again after a second, and its first copy may still land."""

    hosts = {"vault": keep_value}
    faults = faults.delays()
    message_noise = ()
    properties = [Linearizable(Register())]

    @operation(value=unique, timeout=5)
    async def write(self, client, value):
        for _ in range(2):
            with suppress(trio.TooSlowError):
                await client.request("vault", value, timeout=1)
                return
        raise Unknown("no reply")

    @operation(final=True, weight=1)
    async def read(self, client):
        return await client.request("vault", None, timeout=2)


async def issue_keys(host):
    key = 1
    while True:
        message = await host.receive()
        if message.body == ("revoke", key):
            key += 1
        message.reply(key)


async def guard_door(host):
    key = None
    while True:
        message = await host.receive()
        if IS_FIXED:
            key = None
        if key is None:
            with suppress(trio.TooSlowError):
                key = await host.request("issuer", "key", timeout=0.05)
        message.reply(message.body == key)


class Door(KeyTheft):
    """The door never asks for the key a second time."""

    hosts = {"issuer": issue_keys, "door": guard_door}
    verifiers, revokers = ["door"], ["issuer"]
    tolerates = 1
    run_for = 2.0
    faults = faults.key_compromise()
    properties = [RevocationEnforced(within=0.3)]

    async def steal(self, host, _name):
        key = await host.request("issuer", "key", timeout=0.2)
        return key, key

    async def present(self, host, verifier, _key_id, secret, _claim):
        return await host.request(verifier, secret, timeout=0.2)

    async def revoke(self, host, revoker, key_id):
        await host.request(revoker, ("revoke", key_id), timeout=0.2)
