"""The report of a preemption shows both threads' lines, names only real shared variables, and says whether the GIL allows the race."""

import threading
import time
import weakref
from array import array
from collections import OrderedDict, defaultdict, deque
from types import SimpleNamespace

import pytest
from race_helpers import as_scenario, explain_one, explain_preempted, list_interruptions, list_lines, list_variables, run_preempted

from killpoint.explore.explain.races import explain_races, recorder
from killpoint.report.failures.races import race_report_lines
from killpoint.report.text import run_lines
from killpoint.sim.schedule import PreemptNoise, Schedule
from killpoint.sim.session import run

total = 0


def together(*functions):
    threads = [threading.Thread(target=function, name=name) for name, function in zip("AB", functions, strict=True)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def attribute():
    account = SimpleNamespace(balance=0)

    def deposit():
        seen = account.balance
        account.balance = seen + 1  # preempted

    together(deposit, deposit)
    assert account.balance == 2


def slot():
    class Account:
        __slots__ = ("balance",)

    account = Account()
    account.balance = 0

    def deposit():
        seen = account.balance
        account.balance = seen + 1  # preempted

    together(deposit, deposit)
    assert account.balance == 2


def class_attribute():
    class Counter:
        count = 0

        def add(self):
            seen = self.count
            Counter.count = seen + 1  # preempted

    together(Counter().add, Counter().add)
    assert Counter.count == 2


def private_attribute():
    class Counter:
        def __init__(self):
            self.__count = 0

        def add(self):
            seen = self.__count
            self.__count = seen + 1  # preempted

    counter = Counter()
    together(counter.add, counter.add)
    assert list(vars(counter).values()) == [2]


def module_global():
    global total  # noqa: PLW0603
    total = 0

    def add():
        global total  # noqa: PLW0603
        seen = total
        total = seen + 1  # preempted

    together(add, add)
    assert total == 2


def cell():
    count = 0

    def add():
        nonlocal count
        seen = count
        count = seen + 1  # preempted

    together(add, add)
    assert count == 2


def key():
    hits = defaultdict(int)

    def add(page="home"):
        seen = hits.get((page, 1), 0)
        hits[page, 1] = seen + 1  # preempted

    together(add, add)
    assert hits["home", 1] == 2


def emptied_queue():
    jobs = deque([1])
    failed = []

    def take():
        if jobs:
            try:
                jobs.popleft()  # preempted
            except IndexError:
                failed.append(True)

    together(take, take)
    assert not failed


def iteration():
    table = {"a": 1, "b": 2}
    seen = []

    def read():
        for name in table:
            seen.append(name)  # preempted  # noqa: PERF402

    def write():
        table["c"] = 3

    together(read, write)
    assert seen == ["a", "b"]


def ordered_key():
    cache = OrderedDict(a=1)
    found = []

    def read():
        if "a" in cache:
            found.append(cache.get("a"))  # preempted

    def evict():
        del cache["a"]

    together(read, evict)
    assert found == [1]


@pytest.mark.parametrize(
    ("program", "name"),
    [
        (attribute, "account.balance"),
        (slot, "account.balance"),
        (class_attribute, "Counter.count"),
        (private_attribute, "self.__count"),
        (module_global, "total"),
        (cell, "count"),
        (key, "hits[('home', 1)]"),
        (emptied_queue, "jobs"),
        (iteration, "table"),
        (ordered_key, "cache['a']"),
    ],
)
def test_the_shared_variable_is_named(program, name):
    interleaving = explain_preempted(program)
    assert list_variables(interleaving)[0] == name
    assert interleaving.variables[0].actors == ("A", "B")
    assert any(name in line.writes for line in list_lines(interleaving) if line.actor == "B")


def test_the_lines_of_both_threads_are_shown_in_order():
    interleaving = explain_preempted(attribute)
    touching = [(line.actor, line.reads, line.writes) for line in list_lines(interleaving) if line.actor != "MainThread"]
    read, write = (("account.balance",), ()), ((), ("account.balance",))
    assert touching == [("A", *read), ("B", *read), ("B", *write), ("A", *write)]
    (preemption,) = list_interruptions(interleaving)
    assert (preemption.actor, preemption.place.source) == ("A", "account.balance = seen + 1  # preempted")
    assert interleaving.rows.index(preemption) == 1
    assert list_lines(interleaving)[-1].raises == "AssertionError"


def test_a_line_that_reaches_the_variable_by_another_name_says_so():
    reads = [line.reads for line in list_lines(explain_preempted(class_attribute)) if line.actor == "A"]
    assert ("Counter.count (here self.count)",) in reads


def test_real_threads_give_the_same_interleaving(monkeypatch):
    usual = explain_preempted(attribute)
    monkeypatch.setenv("KILLPOINT_THREADS", "real")
    assert explain_preempted(attribute) == usual


def nothing_shared():
    """Both threads use the same names, but other objects, keys and thread-local data."""
    local, table, started = threading.local(), {}, time.monotonic()

    def work():
        name = threading.current_thread().name
        {"scratch": 0}["scratch"] += 1  # the other thread's dictionary gets the same address
        own = SimpleNamespace()
        own.value = local.value = table[name] = 1
        own.value, local.value, table[name] = own.value + 1, local.value + 1, table[name] + 1  # preempted
        {"scratch": 0}["scratch"] += 1

    together(work, work)
    assert time.monotonic() - started < 0.005


def test_equal_names_are_not_taken_for_a_shared_variable():
    interleaving = explain_preempted(nothing_shared)
    assert interleaving.variables == ()
    assert {"A", "B"} <= {line.actor for line in list_lines(interleaving)}


def test_no_method_of_the_program_is_called_to_explain_it():
    calls = []

    def spy(name, result):
        def method(*_arguments):
            calls.append(name)
            return result

        return method

    class Meta(type):
        __eq__, __hash__ = spy("type eq", False), type.__hash__

    class Key(metaclass=Meta):
        __repr__, __eq__, __hash__ = spy("repr", "key"), spy("eq", True), spy("hash", 1)
        __bool__, __getattr__ = spy("bool", True), spy("getattr", None)
        __class__, __dict__ = property(spy("class", int)), property(spy("dict", {}))
        limit = 1

    class Gauge:
        _level = 0

        @property
        def level(self):
            calls.append("property")
            return self._level

    def program():
        gauge, key, table = Gauge(), Key(), {}

        def fill():
            table[key] = key.limit if key else 0
            seen = gauge.level
            gauge._level = seen + 1  # preempted

        together(fill, fill)
        if gauge._level != 2:
            raise ValueError

    record, scenario = run_preempted(program)
    calls.clear()
    run(record.schedule, scenario)
    plain = calls[:]
    calls.clear()
    (interleaving,) = explain_races(record, scenario).interleavings
    assert calls == plain
    assert list_variables(interleaving)[0] == "gauge._level"


def with_a_call():
    account = SimpleNamespace(balance=0)

    def deposit():
        seen = account.balance
        amount = int("1")
        account.balance = seen + amount  # preempted

    together(deposit, deposit)
    assert account.balance == 2


def lost_wake_up():
    state, changed = SimpleNamespace(ready=False), threading.Condition()

    def wait():
        if not state.ready:
            with changed:  # preempted
                changed.wait()

    def signal():
        with changed:
            state.ready = True
            changed.notify()

    together(wait, signal)


@pytest.mark.parametrize(
    ("program", "needed"), [(attribute, True), (cell, True), (with_a_call, False), (key, False), (lost_wake_up, False)]
)
def test_a_race_needs_a_free_threaded_build_unless_a_call_is_in_its_window(program, needed):
    record, scenario = run_preempted(program)
    report = explain_races(record, scenario)
    assert report.interleavings[0].free_threaded is needed
    assert any(line.startswith("This needs a free-threaded build") for line in race_report_lines(report)) is needed


def after_a_call():
    hits = {}

    def count():
        hits["page"] = hits.get("page", 0) + 1  # preempted

    together(count, count)
    assert hits["page"] == 2


def before_a_store():
    account = SimpleNamespace(balance=0)

    def deposit():
        account.balance += 1  # preempted

    together(deposit, deposit)
    assert account.balance == 2


@pytest.mark.parametrize(
    ("program", "place", "name", "words", "needed"),
    [
        (after_a_call, {"call": 1}, "hits['page']", "after hits.get(...) returns", False),
        (after_a_call, {"store": 1}, "hits['page']", "before it writes hits['page']", False),
        (before_a_store, {"store": 1}, "account.balance", "before it writes account.balance", True),
    ],
)
def test_a_line_that_is_preempted_inside_is_shown_in_two_parts(program, place, name, words, needed):
    report = explain_races(*run_preempted(program, **place))
    (interleaving,) = report.interleavings
    touching = [(line.actor, line.reads, line.writes) for line in list_lines(interleaving) if line.actor != "MainThread"]
    assert touching == [("A", (name,), ()), ("B", (name,), (name,)), ("A", (), (name,))]
    assert any(words in line for line in race_report_lines(report))
    assert interleaving.free_threaded is needed


PACKAGE = """
class Registry:
    def __init__(self):
        self.rooms = {}

    def enter(self, room, who):
        if self.rooms.get(room) is None:
            self.rooms[room] = set()
        self.rooms[room].add(who)
"""


def test_a_race_in_a_package_shows_its_lines_and_the_lines_that_call_it(tmp_path):
    package = {}
    path = tmp_path / "site-packages" / "chat" / "rooms.py"
    path.parent.mkdir(parents=True)
    path.write_text(PACKAGE)
    exec(compile(PACKAGE, str(path), "exec"), package)

    def program():
        registry = package["Registry"]()
        together(lambda: registry.enter("hall", "a"), lambda: registry.enter("hall", "b"))
        assert registry.rooms == {"hall": {"a", "b"}}

    scenario = as_scenario(program)
    decision = PreemptNoise("test", 0, 0.0, "site-packages/chat/rooms.py", 7, 0, 0.0, thread=2, call=1)
    record = run(Schedule(scenario.reference, 0, overrides=(decision,)), scenario)
    assert run_lines(record)[0].endswith("preempt thread 2 of test after call 1 of site-packages/chat/rooms.py:7")
    interleaving = explain_one(record, scenario)
    assert list_variables(interleaving)[0] == "self.rooms['hall']"
    places = {(line.actor, line.place.file) for line in list_lines(interleaving)}
    assert places >= {(actor, file) for actor in "AB" for file in ("chat/rooms.py", "test_race_variables.py")}
    assert interleaving.free_threaded is False


def opposite_locks():
    first, second = threading.Lock(), threading.Lock()

    def forward():
        with first:  # noqa: SIM117
            with second:  # preempted
                pass

    def backward():
        with second:  # noqa: SIM117
            with first:
                pass

    together(forward, backward)


def test_a_deadlock_shows_who_took_each_lock():
    interleaving = explain_preempted(opposite_locks)
    steps = [(line.actor, line.place.source.partition(":")[0]) for line in list_lines(interleaving) if line.actor != "MainThread"]
    assert steps == [("A", "with first"), ("B", "with second"), ("B", "with first"), ("A", "with second")]
    assert interleaving.variables == ()
    assert interleaving.free_threaded is False


def long_work():
    seats = [1]

    def buy():
        if seats[0]:
            for _ in range(300):
                pass
            seats[0] -= 1  # preempted

    together(buy, buy)
    assert seats == [0]


def test_a_long_window_is_abbreviated_and_keeps_its_check():
    interleaving = explain_preempted(long_work)
    assert len(interleaving.rows) <= 20
    assert max(line.skipped for line in list_lines(interleaving)) > 200
    assert any(line.actor == "A" and line.place.source == "if seats[0]:" for line in list_lines(interleaving))


def test_variables_are_dropped_if_watching_them_changes_the_run():
    class Witness:
        pass

    def program():
        holder = {}
        holder["witness"] = Witness()
        witness = weakref.ref(holder["witness"])
        del holder
        if witness() is not None:
            time.sleep(0.001)
        attribute()

    scenario = as_scenario(program)
    report = explain_races(run(run_preempted(attribute)[0].schedule, scenario), scenario)
    assert report.interleavings[0].variables == ()
    assert any(line.startswith("This may need a free-threaded build") for line in race_report_lines(report))
    assert "Shared variables are not named" in race_report_lines(report)[-1]


def test_a_run_that_does_not_repeat_is_not_explained():
    runs = array("b")  # runs do not undo its changes

    def program():
        runs.append(1)
        time.sleep(len(runs) / 1000)
        attribute()

    scenario = as_scenario(program)
    report = explain_races(run(run_preempted(attribute)[0].schedule, scenario), scenario)
    assert report.interleavings == ()
    assert "differed" in report.notes[0]


def test_the_limit_on_instructions_is_reported(monkeypatch):
    monkeypatch.setattr(recorder, "MAX_INSTRUCTIONS", 100)
    assert "instructions are recorded" in explain_races(*run_preempted(long_work)).notes[0]


def test_there_is_no_report_without_a_failure_or_a_second_thread():
    def alone():
        raise ValueError

    for program in (attribute, alone):
        scenario = as_scenario(program)
        assert explain_races(run(Schedule(scenario.reference, 0), scenario), scenario) is None
