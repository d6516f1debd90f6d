"""Faults that follow the events of a run."""

# ruff: noqa: RUF012  # scenarios are declared as users do

import pytest
import trio

from killpoint import Call, Inject, Scenario, Schedule, Trigger, any_key, faults, operation, unique
from killpoint.sim import codec
from killpoint.sim.faults import Kill, Pause
from killpoint.sim.net.message_kinds import classify_message, classify_whole_message
from killpoint.sim.session import run


async def talk(host):
    """Send a heartbeat every 0.1 s, and a vote after a second."""
    for number in range(15):
        await trio.sleep(0.1)
        host.send("b", ("vote",) if number == 9 else ("beat", number))
    await trio.sleep_forever()


async def listen(host):
    await host.disk.write("log", b"")
    while True:
        message = await host.receive()
        if message.body[0] == "vote":
            await host.disk.append("log", b"voted")
            await host.disk.fsync("log")
        elif message.body[0] == "ping":
            message.reply("pong")


class Pair(Scenario):
    hosts = {"a": talk, "b": listen}
    faults = faults.kills() | faults.pauses()
    calm = 0.5

    @operation()
    async def ping(self, client):
        await client.request("b", ("ping",), timeout=0.1)


def run_with(*actions, budget="unlimited"):
    return run(Schedule("pair", seed=0, actions=actions, budget=budget), Pair)


def list_pinned(record):
    return [(round(action.at, 1), action.fault.target) for action in record.pinned.actions]


def kill_at(event, **arguments):
    return Inject(0.05, Kill(target="any", duration=0.01), Trigger("any", event, after=0.3, **{"within": 2.0, **arguments}))


@pytest.mark.parametrize(("event", "aim", "target"), [("send", "host", "a"), ("send", "peer", "b"), ("deliver", "host", "b")])
def test_a_fault_lets_heartbeats_pass_and_strikes_at_the_unusual_message(event, aim, target):
    assert list_pinned(run_with(kill_at(event, quiet=0.5, aim=aim))) == [(1.0, target)]


def test_a_fault_at_a_sync_is_pinned_to_that_fsync():
    (action,) = run_with(kill_at("sync")).pinned.actions
    assert (action.boundary.host, action.boundary.event) == ("b", "disk:fsync")


def test_a_fault_whose_event_never_comes_strikes_after_its_time_limit():
    ((at, _),) = list_pinned(run_with(kill_at("role", within=0.65)))
    assert at == 0.7


def test_a_fault_waits_for_the_one_before_and_then_for_the_restart():
    second = Inject(0.05, Pause(target="any", duration=0.1), Trigger("any", "restart"))
    record = run_with(kill_at("sync"), second)
    assert list_pinned(record) == [(1.0, "b"), (1.0, "b")]
    assert record.pinned.actions[1].boundary.event == "disk:write_at"


def test_a_trigger_survives_saving():
    record = run_with(kill_at("deliver", quiet=0.5, delay=0.001))
    saved = codec.decode(codec.encode(record.schedule).encode(), "saved", Pair).schedule
    assert saved.actions == record.schedule.actions


class Keyed(Pair):
    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await trio.sleep(0.2)

    @operation(key=any_key)
    async def get(self, client, key):
        return None


class Pooled(Keyed):
    @operation(key=["k1", "k2", "k3"], value=unique)
    async def put(self, client, key, value):
        await trio.sleep(0.2)

    @operation(key=["k1", "k2", "k3"])
    async def get(self, client, key):
        return None


def follow_a_kill(scenario, recent, *, interrupted=False):
    """Run a kill that interrupts the write of k2 by c1, and that a read by c1 follows."""
    kill = kill_at("sync", calls=(Call(0.003, "c1", "get", {"key": "k3"}),), recent=recent, interrupted=interrupted)
    writes = Call(0.1, "c1", "put", {"key": "k1", "value": 1}), Call(0.9, "c1", "put", {"key": "k2", "value": 2})
    return run(Schedule("pair", seed=0, actions=(kill, *writes, Call(2.0, "c1", "ping")), budget="unlimited"), scenario)


@pytest.mark.parametrize("scenario", [Keyed, Pooled])
@pytest.mark.parametrize(("recent", "interrupted", "key"), [(0, True, "k3"), (1, False, "k2"), (2, False, "k1"), (2, True, "k2")])
def test_an_idle_client_makes_the_call_after_a_fault_with_the_key_of_a_recent_write(scenario, recent, interrupted, key):
    *_, kill, read, _ = follow_a_kill(scenario, recent, interrupted=interrupted).pinned.actions
    assert (read.client, read.operation, read.arguments) == ("c2", "get", {"key": key})
    assert read.at == pytest.approx(kill.at + 0.003)


def test_calls_after_a_fault_survive_saving_and_are_checked_against_the_scenario():
    schedule = follow_a_kill(Keyed, 1).schedule
    text = codec.encode(schedule)
    assert codec.decode(text.encode(), "saved", Keyed).schedule.actions == schedule.actions
    with pytest.raises(codec.ScheduleError, match="no operation 'got'"):
        codec.decode(text.replace('"get"', '"got"').encode(), "saved", Keyed)


def test_an_unknown_event_is_refused():
    with pytest.raises(ValueError, match="no event 'vote'; use send"):
        Trigger("any", "vote")


@pytest.mark.parametrize("event", ["send", "deliver", "sync", "role"])
def test_pinned_faults_strike_at_the_same_times(event):
    pause = Inject(0.05, Pause(target="any", duration=0.1), Trigger("any", "restart"))
    record = run_with(kill_at(event), pause, kill_at("deliver", delay=0.001))
    first, second = ([(one.fault, one.time) for one in each.strikes if one.struck] for each in (record, run(record.pinned, Pair)))
    assert len(first) == 3
    assert first == second


def test_a_kind_ignores_numbers_and_keys_but_not_words_and_flags():
    assert classify_message(("ask", 1, "query", "k1")) == classify_message(("ask", 2, "query", "k2"))
    assert classify_message(("ask", 1, "query")) != classify_message(("ask", 1, "store"))
    assert classify_message(b'["vote",3,true]') == classify_message(b'["vote",4,true]')
    assert classify_message(b'["vote",3,true]') != classify_message(b'["vote",3,false]')


@pytest.mark.parametrize("ids", [(7, 8), ("c1-7", "c2-8"), (("c1", 7), ("c2", 8))])
def test_the_search_classifies_the_body_after_an_id(ids):
    first, second = ids
    assert classify_message((first, ("put", 1))) == classify_message((second, ("put", 2)))
    assert classify_message((first, ("put", 1))) != classify_message((first, ("get", 1)))
    assert classify_whole_message((first, ("put", 1))) == classify_whole_message((first, ("get", 1))), "stored triggers would move"


@pytest.mark.parametrize("tags", [("phase1", "phase2"), ("p1a", "p1b"), (True, False)])
def test_a_numbered_tag_or_a_flag_is_not_an_id(tags):
    assert len({classify_message((tag, ("put", 1))) for tag in tags}) == 2
