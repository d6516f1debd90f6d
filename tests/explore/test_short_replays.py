"""A question about a hang replays only its beginning, and says so."""

import pytest
import trio

from killpoint import Scenario, faults, operation
from killpoint.explore.storage.schedule_files import save
from killpoint.run.asking import Request, ask, describe_replay
from killpoint.sim import codec
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = pytest.mark.medium


def tick(number):
    if number == 100:
        tidy()


def tidy():
    pass


async def clock(_host):
    for number in range(1, 200):
        await trio.sleep(1)
        tick(number)


async def serve(host):
    while host.incarnation == 1:
        (await host.receive()).reply("pong")
    await trio.sleep_forever()


class Stuck(Scenario):
    hosts = {"n1": serve, "clock": clock}  # noqa: RUF012  # read only
    tolerates = 1
    faults = faults.kills()

    @operation()
    async def ping(self, client):
        await client.request("n1", "ping", timeout=0.5)


HANG = Schedule("it", 1, (Call(0.1, "c1", "ping"), Inject(0.3, faults.Kill("n1", duration=0.1)), Call(1.0, "c1", "ping")))
LONG_HANG = HANG.replace(catch_up=True)


def ask_calls(schedule, name="tick", stalled_at=None, **period):
    return ask(Request("calls", (name,), limit=0, **period), schedule, Stuck, lambda: None, has_run=False, stalled_at=stalled_at)[1]


def test_a_short_answer_is_the_start_of_a_long_one():
    short, long = ask_calls(HANG), ask_calls(HANG, until=150)
    assert 5 < len(short.rows) < 20
    assert long.rows[-1].time == 150
    assert short.rows == long.rows[: len(short.rows)]
    assert "`--until` shows more" in short.notes[-1]
    assert short.record.digest == run(HANG, Stuck).digest


@pytest.mark.parametrize("schedule", [HANG, LONG_HANG])
@pytest.mark.parametrize("until", [None, 1, 50])
def test_a_short_replay_claims_neither_a_pass_nor_a_difference(schedule, until):
    record = ask_calls(schedule, until=until).record
    assert "no property failed" not in describe_replay(record, None, None)
    assert "differed" not in describe_replay(record, run(schedule, Stuck).digest, None)
    assert until is None or record.ended < until + 11


def test_a_late_period_or_function_is_reached():
    assert ask_calls(HANG, since=120).rows
    assert ask_calls(HANG, "tidy").rows


def test_the_saved_start_of_a_hang_ends_a_long_recovery_phase(tmp_path):
    saved = codec.read(save(run(LONG_HANG, Stuck), Stuck, tmp_path, "hang"), Stuck).failure
    assert saved.stalled_at == pytest.approx(1.5, abs=0.01)
    assert len(ask_calls(LONG_HANG, stalled_at=saved.stalled_at).rows) == 11


def test_an_overview_ends_after_a_few_failed_probes():
    def count_timeouts(**period):
        return ask(Request("errors", **period), HANG, Stuck, lambda: None)[1].rows[0].count

    assert 3 < count_timeouts() < 7 < count_timeouts(until=20)


def test_a_saved_hang_names_the_calls_of_its_evidence(tmp_path):
    record = run(HANG, Stuck)
    saved = codec.read(save(record, Stuck, tmp_path, "hang"), Stuck).failure
    assert saved.stalled_calls == record.failure.evidence.operations == (1, 2)


def test_a_trace_ends_with_the_first_failed_probe():
    rows = ask(Request("trace"), HANG, Stuck, lambda: None)[1].rows
    calls = [(row.text, row.operation) for row in rows if row.kind == "call"]
    assert calls == [("ping()", 1), ("ping()", 2), ("ping() in the check for hangs", None)]
    assert (rows[-1].kind, rows[-1].outcome) == ("request", "no answer")


def test_traffic_names_the_call_or_request_that_caused_each_message():
    answer = ask(Request("traffic", until=0.2), HANG, Stuck, lambda: None)[1]
    invoke, request = (next(event.index for event in answer.record.trace if event.kind == kind) for kind in ("invoke", "send"))
    assert [(row.sender, row.cause) for row in answer.rows] == [("c1", invoke), ("n1", request)]


async def serve_after_a_reset(host):
    is_ready = host.incarnation == 1
    while True:
        message = await host.receive()
        if message.body == "reset":
            await trio.sleep(0.1)
            is_ready = True
        if is_ready:
            message.reply("done")


class NeedsReset(Stuck):
    hosts = {"n1": serve_after_a_reset}  # noqa: RUF012  # read only

    @operation()
    async def reset(self, client):
        await client.request("n1", "reset", timeout=0.5)


HIDDEN_HANG = HANG.replace(actions=(Call(0.1, "c1", "ping"), Call(0.25, "c1", "reset"), Inject(0.3, faults.Kill("n1", duration=0.1))))


@pytest.mark.parametrize(("schedule", "scenario", "is_answered"), [(HIDDEN_HANG, NeedsReset, True), (HANG, Stuck, False)])
def test_an_answer_says_if_its_probes_miss_the_stall(schedule, scenario, is_answered):
    assert run(schedule, scenario).failure.name == "NoHang"
    notes = ask(Request("traffic"), schedule, scenario, lambda: None, has_hung=True)[1].notes
    assert any("answered these probes" in note for note in notes) == is_answered
