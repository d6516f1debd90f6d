"""`Load`: one action that makes many calls."""

# ruff: noqa: RUF012

from contextlib import closing

import pytest
from msgspec.structs import replace

from killpoint import Call, Cluster, Inject, Load, Scenario, Schedule, any_key, operation, unique
from killpoint.explore.shrink.unroll import unroll_all
from killpoint.explore.storage.stale import stale_warning, strike_notes
from killpoint.report.text import run_lines
from killpoint.sim import codec
from killpoint.sim.faults import Pause
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.session import Session, run
from killpoint.sim.workload.loads import list_turns


async def serve(host):
    values = {}
    while True:
        message = await host.receive()
        key, value = message.body
        if value is not None:
            values[key] = value
        message.reply(values.get(key))


class Store(Scenario):
    hosts = {"a": serve, "b": serve}
    tolerates = 1

    @operation(key=any_key, value=unique.text(), server=["a", "b"])
    async def put(self, client, key, value, server):
        await client.request(server, (key, value), timeout=2.0)

    @operation(key=any_key)
    async def get(self, client, key):
        return await client.request("a", (key, None), timeout=2.0)


def put(at=0.0, value="v1", server="a"):
    return Call(at, "c1", "put", {"key": "k1", "value": value, "server": server})


LOAD = Load.repeat(0.1, [put(), Call(0.0, "c2", "get", {"key": "k1"})], count=40, gap=0.05)


def play(*actions, **options):
    return run(Schedule("store", 1, actions), Store, **options)


def list_started(record, place=0):
    return [record.history.operation(number) for number in record.loads[place]]


def test_a_load_repeats_its_pattern_and_the_recovery_waits_for_it():
    calls = list_started(play(LOAD))
    assert [call.function for call in calls] == ["put", "get"] * 20
    assert calls[-1].invoked_at == LOAD.end == 2.05


def test_unique_values_stay_distinct_and_in_order_among_loads_and_calls():
    record = play(put(), LOAD, replace(LOAD, at=0.12), put(0.51, "v2"), put(3.0, "v3"))
    values = [each.argument[1] for each in record.history.operations if each.function == "put"]
    assert values == [f"v{number}" for number in range(1, 44)]
    assert record.schedule.actions[-1] == put(3.0, "v43")
    again = run(record.schedule, Store)
    assert (again.digest, again.schedule) == (record.digest, record.schedule)


def test_fresh_keys_are_shared_within_a_repetition_and_read_back():
    record = play(replace(LOAD, fresh_keys=True))
    assert [call.result for call in list_started(record)[1::2]] == [f"v{number}" for number in range(1, 21)]
    assert {record.history.operation(number).argument for number in record.read_back} == {f"k{number}" for number in range(1, 21)}


def test_a_lower_count_gives_a_prefix_also_during_a_fault():
    pause = Inject(0.3, Pause(target="a", duration=0.5))
    few, many = (list_started(play(replace(LOAD, count=count), pause)) for count in (25, 40))
    assert 10 < len(few) < 25
    assert few == many[: len(few)]


def test_a_load_has_the_history_of_its_single_calls():
    record = play(LOAD, Inject(0.3, Pause(target="a", duration=0.5)))
    assert run(unroll_all(record, Store), Store).history.operations == record.history.operations


def test_a_load_that_is_ended_early_replays():
    with closing(Session(Store)) as session:
        session.apply(LOAD)
        session.advance_to(0.6)
        session.end_load(0)
        session.end_faults_at(2.0)
        record = session.finish()
    assert record.schedule.actions[0].count == 10
    assert run(record.schedule, Store).digest == record.digest


def test_a_script_sees_the_value_that_its_call_got_after_a_load():
    with Cluster.from_schedule(Store, Schedule("store", 1, (LOAD,)), check=False) as cluster:
        cluster.advance(3.0)
        assert cluster.start("put", key="k1", server="a").arguments["value"] == "v21"


def test_a_report_shows_a_load_in_one_row_and_the_host_of_a_later_call():
    first, second = run_lines(play(LOAD, put(3.0, server="b"), trace=True))
    assert "40 calls like c1 put" in first
    assert "40 began" in first
    assert "asked b" in second


def test_a_real_run_merges_the_turns_with_other_actions():
    assert list(list_turns([replace(LOAD, count=3), put(0.15)])) == [(0.1, 0), (0.15, 1), (0.15, 0), (0.2, 0)]


def test_a_saved_load_that_starts_fewer_calls_is_stale():
    record = play(LOAD)
    filed = codec.Filed(record.schedule, made_by=strike_notes(record))
    assert stale_warning(filed, record, Store) is None
    assert "only 30 of its 40 calls" in stale_warning(filed, play(replace(LOAD, count=30)), Store)


@pytest.mark.parametrize("action", [put(), LOAD, Load.repeat(0.0, [put()], 1, 0.01)])
def test_a_file_keeps_a_call_and_a_load(action):
    schedule = Schedule("store", 1, (action,))
    text = codec.encode(schedule)
    assert codec.decode(text.encode(), "file", Store).schedule == schedule


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"count": 40', '"count": 1000000000000', "from 1 to 100,000"),
        ('"count": 40', '"count": 0', "from 1 to 100,000"),
        ('"gap": 0.05', '"gap": 0', "above 0"),
        ('"gap": 0.05', '"gap": Infinity', "less than 1e9 s"),
        ('"get"', '"got"', "no operation 'got'"),
    ],
)
def test_a_bad_load_is_refused_with_its_line(old, new, message):
    text = codec.encode(Schedule("store", 1, (LOAD,))).replace(old, new)
    with pytest.raises(codec.ScheduleError, match=rf"file, line \d+: action 0: .*{message}"):
        codec.decode(text.encode(), "file", Store)


def test_a_bad_call_is_refused_inside_a_load_and_after_it():
    bad = Call(1.0, "c1", "put")
    for actions in ([replace(LOAD, others=(bad,))], [LOAD, bad]):
        with pytest.raises(ScenarioError, match="operation put takes"):
            play(*actions)
