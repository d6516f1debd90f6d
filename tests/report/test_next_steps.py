"""A report shows the frames, loops and replies that lead on, and ends with questions that run as they are printed."""

import asyncio
import shlex
import socket
import subprocess
import sys
from contextlib import asynccontextmanager
from pathlib import Path
from wsgiref.simple_server import make_server

import pytest
import trio
from msgspec.structs import replace

from killpoint import Failed, Scenario, faults, operation
from killpoint.explore.explain.failure import explain_failure
from killpoint.report.failures.actions import add_actions
from killpoint.report.failures.fitting import fit_stacks
from killpoint.report.failures.places import fit_places
from killpoint.report.failures.story import Story
from killpoint.report.failures.timeline import fit_timeline
from killpoint.run.views import Timeline
from killpoint.sim.base.error_replies import ErrorReply
from killpoint.sim.base.frames import list_stack
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.processes.stacks import Frame, describe_wait
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


def report(scenario, *actions):
    record = run(Schedule(scenario="test", seed=1, actions=actions), scenario)
    return " ".join(" ".join(explain_failure(record, scenario).lines("Schedule")).split())


def test_a_short_stack_keeps_a_frame_of_each_package():
    files = ["/site-packages/net/a.py"] * 8 + ["/site-packages/pool/a.py"] * 8 + ["/app/main.py"] * 8
    lines = ["reason", *describe_wait([Frame(file, line, "f") for line, file in enumerate(files)], "")]
    rows = fit_stacks(lines, 6, [line.strip().removeprefix("at ").partition(":")[0] if line[0] == " " else None for line in lines])
    assert [row.split()[1] for row in rows[2:5]] == ["/site-packages/net/a.py:0", "/site-packages/pool/a.py:8", "/app/main.py:16"]


@pytest.mark.medium
@pytest.mark.parametrize("library", [trio, asyncio, None])
def test_a_spin_shows_the_loop_in_the_caller(library, monkeypatch):
    async def pause():
        if library is not None:
            await library.sleep(0)

    async def poll(host):
        while host.name != "ready":
            await pause()

    class Spinning(Scenario):
        hosts = {"web": poll}  # noqa: RUF012
        loop = (library or trio).__name__
        run_for = 1000.0

    monkeypatch.setattr("killpoint.sim.world.MAX_EVENTS", 100)
    if library is None:
        monkeypatch.setattr(watchdog, "limit", 0.3)
    record = run(Schedule(scenario="test", seed=1), Spinning)
    assert "in the loop `while host.name != 'ready'`" in record.failure.evidence.lines[-1]


def serve(host):
    def answer(_environ, respond):
        respond("200 OK" if host.incarnation == 1 else "503 Unavailable", [])
        return [b'{"cause": "pool closed\x1b[2J",\n "password": "x7Kq92mZp4Lw"}']

    make_server("", 80, answer).serve_forever(poll_interval=100)


class Shop(Scenario):
    hosts = {"web": serve}  # noqa: RUF012
    tolerates = 1
    recovery_time = 5

    @operation()
    def order(self, client):
        if client.http.post("http://web/", accept=503).is_error:
            raise Failed("refused")


ACTIONS = Call(0.1, "c1", "order", {}), Inject(0.3, faults.Kill("web", duration=0.1)), Call(0.6, "c1", "order", {})


@pytest.mark.medium
def test_a_refused_call_shows_its_body_once_and_gets_advice_that_fits():
    text = report(Shop, *ACTIONS)
    assert text.count('order got status 503: {"cause": "pool closed') == 1
    for unwanted in ("x7Kq92", "\x1b", "raise `Failed`"):
        assert unwanted not in text


def test_a_long_body_keeps_its_start():
    line = ErrorReply(500, b"first \xff" + b" word" * 300).describe("get")
    assert line.startswith("get got status 500: first")
    assert len(line) < 200


@pytest.mark.medium
def test_a_fault_is_shown_whole():
    record = run(Schedule(scenario="test", seed=1, actions=ACTIONS), Shop)
    detail = " ".join(f"word{number}" for number in range(40))
    record = replace(record, strikes=(replace(record.strikes[0], detail=detail),))
    assert detail in " ".join(" ".join(fit_timeline(add_actions(record, Story()), 0)).split())


def test_a_stack_keeps_the_callers_inside_a_library():
    files = ["/site-packages/db/wire.py"] * 8 + ["/site-packages/db/retry.py", "/app/main.py"]
    assert "retry.py:8" in "".join(describe_wait([Frame(file, line, "f") for line, file in enumerate(files)], ""))


def explain(scenario, actions=ACTIONS):
    return explain_failure(run(Schedule(scenario="test", seed=1, actions=actions), scenario, trace=True), scenario)


@pytest.mark.medium
def test_a_server_that_is_stuck_in_serve_forever_shows_its_read():
    class Silent(Shop):
        @operation()
        def order(self, client):
            if client.http.post("http://web/", accept=503).is_error:
                client.memory["silent"] = socket.create_connection(("web", 80))

    assert "waits in SocketIO.readinto" in report(Silent, *ACTIONS)


@pytest.mark.medium
def test_a_stuck_client_is_shown_also_on_the_page():
    async def count(host):
        while True:
            (await host.receive()).reply(host.incarnation)

    async def borrow(slots):
        await slots.acquire()

    class Leaking(Shop):
        hosts = {"web": count}  # noqa: RUF012
        clients_under_test = True

        @operation()
        async def order(self, client):
            slots = client.memory.setdefault("slots", trio.Semaphore(1))
            await borrow(slots)
            session = await client.request("web", "order", timeout=1)
            if client.memory.setdefault("session", session) == session:
                slots.release()

    found = explain(Leaking)
    assert "await slots.acquire()" in "".join(found.record.failure.evidence.lines)
    assert ".order" in "".join(fit_places(found.story, 13))  # it lacks the release
    assert any(place.function.endswith(".borrow") for place in found.story.places)
    page = Timeline(found.record, explain=lambda: found, file=Path("<i>.json")).html()
    assert "Waiting at test_next_steps.py" in page
    assert "&lt;i&gt;.json" in page


class Pool:
    def __init__(self):
        self.slots = asyncio.Semaphore(1)

    async def borrow(self):
        await self.slots.acquire()

    async def use(self, client):
        await client.request("web", "order", timeout=0.2)
        self.slots.release()


@pytest.mark.medium
def test_a_leak_is_shown_where_the_first_fault_caused_it():
    async def reply(host):
        while True:
            (await host.receive()).reply(None)

    class Leaking(Shop):
        hosts = {"web": reply}  # noqa: RUF012
        loop = "asyncio"
        clients_under_test = True

        @operation()
        async def order(self, client):
            pool = client.memory.setdefault("pool", Pool())
            await asyncio.create_task(pool.borrow())
            await pool.use(client)

    found = explain(Leaking, (*ACTIONS[:2], Call(0.31, "c1", "order", {})))
    assert " Pool.use on c1:" in "".join(fit_places(found.story, 13))
    assert "Pool.borrow" in [place.function for place in found.story.places]
    assert {type(line) for line in found.record.failure.evidence.lines} == {str}


async def limit_time(coroutine):
    return await asyncio.wait_for(coroutine, 0.5)


class ScopedPool:
    def __init__(self):
        self.slots = asyncio.Semaphore(1)

    async def take(self):
        await self.slots.acquire()

    @asynccontextmanager
    async def lend(self, has_task):
        await (limit_time(asyncio.create_task(self.take())) if has_task else self.take())
        yield
        self.slots.release()


@pytest.mark.medium
@pytest.mark.parametrize(("has_task", "cancels"), [(False, False), (True, False), (False, True)])
def test_a_leak_in_an_async_context_manager_is_shown(has_task, cancels):
    async def reply(host):
        while True:
            (await host.receive()).reply(None)

    class Leaking(Shop):
        hosts = {"web": reply}  # noqa: RUF012
        loop = "asyncio"
        clients_under_test = True

        @operation()
        async def order(self, client):
            async with client.memory.setdefault("pool", ScopedPool()).lend(has_task):
                await limit_time(client.request("web", "order", timeout=0.2))

    late = [Inject(0.0, faults.Cancellation(awaits=50))] * cancels
    found = explain(Leaking, (*late, *ACTIONS[:2], Call(0.31, "c1", "order", {})))
    assert {"ScopedPool.take", "ScopedPool.lend"} <= {frame.function for frame in found.record.failure.evidence.frames}
    assert " ScopedPool.lend on c1:" in "".join(fit_places(found.story, 13))
    assert "ScopedPool.take" in [place.function for place in found.story.places]


@pytest.mark.parametrize("resume", [anext, lambda rows: anext(rows, None), lambda rows: rows.aclose(), lambda rows: rows.athrow(OSError())])
def test_a_stack_passes_through_async_generators_and_await_methods(resume):
    class Delegating:
        def __await__(self):
            return asyncio.sleep(0).__await__()

    async def produce():
        try:
            yield
        finally:
            await Delegating()

    async def consume():
        rows = produce()
        await anext(rows)
        await resume(rows)

    coroutine = consume()
    coroutine.send(None)
    assert [frame.f_code.co_name for frame in list_stack(coroutine)][:3] == ["consume", "produce", "sleep"]
    with pytest.raises((StopIteration, StopAsyncIteration, OSError)):
        coroutine.send(None)


PROGRAM = """
import time

def divide(host):
    time.sleep(0.5)
    return 1 / 0

if __name__ == "__main__":
    divide(None)

from killpoint import Scenario, app

class Broken(Scenario):
    hosts = {"web": %s}
    run_for = 1.0
"""


@pytest.mark.slow
@pytest.mark.parametrize("program", ["divide", "app('broken.py', process=True)", "app('false', process=True)"])
def test_the_printed_question_runs(program, tmp_path: Path):
    def call(*words):
        return subprocess.run([sys.executable, "-m", *words], cwd=tmp_path, capture_output=True, text=True, check=False)

    (tmp_path / "broken.py").write_text(PROGRAM % program)
    (tmp_path / "it's $a.json").write_text('{"format": "killpoint.schedule/1", "scenario": "broken.py:Broken", "seed": 1, "actions": []}')
    text = call("killpoint", "run", "it's $a.json").stdout
    assert "no story" not in text
    words = shlex.split(text.splitlines()[-1].removeprefix("Ask:"))
    assert words[3:] == ["trace"]
    answer = call(*words)
    assert answer.returncode == 0, answer.stderr
