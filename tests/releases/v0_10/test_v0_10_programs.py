"""`overlaps` runs on request, a script reads its write, and a machine's `inject_at` holds a message."""
# ruff: noqa: RUF012

from hypothesis import settings
from hypothesis.stateful import run_state_machine_as_test

from killpoint import Boundary, Cluster, ClusterMachine, Scenario, faults, machine, nemeses, operation, unique
from killpoint.properties import Linearizable, Register


async def keep_value(host):
    value = None
    while True:
        message = await host.receive()
        if message.body is not None:
            value = message.body
        message.reply(value)


class Cell(Scenario):
    hosts = {"db": keep_value}
    faults = faults.delays()
    message_noise = ()
    properties = [Linearizable(Register())]

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", value, timeout=1)

    @operation(final=True, weight=1)
    async def read(self, client):
        return await client.request("db", None, timeout=1)


def test_a_correct_system_passes_the_overlaps():
    class Overlapped(Cell):
        nemesis = nemeses.overlaps

    run_state_machine_as_test(machine(Overlapped), settings=settings(max_examples=6, database=None))


def test_a_script_reads_its_write():
    with Cluster(Cell) as cluster:
        cluster.call("write", value=7)
        assert cluster.call("read") == 7


def test_a_machine_holds_a_message_by_hand():
    class Writer(ClusterMachine):
        scenario = Cell
        call_write = None

    state = Writer()
    state.start()
    state.inject_at((faults.Delay(target="db", seconds=0.5, duration=0.0001), Boundary("c1", "send")))
    state.cluster.call("write", value=1)
    assert state.cluster.now > 0.5
    assert state.cluster.call("read") == 1
    state.teardown()
