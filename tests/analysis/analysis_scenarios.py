"""Small scenarios for the tests of tables, samples and plots."""

from typing import ClassVar

import trio

from killpoint import Call, Client, Host, Inject, Run, Scenario, Schedule, faults, operation, unique
from killpoint.properties import Linearizable, Register
from killpoint.sim.session import run

ELECTION = 0.25


async def memory(host: Host) -> None:
    """Serve a register that is lost when the process dies."""
    value = None
    while True:
        message = await host.receive()
        if message.body != "read":
            value = message.body
        message.reply(value)


class Volatile(Scenario):
    """Kills violate linearizability, and pauses do not."""

    hosts: ClassVar = {"n1": memory}
    faults = faults.kills() | faults.pauses()
    tolerates = 1
    clients = 1
    calm = 0.1
    properties: ClassVar = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client: Client, value: int) -> None:
        await client.request("n1", value, timeout=0.3)

    @operation()
    async def read(self, client: Client) -> object:
        return await client.request("n1", "read", timeout=0.3)


async def primary(host: Host) -> None:
    host.observe(role="leader")
    while True:
        host.send("n2", "beat")
        await trio.sleep(0.01)


async def standby(host: Host) -> None:
    """Take over ELECTION seconds after the last heartbeat."""
    host.observe(role="follower")
    with trio.CancelScope() as scope:
        while True:
            await host.receive()
            scope.deadline = trio.current_time() + ELECTION
    host.observe(role="leader")
    await trio.sleep_forever()


class Standby(Volatile):
    hosts: ClassVar = {"n1": primary, "n2": standby, "n3": memory}
    check_hangs = False  # the primary serves no clients
    roles: ClassVar = ("leader",)
    properties: ClassVar = []


def scripted(scenario: type[Scenario], *actions: Call | Inject) -> Run:
    return Run(run(Schedule(scenario.label(), 1, actions, budget="unlimited"), scenario, trace=True), scenario)


def lost_write() -> Run:
    kill = Inject(0.2, faults.Kill(target="n1", duration=0.1))
    return scripted(Volatile, Call(0.1, "c1", "write", {"value": 1}), kill, Call(0.5, "c1", "read"))
