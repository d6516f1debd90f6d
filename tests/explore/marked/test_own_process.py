"""A marked test runs in the process that has imported it, and leaves that process usable."""

import asyncio
import functools
import os
import queue
import select
import socket
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import trio
import trio.testing
from marked_search import find_failure, mark, run_together, search

from killpoint.explore.generate import generate
from killpoint.explore.marked import scenario as scenarios
from killpoint.explore.marked.own_process import read_own_process
from killpoint.report.failures.notes import note_lines
from killpoint.sim.engines import NO_REFUSAL, Identity
from killpoint.sim.session import run


def run_once(test, **arguments):
    scenario = mark(test, **arguments)
    return run(generate(scenario, 0, 0), scenario)


def test_it_starts_in_the_working_folder_and_changes_only_copies(tmp_path, monkeypatch):
    def test():
        assert Path.cwd() == tmp_path
        Path("new").write_text(Path("old").read_text())
        assert (tmp_path / "new").read_text() == "text"
        Path("old").unlink()
        assert not (tmp_path / "old").exists()

    (tmp_path / "old").write_text("text")
    monkeypatch.chdir(tmp_path)
    assert run_once(test).failure is None
    assert [path.name for path in tmp_path.iterdir()] == ["old"]


def test_its_digest_depends_neither_on_the_folder_nor_on_the_process_id(tmp_path, monkeypatch):
    def test():
        Path(f"lock.{pid}").write_text(f"{os.getpid()} {pid} {Path('lock').absolute()}")
        Path(f"lock.{pid}").rename(Path.cwd() / "lock")
        assert "lock" in os.listdir()  # noqa: PTH208

    records = []
    for folder, pid in (("a", 4321), ("deep/er", 654321)):
        (tmp_path / folder).mkdir(parents=True)
        monkeypatch.chdir(tmp_path / folder)
        process = read_own_process()
        process = process._replace(identity=process.identity._replace(pid=pid))
        monkeypatch.setattr(scenarios, "read_own_process", lambda process=process: process)
        records.append(run_once(test))
    assert [record.failure for record in records] == [None, None]
    assert records[0].digest == records[1].digest


def test_its_ids_do_not_depend_on_the_real_process(monkeypatch):
    def test():
        seen.append((os.getpid(), os.getppid(), Path("/proc/self/stat").read_text(), sorted(Path("/proc").iterdir())))

    seen = []
    for pid in (4321, 654322):
        process = read_own_process()._replace(identity=Identity(pid, started=pid))
        monkeypatch.setattr(scenarios, "read_own_process", lambda process=process: process)
        assert run_once(test).failure is None
    assert seen[0] == seen[1]
    assert seen[0][1] == 1


def test_the_real_process_id_is_an_alias():
    psutil = pytest.importorskip("psutil")
    process = psutil.Process()

    def test():
        assert process.is_running()
        assert psutil.pid_exists(process.pid)
        assert process.num_threads() == 1
        process.nice(5)
        assert psutil.Process().nice() == 5
        assert process.rlimit(psutil.RLIMIT_NOFILE) == psutil.Process().rlimit(psutil.RLIMIT_NOFILE)

    assert run_once(test).failure is None
    assert process.is_running()


class Stored:
    poller = getattr(select, "epoll", select.poll)
    wait = staticmethod(select.select)
    open = staticmethod(open)


def test_functions_in_classes_are_simulated_and_stay_functions(tmp_path, monkeypatch):
    def test():
        began = time.monotonic()
        Stored().poller()
        Stored().wait([], [], [], 1000)
        assert time.monotonic() - began >= 1000
        Stored().open("file", "w").close()

    monkeypatch.chdir(tmp_path)
    assert run_once(test).failure is None
    assert not list(tmp_path.iterdir())
    assert vars(Stored)["wait"].__func__ is select.select


def test_advice_names_nothing_that_the_marker_lacks(tmp_path):
    (tmp_path / "far").touch()
    record = run_once((tmp_path / "far").read_text)
    assert "move it into the project" in "".join(note_lines(record))
    [reason] = [verdict.reason for verdict in run_once(lambda: os.fork()).verdicts if verdict.name == NO_REFUSAL]  # noqa: PLW0108
    assert "without the marker" in reason
    assert "killpoint.app" not in reason


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("pause", [None, 5])
def test_a_thread_that_was_told_to_stop_finishes(pause, fails):
    def work(stop):
        while not stop.is_set():
            stop.wait() if pause is None else time.sleep(pause)
        time.sleep(0.5)
        ended.append(True)

    def test():
        stop = threading.Event()
        threading.Thread(target=work, args=(stop,), daemon=True).start()
        stop.set()
        assert not fails

    ended = []
    assert (run_once(test).failure is not None) == fails
    assert ended == [True]


@pytest.mark.parametrize(("seconds", "repeats"), [(5, False), (30, True)])
def test_a_distant_timer_of_a_daemon_thread_does_not_fire(seconds, repeats):
    def expire_once():
        time.sleep(seconds)
        expired.append(True)

    def expire_always():
        while True:
            expire_once()

    expired = []
    assert run_once(lambda: threading.Thread(target=expire_always if repeats else expire_once, daemon=True).start()).failure is None
    assert not expired


class Sweeper(threading.Thread):
    is_wanted = True

    def run(self):
        for _ in iter(int, 1):
            time.sleep(40)
            if not self.is_wanted:
                break
        self.has_signed_off = True


SWEEPING = {"wanted": True}


def sweep_once(ended):
    time.sleep(40)
    ended.append(SWEEPING["wanted"])


def test_a_daemon_that_sleeps_long_finishes_if_its_object_has_changed():
    def test():
        sweepers.append(Sweeper(daemon=True))
        sweepers[0].start()
        sweepers[0].is_wanted = False

    sweepers = []
    assert run_once(test).failure is None
    assert sweepers[0].has_signed_off


@pytest.mark.parametrize("is_told", [False, True])
def test_a_daemon_that_sleeps_long_finishes_only_if_a_global_that_it_reads_has_changed(is_told, monkeypatch):
    def test():
        threading.Thread(target=sweep_once, args=[ended], daemon=True).start()
        monkeypatch.setitem(SWEEPING if is_told else OPENED, "wanted", False)

    ended = []
    assert run_once(test).failure is None
    assert ended == [False] * is_told


@pytest.mark.parametrize("loop", ["trio", "asyncio"])
def test_a_daemon_finishes_if_the_test_has_restored_a_flag_that_it_had_set(loop):
    def work(state):
        state["running"] = True
        while state["running"]:
            time.sleep(15)
        ended.append(True)

    async def test():
        state = {"running": False}
        threading.Thread(target=work, args=[state], daemon=True).start()
        await (trio if loop == "trio" else asyncio).sleep(1)
        state["running"] = False

    ended = []
    assert (run_once(test, loop=loop).failure, ended) == (None, [True])


def test_a_daemon_that_polls_a_file_finishes():
    def work():
        while not Path("stop").exists():
            time.sleep(5)
        ended.append(True)

    def test():
        threading.Thread(target=work, daemon=True).start()
        time.sleep(1)
        Path("stop").touch()

    ended = []
    assert (run_once(test).failure, ended) == (None, [True])


def test_the_timeout_of_a_daemon_that_waits_for_an_event_does_not_expire():
    def expire(event):
        expired.append(event.wait(30))

    expired = []
    assert run_once(lambda: threading.Thread(target=expire, args=[threading.Event()], daemon=True).start()).failure is None
    assert not expired


def test_a_daemon_thread_of_a_test_on_trio_finishes():
    def work(stop):
        while not stop:
            time.sleep(5)
        ended.append(True)

    async def test():
        stop = []
        threading.Thread(target=work, args=(stop,), daemon=True).start()
        await trio.sleep(1)
        stop.append(True)

    ended = []
    assert (run_once(test, loop="trio").failure, ended) == (None, [True])


def test_a_thread_that_outlives_the_test_is_named():
    def end_later():
        time.sleep(1)

    def poll():
        while True:
            time.sleep(0.01)

    def test():
        threading.Timer(1, fired.append, [True]).start()
        for target in (end_later, poll):
            threading.Thread(target=target, daemon=True).start()

    fired = []
    failed, gaps = search(mark(test), 2)
    assert (failed, fired) == (None, [])
    assert "end_later" in gaps.list_unfinished()[0].text


def test_a_shared_pool_works_afterwards():
    with ThreadPoolExecutor(1) as pool:
        assert run_once(lambda: pool.submit(int).result()).failure is None
        assert pool.submit(int).result(timeout=10) == 0


class Lazy:
    jobs = worker = None

    @classmethod
    def call(cls):
        if cls.jobs is None:
            cls.jobs = queue.Queue()
            cls.worker = threading.Thread(target=serve, args=(cls.jobs,), daemon=True)
            cls.worker.start()
        done = threading.Event()
        cls.jobs.put(done)
        assert done.wait(10)


def serve(jobs):
    while True:
        jobs.get().set()


OPENED = {}


def use_a_socket():
    if not OPENED:
        OPENED["pair"] = socket.socketpair()
    OPENED["pair"][0].send(b"a")


@functools.cache
def connect():
    return sqlite3.connect("data.db")


@pytest.mark.medium
@pytest.mark.parametrize("test", [Lazy.call, use_a_socket, lambda: connect().execute("SELECT 1")])
def test_no_resource_of_a_run_stays_in_a_module(test):
    assert find_failure(mark(test), 5) is None
    assert (Lazy.jobs, Lazy.worker, OPENED, connect.cache_info().currsize) == (None, None, {}, 0)


def test_a_race_on_a_file_in_the_working_folder_is_found(tmp_path, monkeypatch):
    def add():
        text = Path("count").read_text()
        Path("count").write_text(f"{text}x")

    def test():
        Path("count").touch()
        run_together(add, add)
        assert (tmp_path / "count").read_text() == "xx"

    monkeypatch.chdir(tmp_path)
    assert find_failure(mark(test), 50) == "crash:AssertionError"


async def back_off(clock):
    for delay in (0.5, 2, 4):
        with trio.fail_after(1 + delay):
            await trio.sleep(delay)
    assert trio.current_time() == clock.current_time() == 6.5
    with trio.move_on_after(1) as scope:
        clock.jump(2)
        await trio.sleep_forever()
    await trio.sleep(1)
    assert (scope.cancelled_caught, trio.current_time()) == (True, 9.5)


def test_an_autojump_clock_is_exact():
    assert find_failure(mark(back_off, loop="trio", clock=trio.testing.MockClock(autojump_threshold=0)), 15) is None


def test_tasks_are_reordered_under_an_autojump_clock():
    async def add(order, name):
        await trio.sleep(1)
        order.append(name)

    async def test(clock):
        order = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(add, order, "a")
            nursery.start_soon(add, order, "b")
        assert order == ["a", "b"]

    assert find_failure(mark(test, loop="trio", clock=trio.testing.MockClock(autojump_threshold=0)), 50) == "crash:AssertionError"


async def stand_still(clock):
    async def sleep(seconds):
        began = time.monotonic()
        await trio.to_thread.run_sync(time.sleep, seconds)
        assert time.monotonic() - began == pytest.approx(seconds)

    with trio.fail_after(3):
        time.sleep(4)  # noqa: ASYNC251
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sleep, 0.5)
            nursery.start_soon(sleep, 7)
            await trio.to_thread.run_sync(threading.Event().wait, 0.1)
            assert trio.current_time() == 0
            clock.jump(2)
    assert trio.current_time() == 2


async def sleep_beside_a_ticking_daemon(clock):
    def tick():
        while True:
            time.sleep(0.5)

    threading.Thread(target=tick, daemon=True).start()
    await trio.sleep(1)
    assert clock.current_time() >= 1


@pytest.mark.medium
@pytest.mark.parametrize("test", [stand_still, sleep_beside_a_ticking_daemon])
def test_the_time_of_threads_does_not_show_on_a_standing_clock(test):
    assert find_failure(mark(test, loop="trio", clock=trio.testing.MockClock()), 3) is None


@pytest.mark.parametrize("ending", ["cancel", "cancel at once", "timeout", "return"])
def test_only_a_cancellation_excuses_a_coroutine_that_was_not_awaited(ending):
    async def run_later(*coroutines):
        await asyncio.sleep(1)
        if ending != "return":
            await asyncio.gather(*coroutines)

    async def test():
        task = asyncio.create_task(asyncio.wait_for(run_later(stand_still(None)), 0.5 if ending == "timeout" else None))
        if ending == "cancel":
            await asyncio.sleep(0.1)
        if ending.startswith("cancel"):
            task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    failure = run_once(test, loop="asyncio").failure
    assert (failure and failure.signature[1]) == ("crash:NeverAwaited" if ending == "return" else None)


async def speed_up(clock):
    clock.rate = 2


@pytest.mark.parametrize(("test", "threshold"), [(back_off, float("inf")), (speed_up, 0)])
def test_a_mock_clock_with_any_settings_is_virtual_time(test, threshold):
    record = run_once(test, loop="trio", clock=trio.testing.MockClock(autojump_threshold=threshold))
    assert record.failure is None
    assert NO_REFUSAL not in [verdict.name for verdict in record.verdicts]


def test_a_task_that_could_not_be_created_does_not_crash_teardown():
    async def test():
        with pytest.raises(TypeError) as raised:
            asyncio.get_running_loop().create_task(1)
        kept.append(raised)

    kept = []
    assert run_once(test).failure is None


def test_a_poll_waits_for_a_millisecond_as_on_linux():
    def test():
        began = time.monotonic()
        Stored().poller().poll(1e-6)
        assert time.monotonic() - began == pytest.approx(0.001, abs=1e-5)

    assert run_once(test).failure is None
