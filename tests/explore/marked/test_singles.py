"""A marked test tries each single disturbance: a cancellation, a late job or a preemption."""

import asyncio
import queue
import tempfile
import threading
from functools import partial
from pathlib import Path

import anyio
import anyio.to_thread
import pytest
import trio
from marked_search import find_failure, mark, search

import killpoint
from killpoint.explore.generate import generate
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.scenario import make_scenario
from killpoint.sim import codec
from killpoint.sim.session import run

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.medium

LOOPS = {"asyncio": asyncio, "trio": trio}


async def use_a_slot(library, leaks_at):
    free = [1]

    async def query():
        free.pop()
        try:
            for step in range(6):
                try:
                    await library.sleep(5)
                except BaseException:
                    if step == leaks_at:
                        free.append("lost")
                    raise
        finally:
            free.append(1)

    with killpoint.cancellable() as block:
        await query()
        free.append("returned")
    assert block.cancelled or free.pop() == "returned"
    await library.sleep(5)  # nothing else is cancelled
    assert free == [1]


@pytest.mark.parametrize("loop", LOOPS)
@pytest.mark.parametrize("step", [0, 3, 5])
def test_each_await_is_cancelled_in_the_first_runs(loop, step):
    scenario = mark(use_a_slot, loop=loop, library=LOOPS[loop], leaks_at=step)
    record, _ = search(scenario, 15)
    [decision] = record.schedule.overrides
    assert (decision.what, decision.where.partition(":")[0]) == ("cancel", "test_singles.py")
    assert run(record.schedule, scenario).digest == record.digest


@pytest.mark.parametrize("loop", LOOPS)
def test_a_block_that_cleans_up_passes_without_a_doubt(loop):
    record, gaps = search(mark(use_a_slot, loop=loop, library=LOOPS[loop], leaks_at=None), 60)
    assert (record, gaps.list_doubts()) == (None, [])


@pytest.mark.parametrize("loop", LOOPS)
def test_a_block_that_never_waits_is_unknown_beside_one_that_does(loop):
    async def test():
        with killpoint.cancellable() as first:
            await LOOPS[loop].sleep(5)
        with killpoint.cancellable():
            pass
        if first.cancelled:
            with killpoint.cancellable():
                await LOOPS[loop].sleep(5)

    record, gaps = search(mark(test, loop=loop), 10)
    [doubt] = gaps.list_doubts()
    assert (record, doubt.code, doubt.severity) == (None, "never-cancelled", "unknown")
    assert doubt.message.endswith(f" at test_singles.py:{test.__code__.co_firstlineno + 3}.")


@pytest.mark.parametrize("loop", LOOPS)
def test_a_test_that_hangs_after_the_cancellation_fails(loop):
    async def test():
        slots = LOOPS[loop].Semaphore(1)
        with killpoint.cancellable():
            await slots.acquire()
            await LOOPS[loop].sleep(5)
            slots.release()
        await slots.acquire()

    assert find_failure(mark(test, loop=loop), 10) == "crash:Hang"


def test_the_wait_for_a_new_worker_is_cancelled_in_the_first_runs():
    async def test():
        with killpoint.cancellable() as block:
            await asyncio.to_thread(list)
        assert not block.cancelled

    assert find_failure(mark(test), 2) == "crash:AssertionError"


def test_tasks_with_one_name_lose_no_late_job():
    async def test(name):
        async def work():
            for _ in range(3):
                await asyncio.to_thread(list)

        await asyncio.gather(*(asyncio.create_task(work(), name=name) for _ in "ab"))

    assert mark(test, name="worker").find_schedules(0).count_singles(1) == mark(test, name=None).find_schedules(0).count_singles(1)


def test_a_task_is_also_cancelled_when_its_future_is_done():
    async def test():
        slot = asyncio.get_running_loop().create_future()
        asyncio.get_running_loop().call_later(5, lambda: slot.done() or slot.set_result("handed over"))
        with killpoint.cancellable() as block:
            await slot
        assert not block.cancelled or slot.cancelled(), "the slot is lost"

    assert find_failure(mark(test), 5) == "crash:AssertionError"


@pytest.mark.parametrize(("uses_anyio", "shield", "fails"), [(True, True, False), (True, False, True), (False, False, False)])
def test_the_cancellation_is_that_of_the_library(uses_anyio, shield, fails):
    async def test():
        closed = []
        with killpoint.cancellable() as block:
            try:
                await anyio.sleep(5)
            except asyncio.CancelledError:
                with anyio.CancelScope(shield=shield):
                    await anyio.sleep(5)
                    closed.append(True)
                raise
        assert bool(closed) == block.cancelled

    scenario = make_scenario(Body(test, {}), "test.py::test", Path(__file__), {"loop": "asyncio", "_uses_anyio": uses_anyio})
    assert (find_failure(scenario, 30) is not None) == fails


def test_a_block_does_nothing_outside_the_simulation():
    asyncio.run(use_a_slot(type("Library", (), {"sleep": staticmethod(lambda _: asyncio.sleep(0))}), 0))
    with killpoint.cancellable() as block:
        pass
    assert not block.cancelled


def test_a_block_without_a_task_is_an_error():
    def test():
        with killpoint.cancellable():
            pass

    scenario = mark(test)
    assert "is not in a task" in str(run(generate(scenario, 0, 0), scenario).failure)


async def open_twice(call, is_fixed):
    state = {}

    async def connect():
        if not state:
            handle = await call(list)
            if not (is_fixed and state):
                state["handle"] = handle

    async def write():
        await connect()
        for _ in range(25):
            await call(len, "")
        await call(state["handle"].append, "begin")
        assert state["handle"] == ["begin"]

    async with anyio.create_task_group() as group:
        group.start_soon(write)
        group.start_soon(connect)


@pytest.mark.parametrize(("loop", "call"), [("asyncio", asyncio.to_thread), ("trio", trio.to_thread.run_sync)])
def test_a_job_ends_at_each_later_step_of_another_task(loop, call):
    scenario = mark(open_twice, loop=loop, call=call, is_fixed=False)
    record, _ = search(scenario, 200)
    stored = codec.decode(codec.encode(record.schedule).encode(), "file", scenario).schedule
    assert run(stored, scenario).failure.signature == record.failure.signature
    assert find_failure(mark(open_twice, loop=loop, call=call, is_fixed=True), 40) is None


def test_a_place_without_a_shared_variable_is_preempted_in_a_later_pass():
    def test(path):
        pending = queue.Queue()

        def work():
            for _ in range(3):
                text = pending.get()
                with open(path, "a") as file:  # noqa: PTH123
                    file.write(text)
                    pending.task_done()

        thread = threading.Thread(target=work)
        for text in "abc":
            pending.put(text)
        thread.start()
        pending.join()
        assert Path(path).read_text() == "abc"
        thread.join()

    scenario = mark(test, path=str(Path(tempfile.gettempdir(), "log")))  # on the host's disk
    schedules = scenario.find_schedules(0)
    failing = [each for each in map(schedules.draw, range(200)) if not each.noise and run(each, scenario).failure]
    assert any(len(each.overrides) == 1 and each.overrides[0].ordinal for each in failing)


def test_the_count_of_tried_disturbances_is_exact():
    scenario = mark(open_twice, call=asyncio.to_thread, is_fixed=True)
    schedules = scenario.find_schedules(0)
    _, total = schedules.count_singles(1)
    listed = {*schedules._first_singles, *schedules._later_singles}
    drawn = [schedules.draw(number) for number in range(2 * total + 9)]
    for runs in (1, 2, 7, 8, 50, len(drawn)):
        assert schedules.count_singles(runs) == (len({each.overrides for each in drawn[:runs] if not each.noise} & listed), total)
    assert schedules.count_singles(len(drawn)) == (total, total)


def test_an_idle_worker_is_not_unfinished():
    async def test():
        await asyncio.gather(*(anyio.to_thread.run_sync(partial(max, 1, 2)) for _ in "ab"))

    record, gaps = search(mark(test), 5)
    assert (record, gaps.list_unfinished()) == (None, [])


@pytest.mark.parametrize(("marker", "code"), [("", 1), ("(examples=5)", 0)])
def test_a_search_that_its_time_limit_has_cut_is_doubted(pytester, monkeypatch, marker, code):
    monkeypatch.setattr("killpoint.testing.marked.SECONDS", 0.0)
    pytester.makepyfile(f"""
        import asyncio, pytest

        @pytest.mark.killpoint{marker}
        async def test_it():
            async def work():
                await asyncio.sleep(1)
            await asyncio.gather(work(), work())
    """)
    result = pytester.runpytest("-q", "--killpoint-strict")
    assert (result.ret, "[few-schedules]" in result.stdout.str()) == (code, bool(code))
