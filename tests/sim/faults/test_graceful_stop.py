"""A graceful stop sends SIGTERM, kills after the grace period, and restarts the host."""

import _thread
import asyncio
import atexit
import os
import signal
import sys
import threading
import time
from pathlib import Path

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.explore.generate import generate
from killpoint.properties.history import Incident
from killpoint.sim.schedule import Boundary, Inject, Schedule
from killpoint.sim.session import run

STOP = faults.GracefulStop(target="n1", duration=0.5)


def scenario_of(program, event_loop="trio", names=("n1",)):
    class Service(Scenario):
        hosts = dict.fromkeys(names, program)
        loop = event_loop
        tolerates = 1
        faults = faults.rolling_restarts() | faults.graceful_stops()

        @operation()
        def idle(self, client):
            pass

    return Service


def play(program, *actions, **options):
    return run(Schedule("test", 1, actions), scenario_of(program, **options))


def story(record, host="n1"):
    events = [event for event in record.history if isinstance(event, Incident) and event.host == host]
    return [(event.kind, round(event.time, 2)) for event in events if event.kind != "start"]


def begin_job():
    assert not Path("busy").exists(), "the last job was cut short"
    Path("busy").touch()


def end_job():
    Path("busy").unlink()


def with_flag(_host):
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    while not stopping.is_set():
        begin_job()
        time.sleep(0.4)
        end_job()


def with_returned_main_thread(_host):
    stopping = threading.Event()

    def work():
        while not stopping.is_set():
            begin_job()
            time.sleep(0.4)
            end_job()

    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    threading.Thread(target=work).start()


def with_blocked_signal(_host):
    while True:
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        begin_job()
        time.sleep(0.4)
        end_job()
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


async def with_asyncio(_host):
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    while not stopping.is_set():
        begin_job()
        await asyncio.sleep(0.4)
        end_job()


async def with_trio(_host):
    async def work():
        while True:
            await trio.lowlevel.checkpoint_if_cancelled()
            with trio.CancelScope(shield=True):
                begin_job()
                await trio.sleep(0.4)
                end_job()

    with trio.open_signal_receiver(signal.SIGTERM) as signals:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(work)
            await anext(signals)
            nursery.cancel_scope.cancel()


def careless_thread(_host):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    while True:
        begin_job()
        time.sleep(0.4)
        end_job()


async def careless_asyncio(_host):
    while True:
        begin_job()
        await asyncio.sleep(0.4)
        end_job()


async def careless_trio(_host):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    while True:
        begin_job()
        await trio.sleep(0.4)
        end_job()


CORRECT = [(with_flag, "trio"), (with_returned_main_thread, "trio"), (with_asyncio, "asyncio"), (with_trio, "trio")]


@pytest.mark.parametrize(("program", "event_loop"), CORRECT)
def test_a_handler_finishes_its_job_and_the_host_restarts(program, event_loop):
    record = play(program, Inject(1.0, STOP), event_loop=event_loop)
    assert story(record) == [("sigterm", 1.0), ("exit", 1.2), ("restart", 1.7)]
    assert record.strikes[0].ended == pytest.approx(1.7, abs=0.01)
    assert record.failure is None


@pytest.mark.medium
@pytest.mark.parametrize(("program", "event_loop"), [*CORRECT, (with_blocked_signal, "trio")])
def test_a_correct_shutdown_holds_under_drawn_faults(program, event_loop):
    scenario = scenario_of(program, event_loop, names=("n1", "n2"))
    records = [run(generate(scenario, 1, number, where=()), scenario) for number in range(6)]
    assert [record.failure for record in records] == [None] * 6
    assert any(kind == "sigterm" for record in records for kind, _ in story(record))


@pytest.mark.parametrize(("program", "event_loop"), [(careless_thread, "trio"), (careless_asyncio, "asyncio"), (careless_trio, "trio")])
@pytest.mark.parametrize("fault", [STOP, faults.RollingRestart()])
def test_a_shutdown_that_abandons_its_job_is_found(program, event_loop, fault):
    assert "the last job was cut short" in str(play(program, Inject(1.0, fault), event_loop=event_loop).failure)


def sleep_for_ever(_host):
    time.sleep(1e6)


def test_a_program_without_a_handler_dies_at_once_and_does_not_crash():
    record = play(sleep_for_ever, Inject(1.0, STOP))
    assert story(record) == [("sigterm", 1.0), ("kill", 1.0), ("restart", 1.5)]
    assert record.failure is None


def resend_sigterm():
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.raise_signal(signal.SIGTERM)


def interrupt():
    raise KeyboardInterrupt


@pytest.mark.parametrize("on_trio", [False, True])
@pytest.mark.parametrize(
    ("leave", "kind"),
    [
        (sys.exit, "exit"),
        (lambda: sys.exit(143), "exit"),
        (lambda: os._exit(0), "exit"),
        (resend_sigterm, "exit"),
        (lambda: sys.exit(1), "crash"),
        (lambda: 1 / 0, "crash"),
        (interrupt, "crash"),
    ],
)
def test_only_an_unclean_exit_after_sigterm_is_a_crash(leave, kind, on_trio):
    def blocking(_host):
        signal.signal(signal.SIGTERM, lambda *_: leave())
        time.sleep(1e6)

    async def awaiting(_host):
        signal.signal(signal.SIGTERM, lambda *_: leave())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep_forever)

    assert story(play(awaiting if on_trio else blocking, Inject(1.0, STOP)))[:2] == [("sigterm", 1.0), (kind, 1.0)]


@pytest.mark.parametrize("status", [0, 143])
def test_an_exit_from_a_handler_waits_for_the_other_threads(status):
    def program(host):
        with_returned_main_thread(host)
        stop_working = signal.getsignal(signal.SIGTERM)
        signal.signal(signal.SIGTERM, lambda *_: (stop_working(), sys.exit(status)))
        time.sleep(1e6)

    assert story(play(program, Inject(1.0, STOP))) == [("sigterm", 1.0), ("exit", 1.2), ("restart", 1.7)]


def test_an_exit_from_a_handler_unwinds_through_trio_run():
    def program(host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        begin_job()
        try:
            trio.run(trio.sleep_forever)
        finally:
            end_job()

    record = play(program, Inject(1.0, STOP))
    assert story(record) == [("sigterm", 1.0), ("exit", 1.0), ("restart", 1.5)]
    assert record.failure is None


@pytest.mark.parametrize("status", [0, 143])
@pytest.mark.parametrize(("sleep", "event_loop"), [(time.sleep, "asyncio"), (asyncio.sleep, "asyncio"), (trio.sleep, "trio")])
def test_an_exit_from_a_handler_runs_the_exit_hooks(sleep, event_loop, status):
    async def program(_host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(status))
        begin_job()
        atexit.register(end_job)
        await sleep(1e6)

    assert story(play(program, Inject(1.0, STOP), event_loop=event_loop)) == [("sigterm", 1.0), ("exit", 1.0), ("restart", 1.5)]


def test_an_exit_from_a_handler_ends_a_trio_program_even_in_a_wait_that_cannot_be_aborted():
    async def program(_host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        while True:
            await trio.to_thread.run_sync(time.sleep, 0.3)

    assert story(play(program, Inject(1.0, STOP))) == [("sigterm", 1.0), ("exit", 1.0), ("restart", 1.5)]


def test_a_program_that_ignores_sigterm_is_killed_after_the_grace_period_even_in_the_recovery_phase():
    def program(_host):
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        time.sleep(1e6)

    assert story(play(program, Inject(1.0, STOP))) == [("sigterm", 1.0), ("kill", 11.0), ("restart", 11.0)]


def test_a_stop_without_a_duration_lasts_until_the_recovery_phase():
    record = play(with_flag, Inject(1.0, faults.GracefulStop(target="n1")))
    assert story(record) == [("sigterm", 1.0), ("exit", 1.2), ("restart", 2.0)]


def test_a_paused_host_handles_the_signal_when_it_resumes():
    record = play(careless_thread, Inject(0.9, faults.Pause(target="n1", duration=0.3)), Inject(1.0, STOP))
    assert story(record)[:4] == [("pause", 0.9), ("sigterm", 1.0), ("resume", 1.2), ("exit", 1.2)]


def test_a_signal_at_an_injection_point_interrupts_the_next_wait():
    record = play(careless_thread, Inject(0.0, STOP, Boundary("n1", "disk")))
    assert story(record)[:2] == [("sigterm", 0.0), ("exit", 0.0)]


def test_a_host_that_shuts_down_counts_against_the_budget():
    record = play(with_flag, Inject(1.0, STOP), Inject(1.1, faults.Kill(target="n2")), names=("n1", "n2"))
    assert [strike.effect for strike in record.strikes] == ["struck", "over-budget"]


def test_a_rolling_restart_waits_for_each_shutdown():
    record = play(with_flag, Inject(0.9, faults.RollingRestart(gap=0.01, downtime=0.02)), names=("n1", "n2"))
    assert story(record, "n1") == [("sigterm", 0.9), ("exit", 1.2), ("restart", 1.22)]
    assert [kind for kind, _ in story(record, "n2")] == ["sigterm", "exit", "restart"]
    assert story(record, "n2")[0][1] >= 1.22


@pytest.mark.parametrize(
    ("send", "raised"),
    [
        (lambda: os.kill(os.getpid(), signal.SIGTERM), SystemExit),
        (lambda: signal.raise_signal(signal.SIGINT), KeyboardInterrupt),
        (_thread.interrupt_main, KeyboardInterrupt),
    ],
)
def test_a_signal_from_another_thread_interrupts_the_main_thread(send, raised):
    waited = []

    def program(_host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        threading.Timer(0.1, send).start()
        began = time.monotonic()
        try:
            time.sleep(1)
        except raised:
            waited.append(round(time.monotonic() - began, 3))

    assert play(program).failure is None
    assert waited[0] == 0.1


def test_a_signal_from_a_worker_thread_of_trio_is_handled_in_the_event_loop():
    tasks = []

    async def program(_host):
        signal.signal(signal.SIGUSR1, lambda *_: tasks.append(trio.lowlevel.current_task()))
        await trio.to_thread.run_sync(signal.raise_signal, signal.SIGUSR1)
        await trio.sleep(1)

    assert play(program).failure is None
    assert tasks[0]


def test_aiohttp_runs_its_cleanup():
    web = pytest.importorskip("aiohttp.web")
    cleaned = []

    async def clean_up(_app):
        cleaned.append(True)

    def program(_host):
        app = web.Application()
        app.on_cleanup.append(clean_up)
        web.run_app(app, port=80, print=None)

    record = play(program, Inject(1.0, STOP), event_loop="asyncio")
    assert [kind for kind, _ in story(record)] == ["sigterm", "exit", "restart"]
    assert cleaned


def test_uvicorn_runs_its_lifespan_shutdown():
    uvicorn = pytest.importorskip("uvicorn")
    seen = []

    async def app(_scope, receive, send):
        for _ in range(2):
            seen.append((await receive())["type"])
            await send({"type": f"{seen[-1]}.complete"})

    record = play(lambda _host: uvicorn.run(app, port=80, loop="asyncio", log_config=None), Inject(1.0, STOP), event_loop="asyncio")
    assert [kind for kind, _ in story(record)] == ["sigterm", "exit", "restart"]
    assert seen == ["lifespan.startup", "lifespan.shutdown", "lifespan.startup"]
