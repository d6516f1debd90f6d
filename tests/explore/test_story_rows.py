"""A story shows the changes and decisions that lead to a violation, with their lines."""

import linecache
import sys
import threading
from math import inf

import pytest
import trio

from killpoint import Boundary, Call, Inject, Scenario, Schedule, Unknown, faults, operation, unique
from killpoint.explore.explain.changes.tracer import Tracer
from killpoint.explore.explain.story import build_story
from killpoint.explore.explain.story.traced_run import trace_run
from killpoint.explore.explain.table import budget
from killpoint.explore.explain.table.events import Change
from killpoint.properties import Durable, Progress
from killpoint.report.failures.story import Story, StoryRow
from killpoint.report.failures.timeline import fit_timeline
from killpoint.sim.session import run

stored = ()


async def keep_in_local(host):
    values = ()
    while True:
        message = await host.receive()
        if message.body is not None:
            values += (message.body,)  # stores
        message.reply(values)


async def serve(host, add, read):
    while True:
        message = await host.receive()
        if message.body is not None:
            add(message.body)
        message.reply(tuple(read()))


async def keep_in_closure(host):
    values = []

    def add(value):
        values.append(value)  # stores

    await serve(host, add, lambda: values)


async def keep_in_global(host):
    global stored  # noqa: PLW0603
    stored = ()

    def add(value):
        global stored  # noqa: PLW0603
        stored += (value,)  # stores

    await serve(host, add, lambda: stored)


class Store:
    __slots__ = ("__values", "count")

    def __init__(self):
        self.__values = []
        self.count = 0

    def add(self, value):
        self.__values.append(value)  # stores

    def read(self):
        self.count += 1
        return self.__values


async def keep_in_object(host):
    store = Store()
    await serve(host, store.add, store.read)


def fail(program, value=1):
    """Return the record and the scenario of a run that adds a value, restarts the host, and reads."""

    class Values(Scenario):
        hosts = {"n1": program}  # noqa: RUF012
        properties = (Durable("add", "read"),)

        @operation(value=unique)
        async def add(self, client, value):
            await client.request("n1", value, timeout=1)

        @operation(final=True)
        async def read(self, client):
            return await client.request("n1", None, timeout=1)

    actions = Call(0.1, "c1", "add", {"value": value}), Inject(0.2, faults.Kill(target="n1", duration=0.1))
    record = run(Schedule("values", seed=0, actions=actions, budget="unlimited"), Values)
    assert record.failure
    return record, Values


def read_line(row):
    return linecache.getline(row.stack[0].file, row.stack[0].line) if row.stack else ""


@pytest.mark.parametrize("value", [1, "some text"])
@pytest.mark.parametrize("program", [keep_in_local, keep_in_closure, keep_in_global, keep_in_object])
def test_the_forgotten_variable_is_named_with_its_last_write(program, value):
    story = build_story(*fail(program, value))
    (row,) = (row for row in story.rows if "# stores" in read_line(row))
    assert row.reaction == f"on c1's {value!r}"
    assert repr(value) in row.text
    (fact,) = story.facts
    assert f"last written at {row.stack[0]}" in fact
    assert not story.notes


async def write_and_count(host):
    store = Store()
    while True:
        message = await host.receive()
        store.read()
        if message.body is not None:
            await host.disk.write("values", b"[%d]" % message.body)
        message.reply(())


def test_a_small_value_is_found_in_a_file_and_not_in_an_equal_counter():
    story = build_story(*fail(write_and_count))
    assert [row.is_context for row in story.rows if "count 0 -> 1" in row.text] == [True, True]
    (row,) = (row for row in story.rows if row.kind == "disk" and not row.is_context)
    assert "writes [1] to file values" in row.text
    assert "disk.write" in read_line(row)


def test_a_forgotten_variable_that_does_not_matter_is_not_a_fact():
    assert not build_story(*fail(write_and_count)).facts


def test_a_wrong_decision_is_shown_with_its_operands():
    async def refuse(host):
        highest = 7
        while True:
            message = await host.receive()
            if message.body and message.body > highest:
                highest = message.body
            message.reply(())

    assert any("> highest` is false with message.body=1, highest=7" in row.text for row in build_story(*fail(refuse)).rows)


def test_observing_calls_no_method_of_the_program():
    calls = []

    class Watched(list):
        def note(self, *_):
            calls.append(self)

        __repr__ = __eq__ = __iter__ = __len__ = __hash__ = __getattr__ = note
        size = __dict__ = property(note)

    async def program(host):
        store = Store()
        store.count = Watched([1])
        if store is None and store.count.size:
            return
        await keep_in_local(host)

    assert build_story(*fail(program)).facts
    assert not calls


def test_a_run_that_observing_changes_is_shown_by_its_events():
    async def program(host):
        host.observe(observed="Tracer.run" in repr(sys.gettrace()))
        await keep_in_local(host)

    story = build_story(*fail(program))
    assert "differed" in story.notes[0]
    assert {"call", "fault", "message"} <= {row.kind for row in story.rows}
    assert not any(row.stack for row in story.rows)


def test_one_traced_run_gives_the_changes_the_decisions_and_the_trees(monkeypatch):
    record, scenario = fail(write_and_count, 7001)
    runs, trace = [], Tracer.run
    monkeypatch.setattr(Tracer, "run", lambda *given: runs.append(type(given[1]).__name__) or trace(*given))
    story = build_story(record, scenario)
    assert [name for name in runs if name != "_Restorer"] == ["StoryRecorder"]
    assert {"change", "decision", "disk", "request"} <= {row.kind for row in story.rows}
    assert {"change", "disk", "request"} <= {row.kind for row in story.requests}


def test_every_change_and_decision_has_its_cause():
    rows = build_story(*fail(write_and_count), limit=None).rows
    requests = {row.index for row in rows if row.kind == "request"}
    causes = [row.cause for row in rows if row.kind in ("change", "decision") and row.host == "n1"]
    assert len(causes) > 3
    assert set(causes) == requests


def test_the_violation_is_the_last_row_to_be_dropped():
    (row,) = build_story(*fail(keep_in_local), limit=1).rows
    assert row.text.startswith("read()")


def test_the_change_of_another_thread_is_shown_before_a_crash():
    def program(_host):
        store = Store()
        thread = threading.Thread(target=store.add, args=("job",))
        thread.start()
        thread.join()
        raise ValueError("unexpected job")

    class Threads(Scenario):
        hosts = {"n1": program}  # noqa: RUF012

    rows = build_story(run(Schedule("threads", seed=0), Threads), Threads).rows
    assert any("gains ['job']" in row.text and "# stores" in read_line(row) for row in rows)
    assert rows[-1].mark == "fails"


@pytest.mark.medium
def test_a_long_run_is_recorded_at_its_start_and_its_end(monkeypatch):
    monkeypatch.setattr(budget, "WORK", 8_000)

    def program(host):
        store = Store()
        for _ in range(1000):
            store.read()
            host.observe(count=store.count)
        raise ValueError("too many")

    class Long(Scenario):
        hosts = {"n1": program}  # noqa: RUF012

    recording = trace_run(run(Schedule("long", seed=0), Long), Long, inf, lambda: False).table
    counts = [change.new for change in recording.select(Change) if change.variable == "Store.count"]
    assert {1, 1000} <= set(counts)
    assert 500 not in counts
    assert 500 in recording.skipped


async def expire_variable(host):
    values = []
    while True:
        message = await host.receive()
        if message.body is not None:
            values.append(message.body)
            await host.disk.write("copy", message.body.encode())
            values.clear()  # loses
        message.reply(tuple(values))


async def expire_file(host):
    while True:
        message = await host.receive()
        if message.body is not None:
            await host.disk.write("new", message.body.encode())
            await host.disk.rename("new", "spool")
            await host.disk.remove("spool")  # loses
            await host.disk.write("spool", b"other")
            await host.disk.remove("spool")
        message.reply(())


@pytest.mark.parametrize("program", [expire_variable, expire_file])
def test_the_last_write_that_touched_a_lost_item_is_the_first_step(program):
    sources = [step.sources[0] for step in build_story(*fail(program, "job-1")).rows if step.rank == 1]
    assert ["# loses" in linecache.getline(source.file, source.line) for source in sources] == [True]


@pytest.mark.medium
def test_frequent_unrelated_steps_are_shown_only_without_a_limit():
    async def program(host):
        store = Store()
        for _ in range(10):
            store.read()
            await trio.sleep(0.001)
        await serve(host, str, tuple)

    failure = fail(program)
    assert not any("count" in row.text for row in build_story(*failure).rows)
    assert sum("count" in row.text for row in build_story(*failure, limit=None).rows) == 20


def test_a_step_has_the_request_that_caused_it():
    rows = build_story(*fail(keep_in_local)).rows
    (change,) = (row for row in rows if row.kind == "change")
    (request,) = (row for row in rows if row.index == change.cause)
    (call,) = (row for row in rows if row.index == request.cause)
    assert (request.kind, call.text) == ("request", "add(1)")


def test_a_fault_is_never_cut():
    text = "partition " + ", ".join(f"replica-{number}" for number in range(40))
    lines = fit_timeline(Story((StoryRow(0.1, 1, "", "fault", text),)), 3)
    assert text in " ".join(" ".join(lines).split())


def test_a_fault_on_any_host_names_the_host_that_it_struck():
    record, scenario = fail(keep_in_local)
    call, _ = record.schedule.actions
    kill = Inject(0.2, faults.Kill(target="any", duration=0.1), Boundary("any", "deliver", 1))
    record = run(record.schedule.replace(actions=(call, kill, Call(0.3, "c1", "add", {"value": 2}))), scenario)
    (row,) = (row for row in build_story(record, scenario).rows if row.kind == "fault")
    assert (row.host, row.text[:4]) == ("n1", "kill")


@pytest.mark.parametrize("asks_client", [False, True])
def test_a_forgotten_hint_that_only_avoids_another_bug_is_not_a_fact(asks_client):
    """The cache is never invalidated.  If the router remembered its leader, the read would happen to miss the cache."""

    async def router(host):
        leader = "cache"
        while True:
            message = await host.receive()
            if message.body == "elect":
                leader = "store"
                message.reply(None)
            else:
                message.reply(leader if asks_client else await host.request(leader, None, timeout=1))

    async def cache(host):
        await serve(host, None, tuple)

    class Routed(Scenario):
        hosts = {"router": router, "store": keep_in_local, "cache": cache}  # noqa: RUF012
        properties = (Durable("add", "read"),)

        @operation(value=unique)
        async def add(self, client, value):
            await client.request("router", "elect", timeout=1)
            await client.request("store", value, timeout=1)

        @operation(final=True)
        async def read(self, client):
            answer = await client.request("router", None, timeout=1)
            return await client.request(answer, None, timeout=1) if asks_client else answer

    call = Call(0.1, "c1", "add", {"value": 1})
    assert run(Schedule("routed", seed=0, actions=(call,)), Routed).failure is None
    record = run(Schedule("routed", seed=0, actions=(call, Inject(0.2, faults.Kill(target="router", duration=0.1)))), Routed)
    assert record.failure
    assert not build_story(record, Routed).facts


@pytest.mark.parametrize("room", [4, 12])
def test_an_error_takes_the_lines_that_it_needs_from_other_rows(room):
    error = "the health check failed ten times, because " + "the pool is empty and " * 4 + "nothing refills it"
    rows = [StoryRow(0.1, place, "n1", "change", f"count -> {place}", rank=place + 1) for place in range(11)]
    rows.append(StoryRow(0.2, 11, "c1", "call", "check()", outcome=f"has an unknown outcome: {error}"))
    lines = fit_timeline(Story(tuple(rows)), room)
    assert len(lines) == room
    assert error in " ".join(" ".join(lines).split())


def test_the_error_of_a_call_is_whole_in_its_row():
    error = "the health check failed ten times, because the pool is empty and nothing refills it"

    class Sick(Scenario):
        hosts = {"n1": write_and_count}  # noqa: RUF012
        properties = (Progress(),)

        @operation(final=True)
        async def check(self, _client):
            raise Unknown(error)

    record = run(Schedule("sick", 0, ()), Sick)
    lines = fit_timeline(build_story(record, Sick), 12)
    assert error in " ".join(" ".join(lines).split())


def test_an_empty_container_that_the_recovery_tests_is_still_a_fact():
    class Keeper:
        def __init__(self):
            self.hidden = []

        async def serve(self, host):
            if host.incarnation > 1 and not self.hidden:
                self.hidden = ["apple"]
            elif host.incarnation == 1:
                self.hidden.append("pear")
            while True:
                message = await host.receive()
                if message.body is not None:
                    self.hidden.clear()
                message.reply(() if self.hidden else ("apple",))

    async def program(host):
        await Keeper().serve(host)

    (fact,) = build_story(*fail(program, "apple")).facts
    assert "keeps Keeper.hidden" in fact


@pytest.mark.parametrize("is_tested", [False, True])
def test_a_value_that_the_recovery_has_tested_and_dropped_is_not_a_fact(is_tested):
    class Keeper:
        def __init__(self):
            self.value = "nothing"

        async def serve(self, host):
            saved = (await host.disk.read("value")).decode() if await host.disk.exists("value") else None
            previous = saved if is_tested else None
            if previous is not None:
                host.observe(role="recovering")
            while True:
                message = await host.receive()
                if message.body is not None:
                    self.value = message.body
                    await host.disk.write("value", message.body.encode())
                message.reply((self.value,))

    async def program(host):
        await Keeper().serve(host)

    assert bool(build_story(*fail(program, "apple")).facts) != is_tested
