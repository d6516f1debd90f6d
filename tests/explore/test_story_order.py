"""The rows of a story are in the order of execution, and say when or where something happened if that is not obvious."""

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, operation, unique
from killpoint.debugging.debugger import NoStopError, break_at_row
from killpoint.explore.explain.story import build_story
from killpoint.properties import NoDuplicates
from killpoint.sim.session import run


def check_new(letter, sent):
    if letter in sent:
        raise ValueError("seen")


async def outbox(host):
    sent, repeats = [], 0
    while True:
        message = await host.receive()
        if message.body is None:
            message.reply(sent)
            continue
        try:
            check_new(message.body, sent)
        except ValueError:
            repeats += 1
        sent.append(message.body)
        message.reply("queued")


class Mail(Scenario):
    hosts = {"n1": outbox}  # noqa: RUF012
    properties = (NoDuplicates("read"),)

    @operation(letter=unique)
    async def post(self, client, letter):
        for _ in range(2):
            with trio.move_on_after(0.2):
                return await client.request("n1", letter, timeout=1)
        raise Unknown("no answer")

    @operation(final=True)
    async def read(self, client):
        return await client.request("n1", None, timeout=1)


def explain_duplicate(pause):
    actions = Inject(0.1, faults.Pause(target="n1", duration=pause)), Call(0.2, "c1", "post", {"letter": 1})
    return build_story(run(Schedule("mail", seed=0, actions=actions, budget="unlimited"), Mail), Mail, limit=None)


def test_the_steps_between_two_events_are_in_the_order_of_execution():
    texts = [row.text for row in explain_duplicate(0.4).rows]
    expected = ["receives c1's 1", "`letter in sent` is true", "catches ValueError", "repeats 0 -> 1"]
    places = [max(place for place, text in enumerate(texts) if text.startswith(start)) for start in expected]
    assert places == sorted(places)


@pytest.mark.parametrize(("pause", "outcome"), [(0.4, "-> 'queued'"), (0.8, "-> 'queued'  (after the call had ended)")])
def test_an_answer_that_its_call_never_got_is_marked(pause, outcome):
    assert {row.outcome for row in explain_duplicate(pause).rows if row.kind == "request" and row.text == "1"} == {outcome}


async def front(host):
    lock = trio.Semaphore(1)

    async def serve(message):
        await lock.acquire()
        try:
            await host.request("back", "get", timeout=0.2)
        except trio.TooSlowError:
            return
        lock.release()
        message.reply("ok")

    async with trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(serve, await host.receive())


async def back(host):
    while True:
        (await host.receive()).reply("ok")


class Leak(Scenario):
    hosts = {"front": front, "back": back}  # noqa: RUF012
    tolerates = 1

    @operation()
    async def get(self, client):
        return await client.request("front", "get", timeout=1)


@pytest.fixture(scope="module")
def leak():
    actions = Inject(0.1, faults.Kill(target="back", duration=0.5)), Call(0.2, "c1", "get", {})
    record = run(Schedule("leak", seed=0, actions=actions), Leak)
    return record, build_story(record, Leak)


def test_a_fact_about_another_line_of_a_place_begins_with_that_line(leak):
    _, story = leak
    place = story.places[0]
    assert place.statement == "await lock.acquire()"
    assert place.facts[1].startswith(f"at line {place.source.line + 2}: ")


def test_the_debugger_refuses_the_rows_of_the_check_for_hangs(leak):
    record, story = leak
    probes = [row for row in story.rows if row.is_probe]
    assert [row.kind for row in probes] == ["call", "request", "wait"]
    for row in probes:
        with pytest.raises(NoStopError, match=f"row {row.number} is in the check for hangs"):
            break_at_row(record, Leak, row)
