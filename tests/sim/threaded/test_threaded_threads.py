"""Threads, locks and queues of a plain `def` program work in virtual time."""

import os
import select
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from queue import Empty, SimpleQueue
from threading import get_ident

import pytest
import trio

from killpoint.sim.cpython import thread_state
from killpoint.sim.engines.watchdog import watchdog
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.threaded import carriers
from killpoint.sim.world import World

AT_IMPORT = {"lock": threading.Lock(), "rlock": threading.RLock(), "condition": threading.Condition(), "semaphore": threading.Semaphore()}
LOCAL, POOL = threading.local(), ThreadPoolExecutor(1)


def start(target, *args, **options):
    thread = threading.Thread(target=target, args=args, **options)
    thread.start()
    return thread


def test_threads_sleep_side_by_side_and_have_their_own_identity_and_locals(simulate):
    seen = []

    def work(number):
        assert not hasattr(LOCAL, "number")
        LOCAL.number = number
        time.sleep(2)
        seen.append((LOCAL.number, threading.current_thread().name, get_ident()))

    def main(host):
        began = time.monotonic()
        for thread in [start(work, number) for number in range(3)]:
            thread.join()
        host.observe(took=round(time.monotonic() - began, 6), threads=threading.active_count())

    assert simulate(main).machines["n1"].observed == {"took": 2.0, "threads": 1}
    assert [entry[:2] for entry in seen] == [(number, f"Thread-{number + 1} (work)") for number in range(3)]
    assert len({entry[2] for entry in seen}) == 3


@pytest.mark.parametrize("name", AT_IMPORT)
def test_a_lock_made_at_import_excludes_other_threads(simulate, name):
    seen = []

    def work():
        with AT_IMPORT[name]:
            seen.append("enter")
            time.sleep(1)
            seen.append("leave")

    simulate(lambda host: [start(work), start(work)])
    assert seen == ["enter", "leave"] * 2


def test_a_kill_frees_a_lock_that_outlives_the_process(simulate):
    def main(host):
        with AT_IMPORT["lock"]:
            host.killpoint("holding")
            host.observe(got=host.incarnation)

    world = simulate(main, fault=("kill", "holding"))
    world.restart(world.machines["n1"])
    world.advance(1)
    assert world.machines["n1"].observed == {"got": 2}


@pytest.mark.parametrize("point", ["marked", "disk:fsync"])
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_fault_stops_a_thread_at_its_injection_point(simulate, fault, point):
    seen = []

    def main(host):
        try:
            host.killpoint("marked")
            os.fsync(os.open("file", os.O_CREAT | os.O_WRONLY))
            seen.append("synced")
        finally:
            seen.append("finally")

    world = simulate(main, fault=(fault, point))
    assert seen == []
    world.resume(world.machines["n1"])
    world.advance(1)
    assert seen == (["synced", "finally"] if fault == "pause" else [])


def test_cleanup_after_the_verdict_has_no_effect(simulate):
    def main(host):
        try:
            host.killpoint("marked")
        finally:
            Path("written").write_text("too late")

    world = simulate(main, fault=("kill", "marked"))
    world.tear_down()
    assert not world.machines["n1"].disk.exists("written")
    assert not Path("written").exists()


def test_waits_time_out_in_virtual_time(simulate):
    def main(host):
        began, fifo, lock = time.monotonic(), SimpleQueue(), threading.Lock()
        with pytest.raises(Empty):
            fifo.get(timeout=1)
        assert not threading.Event().wait(1)
        with lock:
            assert not lock.acquire(timeout=1)
        threading.Timer(1, fifo.put, ["item"]).start()
        host.observe(item=fifo.get(), took=round(time.monotonic() - began, 6))

    assert simulate(main).machines["n1"].observed == {"item": "item", "took": 4.0}


def test_a_process_waits_for_its_threads_but_not_for_daemons_or_idle_workers(simulate):
    pools = []

    def main(host):
        pools.append(ThreadPoolExecutor())
        assert pools[0].submit(len, "ab").result() == 2
        start(time.sleep, 100, daemon=True)
        start(time.sleep, 3)

    assert [round(event.time) for event in simulate(main).event_log.trace if event.kind == "exit"] == [3]


def test_an_executor_made_at_import_works_again_after_a_kill(simulate):
    def main(host):
        host.observe(result=POOL.submit(len, "ab").result())
        host.killpoint("used")

    world = simulate(main, fault=("kill", "used"))
    world.restart(world.machines["n1"])
    world.advance(1)
    assert world.machines["n1"].observed == {"result": 2}


def test_replaced_functions_stay_plain_functions_as_class_attributes(simulate):
    def main(host):
        class Holder:
            lock, ident, listdir, pipe = threading.Lock, threading.get_ident, os.listdir, os.pipe

        holder = Holder()
        assert holder.lock().acquire()
        assert holder.ident() == get_ident()
        assert (holder.listdir("/var/tmp"), len(holder.pipe())) == ([], 2)
        assert isinstance(holder.lock(), threading.Lock | None)

    simulate(main)


def test_an_uncaught_exception_in_a_thread_is_a_crash_at_its_line(simulate):
    def fails():
        raise KeyError("lost")

    (crash,) = simulate(lambda host: start(fails).join(), crashes=True).crashes
    assert (crash["error"], crash["where"].endswith(" in fails")) == ("KeyError", True)


def test_an_alarm_interrupts_the_main_thread(simulate):
    def main(host):
        signal.signal(signal.SIGALRM, lambda *_: host.observe(rang=round(host.world.now)))
        signal.alarm(2)
        time.sleep(5)
        host.observe(woke=round(host.world.now))

    assert simulate(main).machines["n1"].observed == {"rang": 2, "woke": 5}


def test_the_host_interface_blocks_in_a_thread(simulate):
    def server(host):
        while True:
            message = host.receive()
            host.disk.write("last", message.body)
            message.reply(host.disk.read("last").upper())

    def client(host):
        with pytest.raises(TimeoutError):
            host.request("n2", b"ignored", timeout=1)
        host.observe(answer=host.request("n1", b"hello", timeout=1))

    assert simulate(server, client).machines["n2"].observed == {"answer": b"HELLO"}


def test_a_plain_function_that_returns_a_coroutine_is_a_trio_program(simulate):
    async def serve(host, lock):
        def hold():
            with lock:
                time.sleep(1)

        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(trio.to_thread.run_sync, hold)
        await host.disk.write("file", b"x")
        host.observe(at=round(host.world.now))

    assert simulate(lambda host: serve(host, threading.Lock())).machines["n1"].observed == {"at": 2}


@pytest.mark.medium
def test_a_long_busy_wait_takes_fewer_polls_and_a_real_wait_restores_their_speed(simulate):
    def count_polls(seconds):
        polls, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            select.select([], [], [], 0)
            polls += 1
        time.sleep(0.01)
        return polls

    def program(host):
        host.observe(polls=(count_polls(0.0995), count_polls(0.0015)))

    assert simulate(program).machines["n1"].observed == {"polls": (20 * 1000 + 80 * 50, 2000)}


@pytest.mark.medium
def test_the_watchdog_stops_a_thread_that_never_waits(simulate, monkeypatch):
    def spin():
        while True:
            pass

    monkeypatch.setattr(watchdog, "limit", 0.2)
    assert [crash["error"] for crash in simulate(lambda host: start(spin), crashes=True).crashes] == ["NeverYields"]


def test_nothing_stays_patched_or_running_after_a_world(simulate):
    def snapshot():
        return [dict(vars(kind)) for kind in (type(AT_IMPORT["lock"]), SimpleQueue, threading.Thread, threading.Condition)]

    before = snapshot()
    simulate(lambda host: [start(time.sleep, 100) for _ in range(3)]).tear_down()
    assert snapshot() == before
    assert not [thread for thread in threading.enumerate() if thread.name == "killpoint simulated thread"]


def test_an_unknown_layout_of_thread_states_gets_real_threads(monkeypatch):
    monkeypatch.delenv("KILLPOINT_THREADS", raising=False)
    monkeypatch.setattr(thread_state, "_WORDS", 1)
    monkeypatch.setattr(carriers, "_greenlets_work", carriers._greenlets_work.__wrapped__)
    monkeypatch.setattr(carriers.GreenletCarrier, "slots", ())
    assert carriers.choose_carrier() is carriers.RealCarrier


def test_stepping_greenlets_from_a_second_thread_is_refused(monkeypatch):
    monkeypatch.setenv("KILLPOINT_THREADS", "greenlet")
    world = World({"n1": lambda host: time.sleep(2)})
    world.boot()
    world.advance(1)
    with ThreadPoolExecutor(1) as pool, pytest.raises(RuntimeError, match="KILLPOINT_THREADS=real"):
        pool.submit(world.advance, 2).result()


NAME_CHANGES = {
    "create": (lambda: os.close(os.open("new", os.O_CREAT | os.O_EXCL)), FileExistsError),
    "mkdir": (lambda: Path("new").mkdir(), FileExistsError),
    "remove": (lambda: Path("old").unlink(), FileNotFoundError),
    "rename": (lambda: Path("old").rename("new"), FileNotFoundError),
}


@pytest.mark.parametrize("operation", NAME_CHANGES)
def test_a_call_sees_the_names_that_changed_at_its_injection_point(operation):
    change, error = NAME_CHANGES[operation]
    seen = []

    def program(_host):
        Path("old").touch()
        time.sleep(1.0)
        with pytest.raises(error):
            change()
        seen.append(operation)

    def swap_files():
        machine.disk.remove("old")
        machine.disk.write("new", 0, b"")

    world = World({"n1": program})
    world.boot()
    world.advance(0.5)
    machine = world.machines["n1"]
    machine.arm(ArmedFault(0, f"disk:{operation}", None, "", 1, swap_files))
    world.advance(1.0)
    world.tear_down()
    assert seen == [operation]
