"""A daemon in a simulated host, for deterministic tests without ports or waiting."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from killpoint.model.statehouse.client import Statehouse
from killpoint.model.statehouse.daemon import live
from killpoint.model.statehouse.settings import Settings
from killpoint.sim.host import Host
from killpoint.sim.world import World

SETTINGS = Settings(listen_addr="0.0.0.0:50051", data_dir="/data")
Client = Callable[[Host, Statehouse], Awaitable[None]]


async def server(host: Host) -> None:
    lines: list[str] = []

    def log(line: str) -> None:
        lines.append(line)
        host.observe(log=tuple(lines))

    await live(SETTINGS, log=log, create=True)


def client(act: Client, **options: Any) -> Callable[[Host], Awaitable[None]]:
    """Return a host program that runs a function with a client, and observes its completion."""

    async def program(host: Host) -> None:
        async with Statehouse("server:50051", **options) as statehouse:
            await act(host, statehouse)
        host.observe(done=True)

    return program


def world(programs: Mapping[str, Callable[[Host], Awaitable[None]]], *, seconds: float = 20.0) -> World:
    """Run a server and these hosts for a while."""
    made = World({"server": server, **programs}, seed=1, trace=True)
    made.boot()
    if seconds:
        made.advance(seconds)
        check(made)
    return made


def check(made: World) -> None:
    """Assert that no host failed and that all finished."""
    assert [event.detail["message"] for event in made.event_log.trace if event.kind == "crash"] == []
    assert [line for line in made.machines["server"].observed.get("log", ()) if "defect" in line] == []
    for name, machine in made.machines.items():
        assert name == "server" or machine.observed.get("done"), f"{name} has not ended: {machine.observed}"
