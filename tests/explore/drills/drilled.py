"""Small systems for drills: a primary that fails over, and one that does not."""

import trio

from killpoint import Client, Drill, Host, Scenario, ends, faults, observes, operation, planted, unique
from killpoint.properties import Durable

NODES = ("n1", "n2", "n3")


async def replica(host: Host) -> None:
    """Run a replica.  The first live host is the primary, and it replicates each value to all live hosts before acknowledging."""
    values: set[int] = set()
    alive = dict.fromkeys(host.peers, 0.0)
    order = sorted((host.name, *host.peers))
    leads = False

    async def watch() -> None:
        nonlocal leads
        while True:
            for peer in host.peers:
                host.send(peer, ("alive",))
            now = trio.current_time()
            first = next(name for name in order if name == host.name or now - alive[name] < 0.3)
            if now > 0.3 and leads is not (first == host.name):
                leads = not leads
                host.observe(role="primary" if leads else "replica")
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        while True:
            message = await host.receive()
            match message.body:
                case ("alive",):
                    alive[message.sender] = trio.current_time()
                case ("copy", tuple(news)):
                    values.update(news)
                case ("add", int(value)) if leads:
                    values.add(value)
                    for peer in host.peers:
                        host.send(peer, ("copy", tuple(sorted(values))))
                    message.reply("done")
                case ("add", _):
                    message.reply("not me")
                case "all":
                    message.reply(tuple(sorted(values)))


class Store(Scenario):
    """A set of numbers that is copied to every replica."""

    hosts = dict.fromkeys(NODES, replica)
    roles = ("primary", "replica")
    faults = faults.kills()
    properties = (Durable("add", "everything"),)
    mutants = planted(__name__, "Lonely")
    calm = 1.0

    @operation(value=unique, timeout=3.0)
    async def add(self, client: Client, value: int) -> None:
        """Retry until a host accepts the value."""
        while True:
            for server in client.servers:
                with trio.move_on_after(0.1):
                    if await client.request(server, ("add", value), timeout=1.0) == "done":
                        return
            await trio.sleep(0.05)

    @operation(final=True)
    async def everything(self, client: Client) -> tuple[int, ...]:
        """Read the contents of the last replica."""
        found = await client.request(client.servers[-1], "all", timeout=1.0)
        assert isinstance(found, tuple)
        return found


async def alone(host: Host) -> None:
    """Run a replica that never fails over and never replicates."""
    host.observe(role="primary" if host.name == "n1" else "replica")
    values: set[int] = set()
    while True:
        message = await host.receive()
        match message.body:
            case ("add", int(value)) if host.name == "n1":
                values.add(value)
                message.reply("done")
            case ("add", _):
                message.reply("not me")
            case "all":
                message.reply(tuple(sorted(values)))


class Lonely(Store):
    """No host takes over, and nothing is replicated.

    Minimal trigger: 1 action (an add).
    """

    minimal = 1
    hosts = dict.fromkeys(NODES, alone)


class Planned(Lonely):
    """The same system with one drill that expects the outage, and one whose symptom never appears."""

    drills = (
        Drill("outage", faults.Kill(target="n1", duration=4.0), expected="adds have no answer", sign=ends("add", "info")),
        Drill("refusal", faults.Pause(target="n1", duration=1.0), expected="adds are refused", sign=ends("add", "fail", "read-only")),
    )


def broken(_record: object) -> str | None:
    """A custom check that raises an exception."""
    raise KeyError("no such thing")


class Crashing(Store):
    """A scenario with a drill whose check raises an exception."""

    drills = (Drill("broken", faults.Pause(target="n2", duration=0.5), checks={"something": broken}),)


class Roleless(Store):
    """A scenario without roles."""

    roles = ()


class Brief(Store):
    """A scenario with a short crash drill, for tests of real runs."""

    drills = (Drill("node-crash", faults.Kill(target="primary", duration=0.6), sign=observes("others", role="primary")),)
