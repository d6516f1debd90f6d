"""A failure that needs a task order, a delay or a cancellation names the tasks and their `await` lines."""

import asyncio
from contextlib import suppress
from functools import partial
from typing import ClassVar

import pytest
import trio
from race_helpers import as_scenario, explain_decision, explain_one, list_interruptions, list_lines, list_variables

from killpoint import Scenario, operation
from killpoint.sim.faults import Cancellation
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

on_both_loops = pytest.mark.parametrize("loop", ["asyncio", "trio"])
LIBRARIES = {"asyncio": asyncio, "trio": trio}


async def gather(loop, **functions):
    if loop == "asyncio":
        await asyncio.gather(*(asyncio.create_task(function(), name=name) for name, function in functions.items()))
        return
    async with trio.open_nursery() as nursery:
        for name, function in functions.items():
            nursery.start_soon(function, name=name)


def list_sources(interleaving, actor):
    return [line.place.source for line in list_lines(interleaving) if line.actor == actor]


@on_both_loops
def test_a_failure_without_noise_shows_the_last_steps(loop):
    sleep = LIBRARIES[loop].sleep

    async def program():
        seats = [1]

        async def buy():
            if seats[0]:
                await sleep(0.001)
                seats[0] -= 1

        await gather(loop, ann=buy, bob=buy)
        assert seats == [0]

    scenario = as_scenario(program, loop)
    interleaving = explain_one(run(Schedule(scenario.reference, 0), scenario), scenario)
    assert list_variables(interleaving) == ["seats[0]"]
    assert [line.actor for line in list_lines(interleaving) if line.actor in ("ann", "bob")] == ["ann", "ann", "bob", "bob", "ann", "bob"]
    assert list_sources(interleaving, "bob") == ["if seats[0]:", "await sleep(0.001)", "seats[0] -= 1"]
    assert interleaving.free_threaded is None
    assert list_lines(interleaving)[-1].place.source == "assert seats == [0]"


def test_a_task_order_names_both_tasks_and_their_awaits():
    async def program():
        events = []

        async def create():
            await trio.sleep(0.005)
            events.append("created")

        async def ship():
            await trio.sleep(0.005)  # the same time
            events.append("shipped")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(create)
            nursery.start_soon(ship)
        assert events[0] == "created"

    interleaving = explain_decision(program, "trio", {"tasks": 0.5})
    (order,) = list_interruptions(interleaving)
    assert (order.kind, order.actor, order.ahead) == ("order", "create", ("ship",))
    assert "await trio.sleep(0.005)" in list_sources(interleaving, "create")
    assert "await trio.sleep(0.005)  # the same time" in list_sources(interleaving, "ship")
    assert list_variables(interleaving) == ["events"]


@on_both_loops
def test_a_late_timer_names_its_task(loop):
    sleep = LIBRARIES[loop].sleep

    async def program():
        tokens, seen = [], []

        async def refresh():
            await sleep(0.010)
            await sleep(0.005)
            tokens.append("fresh")

        async def read():
            await sleep(0.0185)
            seen.extend(tokens)

        await gather(loop, reader=read, refresher=refresh)
        assert seen

    interleaving = explain_decision(program, loop, {"timers": 0.7}, "timer")
    (timer,) = list_interruptions(interleaving)
    assert (timer.kind, timer.actor, timer.place.source) == ("timer", "refresher", "await sleep(0.010)")
    assert list_sources(interleaving, "reader")[-2:] == ["await sleep(0.0185)", "seen.extend(tokens)"]


@pytest.mark.medium
@on_both_loops
def test_a_slow_job_names_the_task_that_submitted_it(loop):
    to_thread = asyncio.to_thread if loop == "asyncio" else trio.to_thread.run_sync

    async def program():
        done = []

        def work(name):
            done.append(name)

        async def job(name, delay):
            await LIBRARIES[loop].sleep(delay)
            await to_thread(work, name)

        await gather(loop, second=partial(job, "b", 0.002), first=partial(job, "a", 0))
        assert done == ["a", "b"]

    interleaving = explain_decision(program, loop, {"jobs": 0.7}, "job")
    (job,) = list_interruptions(interleaving)
    assert (job.kind, job.actor, job.place.source) == ("job", "first", "await to_thread(work, name)")
    assert "await to_thread(work, name)" in list_sources(interleaving, "second")
    assert len([line for line in list_lines(interleaving) if line.kind == "thread" and line.writes == ("done",)]) == 2


@on_both_loops
def test_a_forced_timeout_shows_the_await_that_it_cancels(loop):
    sleep = LIBRARIES[loop].sleep

    async def program():
        slots = [1]

        async def query():
            slots.pop()
            await sleep(0.001)
            await sleep(0.002)
            slots.append(1)

        async def limited():
            if loop == "trio":
                with trio.move_on_after(0.05):
                    await query()
            else:
                with suppress(TimeoutError):
                    async with asyncio.timeout(0.05):
                        await query()

        await gather(loop, other=partial(sleep, 0), caller=limited)
        assert slots

    interleaving = explain_decision(program, loop, {"timers": 0.7}, "timeout")
    (timeout,) = list_interruptions(interleaving)
    assert (timeout.kind, timeout.actor) == ("timeout", "caller")
    assert timeout.origin.startswith("test_race_tasks.py:")
    cancelled = next(line for line in list_lines(interleaving) if line.raises.startswith("Cancelled"))
    assert cancelled.actor == "caller"
    assert cancelled.place.source.startswith("await sleep(")


@on_both_loops
def test_a_cancelled_operation_names_its_await(loop):
    sleep = LIBRARIES[loop].sleep

    async def serve(host):
        assert (await host.receive()).body == "commit"

    class Transfer(Scenario):
        hosts: ClassVar = {"bank": serve}

        @operation()
        async def transfer(self, client):
            body = "abort"
            try:
                await sleep(0.001)
                await sleep(0.002)
                body = "commit"
            finally:
                await client.send("bank", body)

    Transfer.loop = loop
    actions = Inject(0.0, Cancellation(awaits=2)), Call(0.1, "c1", "transfer")
    interleaving = explain_one(run(Schedule("Transfer", 0, actions=actions), Transfer), Transfer)
    (cancellation,) = list_interruptions(interleaving)
    assert (interleaving.host, cancellation.kind, cancellation.place.source) == ("c1", "cancellation", "await sleep(0.002)")
    assert 'await client.send("bank", body)' in list_sources(interleaving, cancellation.actor)


@on_both_loops
@pytest.mark.parametrize("after", [0.0, 0.001])
def test_a_cancelled_handler_names_its_task_and_await(loop, after):
    sleep = LIBRARIES[loop].sleep

    async def serve(host):
        slots = [1]

        async def handle(message):
            slots.pop()
            await sleep(0.001)
            await gather(loop, disk=partial(sleep, 0.005))
            slots.append(1)
            message.reply("ok")

        async with asyncio.TaskGroup() if loop == "asyncio" else trio.open_nursery() as group:
            while True:
                message = await host.receive()
                if loop == "asyncio":
                    group.create_task(handle(message))
                else:
                    group.start_soon(handle, message)

    class Pool(Scenario):
        hosts: ClassVar = {"pool": serve}

        @operation()
        async def ask(self, client):
            await client.request("pool", "ask", timeout=0.1)

    Pool.loop = loop
    actions = Inject(0.0, Cancellation(awaits=2, after=after, handler=True)), Call(0.1, "c1", "ask"), Call(0.5, "c1", "ask")
    interleaving = explain_one(run(Schedule("Pool", 0, actions=actions), Pool), Pool)
    (cancellation,) = list_interruptions(interleaving)
    assert (interleaving.host, cancellation.kind) == ("pool", "cancellation")
    assert "handle" in cancellation.actor
    assert cancellation.place.source.startswith(("await asyncio.gather", "async with trio.open_nursery"))
    assert any(line.raises for line in list_lines(interleaving) if line.actor == cancellation.actor)
    assert "slots.pop()" in list_sources(interleaving, cancellation.actor)
