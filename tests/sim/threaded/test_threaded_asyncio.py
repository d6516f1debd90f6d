"""The standard asyncio loop runs on a simulated host."""

import asyncio
import signal
import time

import pytest

from killpoint import Cluster, Failed, Scenario, Unknown, faults, operation, unique
from killpoint.explore.generate import generate
from killpoint.properties import Linearizable, Register
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.session import run


async def serve(host):
    value = b"0\n"

    async def answer(reader, writer):
        nonlocal value
        try:
            if (line := await reader.readline()).strip():
                value = line
            writer.write(await asyncio.to_thread(bytes, value))
        except ConnectionError:
            pass
        writer.close()

    await (await asyncio.start_server(answer, port=7000)).serve_forever()


class Cell(Scenario):
    loop = "asyncio"
    hosts = {"n1": serve}
    tolerates = 1
    faults = faults.pauses() | faults.packets()
    properties = (Linearizable(Register(0), functions=("read", "write")),)

    async def ask(self, line):
        try:
            reader, writer = await asyncio.open_connection("n1", 7000)
        except OSError as error:
            raise Failed("refused") from error
        writer.write(line)
        try:
            return int(await reader.readline())
        finally:
            writer.close()

    @operation(value=unique)
    async def write(self, client, value):
        await self.ask(b"%d\n" % value)

    @operation()
    async def read(self, client):
        return await self.ask(b"\n")

    @operation(weight=0, timeout=1.0)
    def oversleep(self, client):
        time.sleep(5)


@pytest.mark.medium
def test_both_carriers_give_the_same_passing_runs(monkeypatch):
    digests = []
    for carrier in ("greenlet", "real"):
        monkeypatch.setenv("KILLPOINT_THREADS", carrier)
        records = [run(generate(Cell, 1, number), Cell) for number in range(4)]
        assert [record.failure for record in records] == [None] * 4
        assert any(one.outcome == "ok" for record in records for one in record.history.operations)
        digests.append([record.digest for record in records])
    assert digests[0] == digests[1]


def test_a_plain_operation_that_times_out_is_unknown_and_its_client_goes_on(carrier):
    with Cluster(type("Late", (Cell,), {"waive": ["excused-stall"]})) as cluster:
        cluster.advance(0.1)
        with pytest.raises(Unknown, match="timed out"):
            cluster.call("oversleep", client="c1")
        assert cluster.call("read", client="c1") == 0


def test_mixing_plain_and_trio_operations_is_refused():
    with pytest.raises(ScenarioError, match='set `loop = "asyncio"`'):
        Cluster(type("Mixed", (Cell,), {"loop": "trio"}))


def test_each_host_has_its_own_loop_and_current_task(simulate):
    async def main(host):
        task, loop = asyncio.current_task(), asyncio.get_running_loop()
        time.sleep(1)  # the other host runs while this task is in the middle of a step
        await asyncio.sleep(1)
        host.observe(same=(asyncio.current_task(), asyncio.get_running_loop(), asyncio.all_tasks()) == (task, loop, {task}))

    assert [machine.observed for machine in simulate(main, main, loop="asyncio").machines.values()] == [{"same": True}] * 2


def test_a_world_can_be_stepped_from_a_running_loop(simulate):
    async def main(host):
        await asyncio.sleep(1)
        host.observe(done=True)

    async def notebook():
        task = asyncio.current_task()
        assert simulate(main, loop="asyncio").machines["n1"].observed == {"done": True}
        assert asyncio.current_task() is task

    asyncio.run(notebook())


def test_leftover_tasks_are_cancelled_in_the_same_order_whatever_their_addresses(simulate):
    def order(padding):
        seen, kept = [], []

        async def wait():
            try:
                await asyncio.sleep(100)
            finally:
                seen.append(asyncio.current_task().get_name())

        async def main(host):
            kept.extend([asyncio.create_task(wait()), *(asyncio.Future() for _ in range(padding))] for _ in range(30))
            await asyncio.sleep(1)

        simulate(main, loop="asyncio")
        return seen

    assert order(0) == order(3) == [f"Task-{number}" for number in range(2, 32)]


def test_the_host_interface_is_awaited_in_a_task(simulate):
    async def server(host):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(host.receive(), 0.5)
        message = await host.receive()
        await host.disk.append("log", message.body)
        await host.killpoint("written")
        message.reply(await host.disk.read("log"))

    async def client(host):
        await asyncio.sleep(1)
        host.observe(answer=await host.request("n1", b"entry", timeout=1))

    assert simulate(server, client, loop="asyncio").machines["n2"].observed == {"answer": b"entry"}


def test_a_busy_loop_lets_time_pass_and_a_signal_wakes_the_loop(simulate):
    async def main(host):
        timer, rang = asyncio.create_task(asyncio.sleep(0.002)), asyncio.Event()
        while not timer.done():
            await asyncio.sleep(0)
        asyncio.get_running_loop().add_signal_handler(signal.SIGALRM, rang.set)
        signal.alarm(3)
        await rang.wait()
        host.observe(at=round(host.world.now))

    assert simulate(main, loop="asyncio").machines["n1"].observed == {"at": 3}
