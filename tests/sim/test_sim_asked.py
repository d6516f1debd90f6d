"""The hosts that each call contacted, derived from the trace."""

from typing import ClassVar

import trio

from killpoint.sim.record import Record
from killpoint.sim.scenario import Client, Scenario, operation
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run
from killpoint.sim.workload.call_targets import ClientSendTrace


async def listen(host):
    """Serve a plain socket, without the Host protocol: read a byte and reply."""

    async def serve(stream):
        async with stream:
            while data := await stream.receive_some(10):
                await stream.send_all(data)

    await trio.serve_tcp(serve, 80)


class Rounds(Scenario):
    """Clients go from host to host."""

    hosts: ClassVar = dict.fromkeys(("n1", "n2", "n3", "n4", "n5"), listen)
    outsiders: ClassVar = {"elsewhere": listen}
    properties: ClassVar = []

    @operation(hosts=["n1"])
    async def go(self, client: Client, hosts: str) -> None:
        for name in hosts.split():
            stream = await trio.open_tcp_stream(name, 80)
            await stream.send_all(b"?")
            await stream.receive_some(1)
            await stream.aclose()

    @operation()
    async def keep(self, client: Client) -> None:
        """Send a request over a connection that is reused between calls."""
        if "stream" not in client.memory:
            client.memory["stream"] = await trio.open_tcp_stream("n4", 80)
        await client.memory["stream"].send_all(b"!")
        await client.memory["stream"].receive_some(1)

    @operation(final=True)
    async def audit(self, client: Client) -> None:
        client.send("n5", "audit")


def ran(*actions: Call) -> Record:
    schedule = Schedule("x", seed=1, actions=actions)
    record = run(schedule, Rounds, trace=True)
    assert run(schedule, Rounds, trace_to=ClientSendTrace()).asked == record.asked
    assert run(schedule, Rounds).asked == {}
    return record


def test_call_targets_are_in_order_of_first_contact_and_exclude_outsiders():
    record = ran(Call(0.1, "c1", "go", {"hosts": "n3 elsewhere n1 n3"}), Call(0.1, "c1", "keep"), Call(1.0, "c1", "go", {"hosts": "n2"}))
    assert record.missed == {1: "c1 was busy"}
    assert record.asked == {0: ("n3", "n1"), 2: ("n2",)}


def test_a_reused_connection_counts_for_each_call():
    assert ran(Call(0.1, "c1", "keep"), Call(0.5, "c1", "keep"), Call(1.0, "c1", "go", {"hosts": "n1"})).asked == {
        0: ("n4",),
        1: ("n4",),
        2: ("n1",),
    }
