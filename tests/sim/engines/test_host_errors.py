"""No exception of a host disappears, and no exception of the simulator is blamed on a host."""

import asyncio
import contextlib
import errno
import gc
import logging
import signal
import sqlite3
import subprocess
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from killpoint import Scenario, Schedule, faults, operation
from killpoint.properties import NoCrash
from killpoint.sim import machine as sim_machine
from killpoint.sim.base.user_errors import SimulatorError
from killpoint.sim.cpython import tracing
from killpoint.sim.interpose import current
from killpoint.sim.record import Handling
from killpoint.sim.schedule import Inject
from killpoint.sim.session import run
from killpoint.sim.threaded.context import here

log = logging.getLogger("service")


def run_host(program, *actions, **declared):
    @operation()
    async def idle(self, client):
        pass

    scenario = type("One", (Scenario,), {"hosts": {"n1": program}, "loop": "asyncio", "tolerates": 1, "idle": idle, **declared})
    return run(Schedule("One", 0, actions), scenario)


def handled(record):
    return {(error.handling, error.error, error.where.rpartition(" in ")[2]): error.times for error in record.errors}


async def fail(error, after=0.1):
    await asyncio.sleep(after)
    raise error


def raise_now(error):
    raise error


async def dropped_task(error):
    asyncio.create_task(fail(error))  # noqa: RUF006
    await asyncio.sleep(100)


async def kept_task(error):
    tasks = [asyncio.create_task(fail(error))]
    await asyncio.sleep(100)
    return tasks


async def callback(error):
    asyncio.get_running_loop().call_later(0.1, raise_now, error)
    await asyncio.sleep(100)


async def silenced_handler(error):
    asyncio.get_running_loop().set_exception_handler(lambda *_: None)
    await callback(error)


async def connection_handler(error):
    await asyncio.start_server(lambda *_: fail(error), "n1", 7000)
    connection = await asyncio.open_connection("n1", 7000)
    await asyncio.sleep(100)
    return connection


PLACES = [dropped_task, kept_task, callback, silenced_handler, connection_handler]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("kind", [AssertionError, KeyError])
def test_an_error_in_the_background_of_asyncio_is_a_crash(place, kind):
    failure = run_host(lambda host: place(kind("planted"))).failure
    assert failure.signature == ("NoCrash", f"crash:{kind.__name__}")
    assert "test_host_errors.py" in failure.evidence.lines[1]


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("make", [ConnectionResetError, TimeoutError, lambda: OSError(errno.EHOSTUNREACH, "no route")])
def test_a_network_error_in_the_background_is_counted_once(place, make):
    record = run_host(lambda host: place(make()))
    assert record.status == "valid"
    assert [(error.handling, error.times) for error in record.errors] == [(Handling.TOLERATED, 1)]


def test_a_scenario_chooses_the_tolerated_types():
    assert run_host(lambda host: dropped_task(KeyError()), tolerated_errors=(LookupError,)).status == "valid"
    assert run_host(lambda host: dropped_task(KeyError()), tolerated_errors=("LookupError",)).status == "valid"
    assert run_host(lambda host: dropped_task(TimeoutError()), tolerated_errors=()).status == "invalid"


def test_a_group_is_tolerated_only_if_all_its_members_are():
    assert run_host(lambda host: dropped_task(ExceptionGroup("", [TimeoutError(), ConnectionError()]))).status == "valid"
    assert run_host(lambda host: dropped_task(ExceptionGroup("", [TimeoutError(), KeyError()]))).status == "invalid"


def test_an_error_that_is_retrieved_later_is_no_crash():
    async def main(host):
        task = asyncio.create_task(fail(AssertionError()))
        await asyncio.sleep(2)
        with contextlib.suppress(AssertionError):
            await task
        await asyncio.sleep(100)

    record = run_host(main)
    assert (record.status, record.errors) == ("valid", ())


@pytest.mark.parametrize(("kind", "status"), [(AssertionError, "invalid"), (KeyError, "valid")])
def test_a_kill_hides_no_failed_assertion_and_blames_no_other_error(kind, status):
    def main(host):
        return kept_task(kind()) if host.incarnation == 1 else asyncio.sleep(100)

    record = run_host(main, Inject(0.5, faults.Kill(target="n1", duration=0.1)))
    assert record.status == status
    assert status == "invalid" or handled(record) == {(Handling.UNRETRIEVED, "KeyError", "fail"): 1}


def test_a_task_that_is_destroyed_while_pending_is_counted():
    async def forgotten():
        await asyncio.Event().wait()

    async def main(host):
        asyncio.create_task(forgotten())  # noqa: RUF006
        for _ in range(100):
            await asyncio.sleep(0.1)

    [error] = run_host(main).errors
    assert (error.error, error.where.rpartition(".")[2]) == ("Task was destroyed but it is pending!", "forgotten")


def test_a_task_in_a_cycle_is_reported_when_it_is_collected():
    async def main(host):
        async def broken():
            myself = asyncio.current_task()
            raise KeyError(myself is None)

        asyncio.create_task(broken())  # noqa: RUF006
        await asyncio.sleep(0.1)
        gc.collect()
        await asyncio.sleep(100)

    assert run_host(main).failure.signature == ("NoCrash", "crash:KeyError")


@pytest.mark.parametrize(
    ("kind", "looks", "status"),
    [(AssertionError, False, "invalid"), (AssertionError, True, "valid"), (KeyError, False, "invalid"), (TimeoutError, False, "valid")],
)
def test_an_executor_job_that_fails_unseen_is_reported(kind, looks, status):
    def main(host):
        job = ThreadPoolExecutor().submit(raise_now, kind())
        if looks:
            with contextlib.suppress(kind):
                job.result()
        time.sleep(100)

    record = run_host(main)
    assert record.status == status
    assert handled(record) == ({(Handling.UNRETRIEVED, "TimeoutError", "raise_now"): 1} if kind is TimeoutError else {})


def hide_behind_level(error):
    log.setLevel(logging.CRITICAL)
    log.exception("failed")


WAYS_TO_LOG = [
    lambda error: log.exception("failed"),
    lambda error: log.info("failed: %s", error),
    lambda error: log.warning(f"failed: {error}"),
    lambda error: traceback.print_exc(),
    hide_behind_level,
]


def on_each_runtime(work):
    async def on_trio(host):
        work()
        await trio.sleep_forever()

    async def on_asyncio(host):
        work()
        await asyncio.sleep(100)

    def in_thread(host):
        threading.Thread(target=work).start()
        time.sleep(100)

    return [run_host(on_trio, loop="trio"), run_host(on_asyncio), run_host(in_thread)]


def catching(error, report):
    def work():
        try:
            raise_now(error())
        except error as caught:
            report(caught)

    return work


@pytest.mark.parametrize("report", WAYS_TO_LOG)
@pytest.mark.parametrize("kind", [AssertionError, pytest.fail.Exception])
def test_a_logged_assertion_is_a_crash(kind, report):
    for record in on_each_runtime(catching(kind, report)):
        assert record.failure.signature == ("NoCrash", f"crash:{kind.__name__}")
        assert "caught and logged" in record.failure.evidence.lines[0]


@pytest.mark.parametrize("report", WAYS_TO_LOG)
def test_another_logged_exception_is_counted_once_at_its_line(report):
    for record in on_each_runtime(catching(KeyError, report)):
        assert record.status == "valid"
        assert handled(record) == {(Handling.LOGGED, "KeyError", "raise_now"): 1}


def test_an_assertion_that_the_caller_of_the_run_is_handling_is_not_blamed_on_a_host():
    try:
        raise_now(AssertionError())
    except AssertionError:
        records = on_each_runtime(lambda: log.warning("unrelated"))
    assert [record.status for record in records] == ["valid"] * 3


def test_a_caught_escape_makes_the_run_unknown():
    def escape():
        with contextlib.suppress(Exception):
            sqlite3.Connection("never.db")

    for record in on_each_runtime(escape):
        assert record.status == "unknown"
        assert "sqlite3.connect" in record.verdicts[-1].reason
        assert " in escape" in record.verdicts[-1].reason


def test_a_caught_refusal_is_counted_at_its_line():
    def spawn():
        with contextlib.suppress(Exception):
            subprocess.run("true", shell=True, check=False)

    for record in on_each_runtime(spawn):
        assert handled(record) == {(Handling.REFUSED, "subprocess.Popen", "spawn"): 1}


def test_a_scenario_can_allow_a_crash():
    def main(host):
        if host.incarnation == 1:
            raise KeyError
        time.sleep(100)

    assert run_host(main).status == "invalid"
    assert run_host(main, properties=[NoCrash(frozenset({"KeyError"}))]).status == "valid"


def test_a_bug_in_the_simulator_is_not_a_crash_of_the_host(monkeypatch):
    monkeypatch.delattr(sim_machine.Machine, "count_hit")

    async def main(host):
        await host.killpoint("here")

    with pytest.raises(SimulatorError, match=r"Killpoint's own code raised AttributeError.*called from .*test_host_errors.py:\d+ in main"):
        run_host(main, loop="trio")


@contextlib.contextmanager
def real_handler(handler):
    before = signal.signal(signal.SIGUSR1, handler)
    try:
        yield
    finally:
        signal.signal(signal.SIGUSR1, before)


def interrupt_host():
    """Call the real process's handler from a host's code, as CPython does when a signal arrives."""
    with current.outside():
        handler = signal.getsignal(signal.SIGUSR1)
    handler(signal.SIGUSR1, None)


def test_the_exception_of_a_real_signal_handler_is_not_a_crash_of_the_host():
    with real_handler(lambda *_: 1 / 0), pytest.raises(ZeroDivisionError):
        run_host(lambda host: interrupt_host())


def test_a_real_signal_handler_runs_outside_the_simulated_thread():
    seen = []
    with real_handler(lambda *_: seen.append((here.thread, current.machine()))):
        run_host(lambda host: interrupt_host())
    assert set(seen) == {(None, None)}


def test_the_debugger_counter_can_be_read_while_it_is_being_created(monkeypatch):
    real, depths = tracing._thread_state, []

    def interrupted():
        monkeypatch.setattr(tracing, "_thread_state", real)
        depths.append(tracing.callback_depth())
        return real()

    monkeypatch.setattr(tracing, "_thread_state", interrupted)
    thread = threading.Thread(target=lambda: depths.append(tracing.callback_depth()))
    thread.start()
    thread.join()
    assert depths == [0, 0]
