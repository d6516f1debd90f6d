"""Small scenarios for the tests of exploration."""

from typing import ClassVar

from hypothesis import strategies as st

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.properties import Linearizable, Register


async def store(host: Host) -> None:
    """Serve a register from one host.  A write with a ticket is applied once, however often it is delivered."""
    value, done = None, set()
    while True:
        message = await host.receive()
        match message.body:
            case ("write", new):
                value = new
                message.reply("ok")
            case ("write", new, ticket):
                if ticket not in done:
                    done.add(ticket)
                    value = new
                message.reply("ok")
            case ("read",):
                message.reply(value)


class OneServer(Scenario):
    """A register in the memory of one server, which is never killed."""

    hosts: ClassVar = {"n1": store}
    faults = faults.pauses()
    tolerates = 1
    mutants: ClassVar = {"deaf": "explore_scenarios:Deaf"}
    clients = 2
    properties: ClassVar = [Linearizable(Register())]

    @operation(value=st.integers(1, 9))
    async def write(self, client: Client, value: int) -> None:
        await client.request("n1", ("write", value, client.random.getrandbits(64)), timeout=1)

    @operation()
    async def read(self, client: Client) -> object:
        return await client.request("n1", ("read",), timeout=1)


async def deaf(host: Host) -> None:
    """Acknowledge writes without storing them durably."""
    while True:
        message = await host.receive()
        message.reply("ok" if message.body != ("read",) else None)


class Deaf(OneServer):
    """A server that does not persist acknowledged writes."""

    hosts: ClassVar = {"n1": deaf}


class Forgetful(OneServer):
    """The same server under kills, which lose its value."""

    faults = faults.kills()


class Rough(OneServer):
    """A scenario with many types of argument, many kinds of fault, a setting and kill points."""

    faults = faults.kills() | faults.power_losses() | faults.pauses() | faults.partitions() | faults.key_compromise()
    roles: ClassVar = ("leader",)
    keys: ClassVar = ("k1",)
    killpoints: ClassVar = ("before-answer",)
    settings: ClassVar = {"batch": (64, 1)}
    properties: ClassVar = []

    @operation(value=(1, 2, 3), word=st.sampled_from(["a", "b"]))
    async def put(self, client: Client, value: int, word: str) -> None:
        await client.request("n1", ("write", value), timeout=1)


async def mute(host: Host) -> None:
    """Receive messages and never reply."""
    while True:
        await host.receive()


class Silent(Scenario):
    """A server that never responds."""

    hosts: ClassVar = {"n1": mute}
    faults = faults.kills() | faults.key_compromise()
    keys: ClassVar = ("k1",)

    @operation()
    async def ask(self, client: Client) -> object:
        return await client.request("n1", "ask", timeout=0.1)


_told = iter(range(1, 10**9))  # runs cannot rewind it


class Leaky(Scenario):
    """A server whose replies depend on a global counter, so it fails only after an earlier run in the same process."""

    hosts: ClassVar = {"n1": store}
    properties: ClassVar = [Linearizable(Register())]

    @operation()
    async def read(self, client: Client) -> object:
        number = next(_told)
        value = await client.request("n1", ("read",), timeout=1)
        return value if number < 20 else "made up"
