"""The report names the functions that raised, waited or were interrupted, each with a fact that is true of the run."""

import asyncio
import importlib
import re
import select
import sys
import threading
import time
from pathlib import Path
from textwrap import dedent

import pytest
import trio
from msgspec.structs import replace

import killpoint
from killpoint import Scenario, Unknown, faults, operation, unique
from killpoint.explore.explain.failure import explain_failure
from killpoint.explore.findings import finding
from killpoint.properties import Linearizable, NoDuplicates, Register
from killpoint.properties._secrets.masking import mask
from killpoint.report.failures.actions import add_actions
from killpoint.report.failures.fitting import wrap_line
from killpoint.report.failures.requests_html import split_trees
from killpoint.report.failures.sections import fit_violation
from killpoint.report.failures.story import Story
from killpoint.report.failures.timeline import fit_timeline
from killpoint.sim import codec
from killpoint.sim.base.error_replies import ErrorReply
from killpoint.sim.base.frame_lines import replace_lines
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

KILL = Inject(0.3, faults.Kill("db", duration=0.5))


@pytest.fixture(autouse=True)
def _short_reports(monkeypatch):
    monkeypatch.delenv("KILLPOINT_VERBOSE", raising=False)


def explain(scenario, *actions):
    return explain_failure(run(Schedule("test", 1, actions), scenario, trace=True), scenario)


def find(report, name):
    [place] = [place for place in report.story.places if place.function.endswith(name)]
    return place


async def echo(host):
    while True:
        (await host.receive()).reply(None)


async def remember(host):
    value = None
    while True:
        message = await host.receive()
        value = message.body or value
        message.reply(value)


class Box(Scenario):
    hosts = dict.fromkeys(["db"], remember)
    tolerates = 1
    properties = (Linearizable(Register()),)

    @operation(value=unique)
    async def write(self, client, value):
        await client.request("db", value, timeout=1)

    @operation()
    async def read(self, client):
        return await client.request("db", None, timeout=1)


LOST_WRITE = Call(0.1, "c1", "write", {"value": 1}), KILL, Call(1.0, "c1", "read", {})


def test_the_parts_have_one_order():
    report = explain(Box, *LOST_WRITE)
    short, full = ([line.split()[0].rstrip(":,") for line in report.lines("Schedule", verbose=v) if line[0] != " "] for v in (False, True))
    assert short == ["Linearizable(Register)", "The", "Schedule"]
    assert full[:3] == ["Linearizable(Register)", "Schedule", "Timeline"]


@pytest.mark.parametrize("library", [asyncio, trio])
def test_the_function_that_started_a_crashed_task_is_named(library):
    async def fail():
        await library.sleep(0.1)
        raise OSError("planted")

    def launch(group):
        group.start_soon(fail) if library is trio else group.create_task(fail())

    async def serve(_host):
        async with trio.open_nursery() if library is trio else asyncio.TaskGroup() as group:
            launch(group)
            await library.sleep(5)

    report = explain(type("Crashing", (Scenario,), {"hosts": {"a": serve}, "loop": library.__name__, "run_for": 1.0}))
    assert find(report, "launch").facts[0] == "started the task that crashed with OSError"
    assert "came through this line" in find(report, "fail").facts[0]
    assert not report.story.exceptions  # neither the cancellations nor the group


class Slot:
    is_taken = False

    async def use(self, host):
        if self.is_taken:
            raise OSError("taken")
        self.is_taken = True
        try:
            await host.request("db", "work", timeout=0.1)
        finally:
            await host.request("db", "done", timeout=0.1)
            self.is_taken = False


async def use_slot(host):
    slot = Slot()
    while True:
        message = await host.receive()
        try:
            message.reply(await slot.use(host))
        except Exception:
            message.reply("error")


class Slots(Scenario):
    hosts = {"web": use_slot, "db": echo}  # noqa: RUF012
    tolerates = 1
    recovery_time = 5

    @operation()
    async def work(self, client):
        if await client.request("web", None, timeout=1):
            raise Unknown("status 500")


def test_a_cleanup_that_was_cut_short_comes_first():
    report = explain(Slots, KILL, Call(0.4, "c1", "work", {}))
    place = report.story.places[0]
    assert (place.function, place.statement) == ("Slot.use", 'await host.request("db", "done", timeout=0.1)')
    assert "cut its cleanup short" in place.facts[0]
    assert "self.is_taken = False" not in [line.text.strip() for line in place.lines]
    assert "cut a cleanup short at" in str(killpoint.Run(report.record, Slots).ask("errors"))


@pytest.mark.parametrize("room", [1, 2, 3])
def test_the_outcome_of_the_stalled_calls_is_never_cut(room):
    record = run(Schedule("test", 1, (KILL, Call(0.4, "c1", "work", {}))), Slots)
    reply = ErrorReply(500, b"full").describe("work")
    evidence = replace_lines(record.failure.evidence, (*record.failure.evidence.lines, *["filler"] * 9, reply, "end"))
    text = "\n".join(fit_violation(replace(record, verdicts=(replace(record.failure, evidence=evidence),)), room))
    assert "keeps ending with: status 500" in text
    assert "got status 500: full" in text


def test_a_function_of_the_restart_is_named_and_an_expected_timeout_is_not():
    def recover():
        if Path("pid").exists():
            return False
        Path("pid").touch()
        return True

    async def serve(host):
        is_ready = recover()
        while True:
            try:
                with trio.fail_after(0.35):
                    (await host.receive()).reply(is_ready)
            except trio.TooSlowError:
                continue

    class Restarting(Box):
        hosts = {"db": serve}  # noqa: RUF012
        properties = ()

        @operation()
        async def read(self, client):
            assert await client.request("db", None, timeout=1)

    report = explain(Restarting, KILL, Call(2.0, "c1", "read", {}))
    [restart] = [tree for tree in split_trees(report.story.requests) if tree[0].text == "restarts"]
    assert any(row.source.function == "recover" for row in restart if row.kind == "function")
    assert not report.story.exceptions


@pytest.fixture
def counter(tmp_path, monkeypatch):
    """Return an installed package whose logic calls another package for its transport."""
    folder = tmp_path / "site-packages"
    folder.mkdir()
    (folder / "tinywire.py").write_text("async def ask(client, body):\n    return await client.request('db', body, timeout=1)\n")
    source = """
        import tinywire
        async def increment(client):
            value = (await tinywire.ask(client, None) or 0) + 1
            await tinywire.ask(client, value)
            return value
    """
    (folder / "tinycounter.py").write_text(dedent(source))
    monkeypatch.syspath_prepend(folder)
    yield importlib.import_module("tinycounter")
    del sys.modules["tinycounter"], sys.modules["tinywire"]


def test_a_race_without_faults_names_the_package_first(counter):
    class Counting(Scenario):
        hosts = dict.fromkeys(["db"], remember)
        properties = (NoDuplicates("add", across=True),)

        @operation()
        async def add(self, client):
            return (await counter.increment(client),)

    report = explain(Counting, Call(0.1, "c1", "add", {}), Call(0.1, "c2", "add", {}))
    text = "\n".join(report.lines("Schedule"))
    assert len(set(re.findall(r"tinycounter.py:\d+ increment", text))) == 2  # the read and the write
    assert "tinywire.py" not in text


def test_the_places_stay_if_the_traced_run_differs():
    record = run(Schedule("test", 1, (KILL, Call(0.4, "c1", "work", {}))), Slots, trace=True)
    story = explain_failure(replace(record, digest="another"), Slots).story
    assert story.places[0].function == "Slot.use"
    assert any("from a second run" in note for note in story.notes)


@pytest.mark.parametrize(("calls", "shown"), [(25, 25), (60, 10)])
def test_only_a_long_schedule_is_cut_and_it_keeps_its_last_calls(calls, shown):
    actions = tuple(Call(0.1 * number, "c1", "write", {"value": number}) for number in range(1, calls + 1))
    lines = fit_timeline(add_actions(run(Schedule("test", 1, actions), Box), Story()), 0)
    values = [int(match[1]) for line in lines if (match := re.search(r"write\((\d+)", line))]
    assert values == list(range(calls - shown + 1, calls + 1))
    assert (f"{calls - shown} more actions" in lines[-1]) == (calls > shown)


def test_an_exception_of_several_hosts_is_not_counted_for_one():
    async def grumble(host):
        while True:
            message = await host.receive()
            try:
                int("cold")
            except ValueError:
                message.reply(None)

    class Cold(Box):
        hosts = dict.fromkeys(["db", "other"], grumble)

        @operation()
        async def read(self, client):
            return await client.request("other", None, timeout=1)

    assert "db, other, 2 times in all" in "\n".join(explain(Cold, LOST_WRITE[0], LOST_WRITE[2]).lines("Schedule", verbose=True))


def test_a_stall_does_not_show_a_task_that_polls():
    def serve(host):
        def poll():
            while True:
                select.select([], [], [], 1.0)

        threading.Thread(target=poll, daemon=True).start()
        while True:
            host.receive().reply(host.incarnation > 1)

    class Polling(Slots):
        hosts = {"web": serve}  # noqa: RUF012

    report = explain(Polling, Call(0.1, "c1", "work", {}), Inject(0.3, faults.Kill("web", duration=0.1)))
    assert "(poll) waits" in "\n".join(report.lines("Schedule", verbose=True))
    assert "(poll) waits" not in "\n".join(report.lines("Schedule"))


def test_a_short_report_has_no_addresses():
    assert wrap_line(f"lost {object()!r}, {explain!r}") == ["lost <object>, <function explain>"]


def test_a_notebook_leads_with_the_same_parts_and_names_the_file(tmp_path):
    codec.write(tmp_path / "lost.json", Schedule("test", 1, LOST_WRITE))
    loaded = killpoint.load(tmp_path / "lost.json", Box)
    for page in (loaded.explain()._repr_html_(), loaded.timeline().html()):
        assert page.count("<summary>Timeline") == 1
    text = str(loaded.explain())
    assert text.index("Schedule") < text.index("Timeline, from")
    assert f"{tmp_path}/lost.json trace" in loaded.timeline().html()


@pytest.mark.parametrize(("run_seconds", "needs_trials", "end"), [(1.25, False, 35.0), (0.125, False, 50.0), (0.125, True, 42.5)])
def test_shrinking_ends_in_time_for_the_explanation_and_its_cause(monkeypatch, run_seconds, needs_trials, end):
    monkeypatch.setattr(finding.crashes, "has_crashed_disk", lambda _record: needs_trials)
    monkeypatch.setattr(finding, "is_stall", lambda _record: False)
    now = [0.0]
    monkeypatch.setattr(time, "monotonic", lambda: now[0])
    clock = finding._ShrinkingClock(type("Shrinker", (), {"best": None, "record": None, "is_unconfirmed": False}), finding.TimeLimit(60.0))
    while not clock.is_late():
        now[0] += run_seconds
    assert (now[0], clock.reserved) == (end, 60.0 - end)


async def divide(host):
    while True:
        message = await host.receive()
        divisor = message.body
        quotient = 10 // divisor
        message.reply(quotient)


class Divisions(Scenario):
    hosts = dict.fromkeys(["db"], divide)

    @operation()
    async def ask(self, client):
        for divisor in (5, 0):
            await client.request("db", divisor, timeout=1)


def test_the_executed_lines_are_those_of_the_turn_that_failed():
    lines = find(explain(Divisions, Call(0.1, "c1", "ask", {})), "divide").lines
    assert lines[-1].text.strip() == "quotient = 10 // divisor"
    assert dict(lines[-2].values)["divisor"] == "0"


async def fail_soon(text):
    await asyncio.sleep(0.1)
    raise OSError(text)


def start_harmless():
    return asyncio.create_task(fail_soon("harmless"))


def start_fatal(group):
    group.create_task(fail_soon("fatal"))


async def fail_twice():
    try:
        await start_harmless()
    except KeyError:
        pass
    except OSError:
        pass
    async with asyncio.TaskGroup() as group:
        start_fatal(group)


class FailsTwice(Scenario):
    hosts = dict.fromkeys(["db"], lambda host: asyncio.run(fail_twice()))
    run_for = 1.0


def test_a_task_whose_exception_was_handled_is_not_the_one_that_crashed():
    places = explain(FailsTwice).story.places
    assert [place.function for place in places if "started the task" in place.facts[0]] == ["start_fatal"]


@pytest.mark.parametrize("text", ["after db's reply api_key: Xk29fjq81Lm x -> y", "password == Xk29fjq81Lm: no", "token=cls.Xk29fjq81Lm"])
def test_a_generated_word_is_masked_even_where_a_variable_could_stand(text):
    assert "Xk29fjq81Lm" not in mask(text)


class Pool:
    is_connecting = False

    async def connect(self, client):
        self.is_connecting = True
        await client.request("db", "hello", timeout=0.1)
        self.is_connecting = False


class Pooled(Scenario):
    hosts = dict.fromkeys(["db"], echo)
    tolerates = 1
    loop = "asyncio"

    @operation()
    async def use(self, client):
        pool = client.memory.setdefault("pool", Pool())
        assert not pool.is_connecting
        await pool.connect(client)


def test_an_assignment_that_an_exception_skipped_is_named():
    async def use(_self, client):
        pool = client.memory.setdefault("pool", Pool())
        assert not pool.is_connecting
        try:
            async with asyncio.timeout(1):
                await pool.connect(client)
        except TimeoutError as error:
            raise Unknown("down") from error

    report = explain(type("Leaking", (Pooled,), {"use": operation()(use)}), KILL, Call(0.4, "c1", "use", {}), Call(1.0, "c1", "use", {}))
    assert re.fullmatch(r"did not reach line \d+, which .* self.is_connecting.*", find(report, "Pool.connect").facts[0])


def test_the_await_that_a_cancellation_struck_is_named():
    report = explain(Pooled, Inject(0.1, faults.Cancellation()), Call(0.2, "c1", "use", {}), Call(1.0, "c1", "use", {}))
    assert find(report, "Pool.connect").facts[0] == "was waiting when cancellation struck c1 at 0.200 s"
