"""Planned preemptions find races that need several switches, lie in long runs, or are inside installed packages."""

import threading
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from killpoint.explore.generate import generate
from killpoint.explore.marked.body import Body
from killpoint.explore.marked.scenario import MarkedTest, make_scenario
from killpoint.sim.fault import FaultMix
from killpoint.sim.scenario import Scenario
from killpoint.sim.session import run

Guard = AbstractContextManager[object]

LIBRARY: dict[str, Any] = {}
SOURCE = "def open_once(pool, create):\n    if not pool:\n        pool.append(create())\n"
SOURCE += "def count_once(seen, key):\n    if key not in seen:\n        seen[key] = 0\n        seen['count'] += 1\n"
exec(compile(SOURCE, "/opt/env/site-packages/pools.py", "exec"), LIBRARY)


def run_together(*functions: Callable[[], object]) -> None:
    threads = [threading.Thread(target=function) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def withdraw_after_long_work(guard: Guard) -> None:
    account = SimpleNamespace(balance=1)

    def withdraw() -> None:
        for number in range(300):
            abs(number)
        with guard:
            if account.balance:
                account.balance -= 1

    run_together(withdraw, withdraw)
    assert account.balance == 0


def add_after_different_sleeps(guard: Guard) -> None:
    counter = SimpleNamespace(value=0)

    def add(seconds: float) -> None:
        time.sleep(seconds)
        with guard:
            value = counter.value
            counter.value = value + 1

    run_together(lambda: add(0.01), lambda: add(0.013))
    assert counter.value == 2


def miss_an_undone_change(guard: Guard) -> None:
    """Fail only if the reader starts first, and the threads then switch three times."""
    cell = SimpleNamespace(busy=False, text="old", seen=None)

    def write() -> None:
        with guard:
            cell.busy = True
            cell.text = "draft"
            cell.text = "old"
            cell.busy = False

    def read() -> None:
        with guard:
            was_busy = cell.busy
            text = cell.text
            if not was_busy and not cell.busy:
                cell.seen = text

    run_together(write, read)
    assert cell.seen != "draft"


def race_with_the_main_thread(guard: Guard) -> None:
    """Without a preemption, the second thread has ended before the main thread goes on."""
    client = SimpleNamespace(buffer=[1])

    def close() -> None:
        with guard:
            client.buffer = None

    closer = threading.Thread(target=close)
    closer.start()
    with guard:
        if client.buffer is not None:
            client.buffer.clear()
    closer.join()


def open_twice_in_a_package(guard: Guard) -> None:
    pool: list[object] = []

    def use() -> None:
        with guard:
            LIBRARY["open_once"](pool, object)

    run_together(use, use)
    assert len(pool) == 1


RUNS_NEEDED = {
    withdraw_after_long_work: 2,
    add_after_different_sleeps: 2,
    open_twice_in_a_package: 3,
    race_with_the_main_thread: 20,
    miss_an_undone_change: 100,
}


def mark(program: Callable[[Guard], None], guard: Callable[[], Guard] = nullcontext, **settings: object) -> type[MarkedTest]:
    return make_scenario(Body(lambda: program(guard()), {}), "test.py::test", Path(__file__), {"loop": "asyncio", **settings})


def fails(scenario: type[MarkedTest], seed: int, runs: int) -> bool:
    return any(run(generate(scenario, seed, number), scenario).failure is not None for number in range(runs))


@pytest.mark.medium
@pytest.mark.parametrize("program", RUNS_NEEDED)
def test_a_race_is_found_within_few_runs(program: Callable[[Guard], None]) -> None:
    assert all(fails(mark(program), seed, RUNS_NEEDED[program]) for seed in range(3))


@pytest.mark.medium
@pytest.mark.parametrize("program", RUNS_NEEDED)
def test_a_lock_removes_the_failure(program: Callable[[Guard], None]) -> None:
    assert not fails(mark(program, lambda: threading.Lock()), 0, 60)  # noqa: PLW0108  # a run replaces `threading.Lock`


@pytest.mark.medium
def test_an_excluded_package_is_not_preempted() -> None:
    assert not fails(mark(open_twice_in_a_package, preempt_exclude=["pools"]), 0, 40)


def rely_on_the_gil_in_a_package(_guard: Guard) -> None:
    seen = {"count": 0}
    run_together(*[lambda: LIBRARY["count_once"](seen, "key")] * 2)
    assert seen["count"] == 1


@pytest.mark.medium
def test_a_package_that_relies_on_the_gil_fails_only_without_that_assumption() -> None:
    assert not fails(mark(rely_on_the_gil_in_a_package), 0, 100)
    assert fails(mark(rely_on_the_gil_in_a_package, assume_gil=False), 0, 10)


def test_nothing_is_planned_if_preemption_is_off() -> None:
    scenario = mark(withdraw_after_long_work, preemption=False)
    assert not any(generate(scenario, 0, number).overrides for number in range(20))


def test_a_schedule_does_not_depend_on_the_schedules_drawn_before() -> None:
    numbers = [*range(30), 1005, 1006]
    forwards, backwards = mark(miss_an_undone_change), mark(miss_an_undone_change)
    expected = {number: generate(forwards, 7, number) for number in numbers}
    assert {number: generate(backwards, 7, number) for number in reversed(numbers)} == expected


def test_no_plan_is_drawn_twice() -> None:
    scenario = mark(miss_an_undone_change)
    plans = [frozenset(schedule.overrides) for number in range(80) if (schedule := generate(scenario, 0, number)).overrides]
    assert len(set(plans)) == len(plans) > 40


def _serve_with_a_shared_pool(_host: object) -> None:
    for _ in range(20):
        open_twice_in_a_package(nullcontext())
        time.sleep(0.05)


class SharedPool(Scenario):
    hosts = {"app": _serve_with_a_shared_pool}  # noqa: RUF012
    faults = FaultMix()


class ExcludedPool(SharedPool):
    preempt_exclude = ("pools",)


@pytest.mark.medium
@pytest.mark.parametrize(("scenario", "is_found"), [(SharedPool, True), (ExcludedPool, False)])
def test_a_scenario_is_preempted_inside_the_packages_that_it_includes(scenario: type[Scenario], is_found: bool) -> None:
    assert any(run(generate(scenario, 0, number), scenario).failure is not None for number in range(30)) == is_found
