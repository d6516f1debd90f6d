"""A cancellation reaches the tasks of a host that serve a request, and no other task."""

import asyncio
import inspect
import socket
from contextlib import suppress
from random import Random

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.explore.generate import generate
from killpoint.properties import Progress
from killpoint.report.text import failing_lines, run_lines
from killpoint.sim.codec import decode, encode
from killpoint.sim.faults import chosen
from killpoint.sim.schedule import Call, Inject, Noise, Schedule
from killpoint.sim.session import run

PORT = 8000


async def use_slot(library, slots, fixed):
    await slots.acquire()
    try:
        await library.sleep(0.005)
    except BaseException:
        if fixed:
            slots.release()
        raise
    slots.release()


LEAKS_AT = inspect.getsourcelines(use_slot)[1] + 3


def make_scenario(library, server, ask):
    class Server(Scenario):
        hosts = {"srv": server}  # noqa: RUF012
        loop = library.__name__
        properties = (Progress(),)

        @operation(final=True, weight=1, timeout=1.0)
        async def call(self, client):
            assert await ask(client) == "ok"

    return Server


def request(client):
    return client.request("srv", "ask", timeout=0.5)


def messages_on_asyncio(fixed):
    async def server(host):
        slots = asyncio.Semaphore(1)

        async def handle(message):
            await use_slot(asyncio, slots, fixed)
            message.reply("ok")

        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(handle(await host.receive()))

    return make_scenario(asyncio, server, request)


def messages_on_trio(fixed):
    async def server(host):
        slots = trio.Semaphore(1)

        async def handle(reply):
            with trio.fail_after(60):
                async with trio.open_nursery() as children:
                    children.start_soon(use_slot, trio, slots, fixed)
            reply("ok")

        async with trio.open_nursery() as nursery:
            while True:
                nursery.start_soon(handle, (await host.receive()).reply)

    return make_scenario(trio, server, request)


async def ask_on_asyncio(client, data=b"?"):
    reader, writer = await asyncio.open_connection("srv", PORT)
    try:
        writer.write(data)
        return (await reader.read()).decode()[-2:]
    finally:
        writer.close()


def ask_by_http(client):
    return ask_on_asyncio(client, b"GET / HTTP/1.1\r\nHost: srv\r\nConnection: close\r\n\r\n")


async def ask_on_trio(client):
    async with await trio.open_tcp_stream("srv", PORT) as stream:
        await stream.send_all(b"?")
        return b"".join([part async for part in stream]).decode()


def streams_on_asyncio(fixed):
    async def server(host):
        slots = asyncio.Semaphore(1)

        async def handle(reader, writer):
            await reader.read(1)
            await use_slot(asyncio, slots, fixed)
            writer.write(b"ok")
            writer.close()

        await (await asyncio.start_server(handle, "srv", PORT)).serve_forever()

    return make_scenario(asyncio, server, ask_on_asyncio)


def sockets_on_asyncio(fixed):
    async def server(host):
        slots, loop = asyncio.Semaphore(1), asyncio.get_running_loop()

        async def handle(connection):
            with connection:
                await loop.sock_recv(connection, 1)
                await use_slot(asyncio, slots, fixed)
                await loop.sock_sendall(connection, b"ok")

        with socket.create_server(("srv", PORT)) as listener:
            listener.setblocking(False)
            async with asyncio.TaskGroup() as group:
                while True:
                    group.create_task(handle((await loop.sock_accept(listener))[0]))

    return make_scenario(asyncio, server, ask_on_asyncio)


def streams_on_trio(fixed):
    async def server(host):
        slots = trio.Semaphore(1)

        async def handle(stream):
            await stream.receive_some()
            await use_slot(trio, slots, fixed)
            await stream.send_all(b"ok")

        await trio.serve_tcp(handle, PORT, host="srv")

    return make_scenario(trio, server, ask_on_trio)


def with_anyio(library, fixed):
    anyio = pytest.importorskip("anyio")

    async def server(host):
        slots = library.Semaphore(1)

        async def handle(stream):
            async with stream:
                await stream.receive()
                await use_slot(library, slots, fixed)
                await stream.send(b"ok")

        await (await anyio.create_tcp_listener(local_host="srv", local_port=PORT)).serve(handle)

    return make_scenario(library, server, ask_on_trio if library is trio else ask_on_asyncio)


def anyio_on_asyncio(fixed):
    return with_anyio(asyncio, fixed)


def anyio_on_trio(fixed):
    return with_anyio(trio, fixed)


def with_aiohttp(fixed):
    web = pytest.importorskip("aiohttp.web")

    async def server(host):
        slots = asyncio.Semaphore(1)

        async def handle(_request):
            await use_slot(asyncio, slots, fixed)
            return web.Response(text="ok")

        application = web.Application()
        application.router.add_get("/", handle)
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, "srv", PORT).start()
        await asyncio.Event().wait()

    return make_scenario(asyncio, server, ask_by_http)


def with_fastapi(fixed):
    fastapi, uvicorn = pytest.importorskip("fastapi"), pytest.importorskip("uvicorn")

    async def server(host):
        slots, application = asyncio.Semaphore(1), fastapi.FastAPI()

        @application.get("/")
        async def handle(background: fastapi.BackgroundTasks):
            await use_slot(asyncio, slots, fixed)
            background.add_task(use_slot, asyncio, slots, False)  # no caller can cancel this
            return fastapi.Response("ok")

        await uvicorn.Server(uvicorn.Config(application, host="srv", port=PORT, log_config=None, http="h11")).serve()

    return make_scenario(asyncio, server, ask_by_http)


SERVERS = [messages_on_asyncio, messages_on_trio, streams_on_asyncio, sockets_on_asyncio, streams_on_trio, anyio_on_asyncio, anyio_on_trio]
SERVERS += [pytest.param(make, marks=pytest.mark.slow) for make in (with_aiohttp, with_fastapi)]
CALLS = tuple(Call(0.2 * number, f"c{number}", "call") for number in (1, 2, 3))


def cancel_each_await(scenario, noise=Noise()):  # noqa: B008
    for after in (0.0, 0.001):
        for awaits in range(1, 7):
            fault = faults.Cancellation(awaits=awaits, after=after, handler=True)
            yield run(Schedule("server", awaits, (Inject(0.1, fault), *CALLS), noise=noise), scenario)


@pytest.mark.smoke("with_aiohttp")
@pytest.mark.parametrize("make", SERVERS)
def test_a_slot_that_a_cancelled_handler_leaks_is_found_with_its_line(make):
    record = next(record for record in cancel_each_await(make(False)) if record.failure)
    assert record.failure.name == "Progress"
    (strike,) = record.strikes
    assert (strike.hosts, strike.cancelled.file, strike.cancelled.line) == (("srv",), __file__, LEAKS_AT)
    assert strike.cancelled.task
    assert f"cancelled {strike.cancelled.task} at test_handler_cancellation.py:{LEAKS_AT} in use_slot" in "\n".join(run_lines(record))


@pytest.mark.medium
@pytest.mark.parametrize("make", SERVERS)
def test_a_server_that_releases_its_slot_passes(make):
    records = list(cancel_each_await(make(True), Noise(tasks=0.3, timers=0.3, jobs=0.3)))
    assert [record.failure for record in records if record.failure] == []
    assert sum(record.strikes[0].struck for record in records) >= 4


def assert_never_cancelled(library, server, cancelled_in=()):
    records = list(cancel_each_await(make_scenario(library, server, request)))
    assert [record.failure for record in records if record.failure] == []
    assert {record.strikes[0].cancelled.function for record in records if record.strikes[0].struck} == set(cancelled_in)


@pytest.mark.parametrize("library", [asyncio, trio])
def test_the_main_task_is_not_cancelled(library):
    async def server(host):
        slots = library.Semaphore(1)
        while True:
            message = await host.receive()
            await use_slot(library, slots, False)
            message.reply("ok")

    assert_never_cancelled(library, server)


@pytest.mark.parametrize("wrap", [asyncio.create_task, asyncio.shield, asyncio.gather, lambda work: asyncio.wait_for(work, 5)])
def test_a_task_that_the_main_task_awaits_is_not_cancelled(wrap):
    async def server(host):
        slots = asyncio.Semaphore(1)

        async def handle(message):
            await use_slot(asyncio, slots, False)
            message.reply("ok")

        while True:
            await wrap(handle(await host.receive()))

    assert_never_cancelled(asyncio, server)


@pytest.mark.medium
def test_shielded_and_background_work_on_asyncio_is_not_cancelled():
    async def server(host):
        slots = asyncio.Semaphore(1)

        async def commit(message):
            await use_slot(asyncio, slots, False)

        async def handle(message):
            group.create_task(commit(message))
            await asyncio.shield(commit(message))
            message.reply("ok")

        async with asyncio.TaskGroup() as group:
            while True:
                group.create_task(handle(await host.receive()))
                group.create_task(use_slot(asyncio, slots, False))

    assert_never_cancelled(asyncio, server, ["handle"])


@pytest.mark.medium
def test_shielded_and_background_work_on_trio_is_not_cancelled():
    async def server(host):
        slots = trio.Semaphore(1)

        async def commit(message):
            await use_slot(trio, slots, False)

        async def handle(message):
            nursery.start_soon(commit, message)
            with trio.CancelScope(shield=True):
                await commit(message)
            await trio.sleep(0.002)
            message.reply("ok")

        async with trio.open_nursery() as nursery:
            while True:
                nursery.start_soon(handle, await host.receive())
                nursery.start_soon(use_slot, trio, slots, False)

    assert_never_cancelled(trio, server, ["handle"])


@pytest.mark.parametrize("library", [asyncio, trio])
def test_anyio_keeps_its_shields_and_the_other_tasks_of_the_group(library):
    anyio = pytest.importorskip("anyio")

    async def server(host):
        slots = library.Semaphore(1)

        async def handle(message):
            with anyio.CancelScope(shield=True):
                await use_slot(library, slots, False)
            await library.sleep(0.002)
            message.reply("ok")

        async with anyio.create_task_group() as group:
            while True:
                group.start_soon(handle, await host.receive())

    assert_never_cancelled(library, server, ["handle"])


@pytest.mark.parametrize(("library", "make"), [(asyncio, asyncio.TaskGroup), (trio, trio.open_nursery)])
def test_a_handler_is_cancelled_where_it_only_yields(library, make):
    async def handle(message):
        await library.sleep(0)
        message.reply("ok")

    async def server(host):
        async with make() as group:
            while True:
                message = await host.receive()
                if library is trio:
                    group.start_soon(handle, message)
                else:
                    group.create_task(handle(message))

    record = next(cancel_each_await(make_scenario(library, server, request)))
    assert [str(operation.outcome) for operation in record.history.operations] == ["info", "ok", "ok", "ok"]


@pytest.mark.slow
@pytest.mark.parametrize("make", [messages_on_asyncio, streams_on_trio])
def test_drawn_cancellations_find_the_leak_and_only_the_leak(make):
    def count_failures(fixed):
        scenario = type("Drawn", (make(fixed),), {"faults": faults.cancellations(handlers=True)})
        return sum(run(generate(scenario, 0, number), scenario).failure is not None for number in range(15))

    assert count_failures(False) > 0
    assert count_failures(True) == 0


def test_an_error_in_the_cleanup_of_a_trio_handler_is_not_swallowed():
    async def handle(message):
        try:
            await trio.sleep(0.01)
        except trio.Cancelled:
            raise LookupError from None
        message.reply("ok")

    async def server(host):
        async with trio.open_nursery() as nursery:
            while True:
                nursery.start_soon(handle, await host.receive())

    assert "LookupError" in "\n".join(failing_lines(next(cancel_each_await(make_scenario(trio, server, request)))))


@pytest.mark.medium
def test_a_connection_that_waits_for_its_next_request_is_not_cancelled():
    async def handle(reader, writer):
        with suppress(ConnectionError):
            while await reader.read(1):
                writer.write(b"ok")
                writer.write_eof()

    async def server(host):
        await (await asyncio.start_server(handle, "srv", PORT)).serve_forever()

    assert not any(record.strikes[0].struck for record in cancel_each_await(make_scenario(asyncio, server, ask_on_asyncio)))


def test_only_the_operation_whose_connection_broke_ends_unknown():
    record = next(cancel_each_await(streams_on_asyncio(True)))
    ends = [(str(event.outcome), event.error) for event in record.history if hasattr(event, "outcome")]
    assert ends == [("info", "a handler was cancelled"), ("ok", None), ("ok", None), ("ok", None)]


def test_a_mix_cancels_handlers_only_if_asked():
    def draw(mix):
        return {mix[0][1](Random(seed), faults.Cast(("a",))).handler for seed in range(20)}

    assert draw(faults.cancellations(handlers=True)) == {False, True}
    assert draw(faults.cancellations()) == {False}
    assert draw(faults.cancellations(operations=False, handlers=True)) == {True}
    assert draw(chosen("cancellation", faults.Cast(("a",)), faults.cancellations(handlers=True))) == {False, True}
    assert draw(chosen("cancellation", faults.Cast(("a",)), faults.kills())) == {False}
    with pytest.raises(ValueError, match="would cancel nothing"):
        faults.cancellations(operations=False)


def test_the_cancellation_of_a_handler_is_saved():
    schedule = Schedule("server", 0, (Inject(0.1, faults.Cancellation(handler=True)),))
    assert decode(encode(schedule).encode(), "file").schedule == schedule
