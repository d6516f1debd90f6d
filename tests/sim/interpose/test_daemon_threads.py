"""A trio host runs the daemon threads of its libraries in virtual time."""

import sys
import threading
import time

import pytest
import trio

from killpoint import Scenario, Schedule, faults
from killpoint.sim.schedule import Inject
from killpoint.sim.session import run


def play(program, *actions):
    scenario = type("Case", (Scenario,), {"hosts": {"a": program}, "run_for": 5.0, "calm": 0.1})
    return run(Schedule("Case", 0, actions, budget="unlimited"), scenario, trace=True)


def start(target, *args):
    thread = threading.Thread(target=target, args=args, daemon=True)
    thread.start()
    return thread


def test_a_daemon_thread_runs_beside_the_event_loop_and_can_be_joined():
    seen = []

    async def main(_host):
        stop, ticks = threading.Event(), []

        def tick():
            while not stop.wait(0.3):
                ticks.append(threading.current_thread())

        thread = start(tick)
        await trio.sleep(1)
        seen.extend([ticks == [thread] * 3, thread.is_alive(), thread.ident is not None])
        await trio.to_thread.run_sync(thread.join, 0.1)
        seen.append(thread.is_alive())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, thread.join)
            nursery.start_soon(trio.to_thread.run_sync, thread.join)
            await trio.sleep(0.01)
            stop.set()
        seen.append(not thread.is_alive())

    assert play(main).status == "valid"
    assert seen == [True] * 5


def test_a_timer_starts_the_next_one_until_its_host_is_killed():
    fired = []

    async def main(host):
        def fire():
            fired.append(host.incarnation)
            timer = threading.Timer(1, fire)
            timer.daemon = True
            timer.start()

        if host.incarnation == 1:
            fire()
        await trio.sleep_forever()

    kill = Inject(2.5, faults.Kill(target="a", duration=0.1))
    first = play(main, kill)
    assert (first.status, fired) == ("valid", [1, 1, 1])
    assert play(main, kill).digest == first.digest


@pytest.mark.parametrize("delay", [None, 0.5])
def test_an_uncaught_exception_crashes_the_host_even_if_the_starter_catches_everything(delay):
    def fail():
        if delay is not None:
            time.sleep(delay)
        raise KeyError("sweep")

    async def main(_host):
        try:
            start(fail)
        except Exception:
            return
        await trio.sleep_forever()

    assert "KeyError" in play(main).failure.reason


def test_sys_exit_ends_only_the_thread():
    seen = []

    async def main(_host):
        thread = start(sys.exit, 1)
        await trio.sleep(1)
        seen.append(thread.is_alive())

    assert (play(main).status, seen) == ("valid", [False])


def test_a_thread_that_outlives_the_event_loop_is_not_visible_afterwards():
    threads = []

    async def main(_host):
        threads.append(start(time.sleep, 1000))

    assert play(main).status == "valid"
    assert threads[0] not in threading.enumerate()
