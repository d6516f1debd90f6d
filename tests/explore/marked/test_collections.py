"""A marked test collects garbage where CPython could, so that finalizers run in the middle of other code."""

import asyncio
import gc
import threading
import weakref
from functools import partial

import pytest
from marked_search import find_failure, mark, run_together, search

from killpoint.explore.explain.races import explain_races
from killpoint.explore.generate import generate
from killpoint.explore.shrink.shrinker import Shrinker
from killpoint.report.failures.races import race_report_lines
from killpoint.report.text import override_text
from killpoint.sim import codec
from killpoint.sim.schedule import CollectionNoise
from killpoint.sim.session import run


class Pool:
    def __init__(self, lock):
        self.lock, self.log, self.references = lock, [], []

    def note(self, what):
        with self.lock:
            self.log.append([what])


class Cycle:
    def __init__(self):
        self.cycle = self


class Lease(Cycle):
    def __init__(self, pool):
        super().__init__()
        self.pool = pool

    def __del__(self):
        self.pool.note("returned")


def drop_with_finalize(pool):
    weakref.finalize(Cycle(), pool.note, "returned")


def drop_with_a_callback(pool):
    pool.references.append(weakref.ref(Cycle(), pool.note))


def drop_with_a_proxy(pool):
    pool.references.append(weakref.proxy(Cycle(), lambda _: pool.note("returned")))


def drop_a_generator(pool):
    def lend(_owner):
        try:
            yield
        finally:
            pool.note("returned")

    owner = Cycle()
    owner.generator = lend(owner)
    next(owner.generator)


def alone(work):
    work()


def in_two_threads(work):
    run_together(work, work)


def in_a_task(work):
    async def main():
        work()

    asyncio.run(main())


def before_its_own_collection(work):
    work()
    gc.collect()


def take_leases(drop=Lease, start=alone, lock="Lock"):
    pool = Pool(getattr(threading, lock)())

    def work():
        for _ in range(3):
            drop(pool)
            pool.note("taken")

    start(work)


LEASES = [{"drop": drop} for drop in (Lease, drop_with_finalize, drop_with_a_callback, drop_with_a_proxy, drop_a_generator)]
LEASES += [{"start": start} for start in (in_two_threads, in_a_task, before_its_own_collection)]


@pytest.mark.medium
@pytest.mark.parametrize("variant", LEASES, ids=lambda variant: next(iter(variant.values())).__name__)
@pytest.mark.parametrize(("lock", "runs", "failure"), [("Lock", 5, "crash:Deadlock"), ("RLock", 30, None)])
def test_a_finalizer_deadlocks_under_a_lock_that_is_not_reentrant(variant, lock, runs, failure):
    assert find_failure(mark(take_leases, lock=lock, **variant), runs) == failure


@pytest.mark.medium
def test_the_failure_is_one_collection_that_is_saved_replayed_and_shown(tmp_path):
    scenario = mark(take_leases, start=in_two_threads)
    record = Shrinker(scenario, search(scenario, 5)[0]).shrink().record
    [collection] = record.schedule.overrides
    assert override_text(collection).startswith("collect garbage in thread ")
    codec.write(tmp_path / "saved.json", record.schedule)
    assert run(codec.read(tmp_path / "saved.json", scenario).schedule, scenario).digest == record.digest
    report = "\n".join(race_report_lines(explain_races(record, scenario)))
    assert 'self.pool.note("returned")' in report.partition("-- collects garbage ")[2]


def change_a_registry_during_a_loop(copy):
    registry = {}

    class Entry(Cycle):
        def __del__(self):
            registry.pop(self.key)

    for key in range(3):
        Entry().key = key
        registry[key] = True
    for key in copy(registry):
        str(key)


@pytest.mark.medium
@pytest.mark.parametrize(("copy", "failure"), [(iter, "crash:RuntimeError"), (dict.copy, None)])
def test_a_finalizer_interrupts_code_without_a_lock(copy, failure):
    assert find_failure(mark(change_a_registry_during_a_loop, copy=copy), 100) == failure


@pytest.mark.medium
def test_an_entry_of_a_weak_dictionary_vanishes_between_check_and_use():
    def look_up(cache):
        if "key" in cache:
            str(1)
            return cache["key"]
        return None

    def test():
        cache = weakref.WeakValueDictionary({"key": Cycle()})
        look_up(cache)

    assert find_failure(mark(test), 60) == "crash:KeyError"


def wait_for_another_threads_lock():
    pool, calls = Pool(threading.RLock()), []

    class Counted(Lease):
        def __del__(self):
            calls.append(self.number)
            super().__del__()

    def work(first):
        for number in range(first, first + 3):
            Counted(pool).number = number
            pool.note("taken")

    run_together(partial(work, 0), partial(work, 3))
    gc.collect()
    assert len(calls) == len(set(calls))


def turn_collection_off():
    gc.disable()
    take_leases()


def assert_garbage_until_its_own_collection():
    pool = Pool(threading.RLock())
    Lease(pool)
    assert len(pool.log) == 0
    gc.collect()
    for _ in range(3):
        Lease(pool)
    assert len(pool.log) == 1
    gc.collect()
    assert len(pool.log) == 4


def keep_live_objects():
    pool = Pool(threading.RLock())

    def hold(lease):
        yield lease

    Lease(Pool(threading.RLock()))
    held, suspended, in_a_list = Lease(pool), hold(Lease(pool)), [Lease(pool)]
    reference = weakref.ref(held)
    run_together(lambda: (Lease(other := Pool(threading.RLock())), other.note("busy")))
    assert reference() is held
    assert not pool.log, (suspended, in_a_list)


def raise_in_a_finalizer():
    class Broken(Cycle):
        def __del__(self):
            raise KeyError

    Broken()
    str(1)


CORRECT = [wait_for_another_threads_lock, turn_collection_off, assert_garbage_until_its_own_collection, keep_live_objects]


@pytest.mark.medium
@pytest.mark.parametrize("test", [*CORRECT, raise_in_a_finalizer])
def test_a_correct_program_passes(test):
    assert find_failure(mark(test), 50) is None


@pytest.mark.medium
def test_garbage_from_before_the_run_is_left_alone():
    scenario = mark(take_leases, lock="RLock")
    schedule, outside = generate(scenario, 0, 4), Pool(threading.RLock())
    inside = []
    gc.disable()
    try:
        weakref.finalize(Cycle(), lambda: inside.append(threading.current_thread() is not MAIN))
        Lease(outside)
        assert any(isinstance(decision, CollectionNoise) for decision in run(schedule, scenario).noise)
    finally:
        gc.enable()
    gc.collect()
    assert inside == [False]


MAIN = threading.current_thread()


@pytest.mark.medium
def test_a_test_without_such_garbage_spends_no_run_on_collections():
    scenario = mark(lambda: run_together(Cycle, Cycle))
    assert not any(isinstance(override, CollectionNoise) for number in range(10) for override in generate(scenario, 0, number).overrides)


def test_a_pass_says_that_no_collection_could_start_on_trio():
    async def test():
        take_leases()

    assert "no run could start a garbage collection" in " ".join(map(str, search(mark(test, loop="trio"), 10)[1].list_doubts()))
