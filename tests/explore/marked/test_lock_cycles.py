"""The lock orders of a run lead to its deadlocks within a few more runs."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest
from marked_search import find_failure, mark, run_together

from killpoint.explore.generate import generate
from killpoint.sim.cpython.switch_points import find_switch_points
from killpoint.sim.schedule import Noise, PreemptNoise
from killpoint.sim.session import run

LIBRARY = {}
exec(
    compile("def take(one, other):\n    with one:\n        with other:\n            pass\n", "/env/site-packages/pairs.py", "exec"), LIBRARY
)


def in_one_statement(one, other):
    with one, other:
        pass


def on_several_lines(one, other):
    with (
        one as _first,
        other as _second,
    ):
        pass


def with_calls(one, other):
    one.acquire()
    other.acquire()
    other.release()
    one.release()


def with_a_stack(*locks):
    with ExitStack() as stack:
        for lock in locks:
            stack.enter_context(lock)


def after_many_other_locks(one, other):
    for _ in range(40):
        in_one_statement(threading.Lock(), threading.Lock())
    in_one_statement(one, other)


def in_threads(jobs):
    run_together(*jobs)


def in_a_pool(jobs):
    with ThreadPoolExecutor(len(jobs)) as pool:
        list(pool.map(lambda job: job(), jobs))


def with_the_main_thread(jobs):
    threads = [threading.Thread(target=job) for job in jobs[1:]]
    for thread in threads:
        thread.start()
    jobs[0]()
    for thread in threads:
        thread.join()


def at_different_times(jobs):
    run_together(*(lambda job=job, place=place: (time.sleep(0.0007 * place), job()) for place, job in enumerate(jobs)))


class Gate:
    """A lock that the lock orders do not show."""

    def __init__(self):
        self._changed, self._is_taken = threading.Condition(), False

    def __enter__(self):
        with self._changed:
            self._changed.wait_for(lambda: not self._is_taken)
            self._is_taken = True

    def __exit__(self, *_):
        with self._changed:
            self._is_taken = False
            self._changed.notify()


def dine(take=in_one_statement, start=in_threads, kind="Lock", size=5, ordered=False):
    locks = [Gate() if kind == "Gate" else getattr(threading, kind)() for _ in range(size)]
    pairs = [(place, (place + 1) % size) for place in range(size)]
    start([partial(take, *(locks[place] for place in (sorted(pair) if ordered else pair))) for pair in pairs])


RINGS = [
    *({"size": size} for size in (2, 5, 12)),
    *({"take": take} for take in (on_several_lines, with_calls, with_a_stack, after_many_other_locks, LIBRARY["take"])),
    *({"start": start} for start in (in_a_pool, with_the_main_thread, at_different_times)),
    *({"kind": kind} for kind in ("RLock", "Condition", "Semaphore", "BoundedSemaphore")),
]


def name_ring(ring):
    return "-".join(str(getattr(value, "__name__", value)) for value in ring.values())


@pytest.mark.parametrize("ring", RINGS, ids=name_ring)
def test_a_ring_deadlocks_within_ten_runs(ring):
    assert find_failure(mark(dine, **ring), 10) in ("crash:Deadlock", "crash:Hang")


@pytest.mark.medium
@pytest.mark.parametrize("ring", RINGS, ids=name_ring)
def test_one_order_of_the_locks_removes_the_deadlock(ring):
    assert find_failure(mark(dine, ordered=True, **ring), 12) is None


@pytest.mark.medium
def test_a_ring_of_the_programs_own_locks_is_found():
    assert find_failure(mark(dine, kind="Gate"), 200) == "crash:Hang"


def take_in_both_orders(first_step):
    one, other = threading.Lock(), threading.Lock()

    def backwards():
        first_step(one)
        in_one_statement(other, one)

    run_together(partial(in_one_statement, one, other), backwards)


def test_a_deadlock_is_found_if_the_later_thread_must_go_first():
    assert find_failure(mark(take_in_both_orders, first_step=with_a_stack), 10) == "crash:Deadlock"


@pytest.mark.medium
def test_a_cycle_under_a_common_lock_gets_no_plan_and_does_not_fail():
    def test():
        outer, one, other = threading.Lock(), threading.Lock(), threading.Lock()
        run_together(partial(with_a_stack, outer, one, other), partial(with_a_stack, outer, other, one))

    scenario = mark(test)
    assert find_failure(scenario, 20) is None
    assert not scenario.find_schedules(0)._take_survey().cycles


def test_entries_are_numbered_after_the_written_calls_and_get_no_random_noise():
    def enter(create, other):
        with create(), other:
            pass

    points = [point for _, point in find_switch_points(enter.__code__).calls]
    assert [(point.call, point.is_entry) for point in points] == [(1, False), (2, True), (3, True)]
    scenario = mark(dine, ordered=True)
    noise = run(generate(scenario, 0, 0).replace(noise=Noise(threads=1.0)), scenario).noise
    places = {each.place for each in noise if isinstance(each, PreemptNoise) and each.line == in_one_statement.__code__.co_firstlineno + 1}
    assert [place.call for place in places] == [0]
