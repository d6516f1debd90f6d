"""A system that does not work again after its faults fails, and one that is slow, blocks or refuses by design does not."""

import logging

import pytest
import trio
from hypothesis import strategies as st

from killpoint import Failed, Scenario, Schedule, Unknown, any_key, faults, operation, unique
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.execution import hangs
from killpoint.sim.schedule import Call, Inject
from killpoint.sim.session import run

KILL = Inject(1.0, faults.Kill(target="db", duration=0.1))
PUT = Call(0.0, "c1", "put", {"key": "k1", "value": 1})


async def ask(client, *request):
    reply = await client.request("db", request, timeout=0.5)
    if reply == "refused":
        raise Failed(reply)
    if reply != "done":
        raise Unknown(reply)


class Store(Scenario):
    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await ask(client, "put", key)

    @operation(key=any_key)
    async def get(self, client, key):
        await ask(client, "get", key)


def play(program, *actions, others=(), **members):
    hosts = dict.fromkeys(("db", *others), program)
    schedule = Schedule("Store", 0, actions or (PUT, KILL), budget="unlimited")
    return run(schedule, type("Store", (Store,), {"hosts": hosts, **members}), trace=True)


def after_restart(reply, *, verbs=("put", "get"), seconds=1e9):
    async def serve(host):
        until = trio.current_time() + seconds
        while True:
            message = await host.receive()
            is_broken = host.incarnation > 1 and message.body[0] in verbs and trio.current_time() < until
            message.reply(reply if is_broken else "done")

    return serve


async def in_memory(host):
    keys = set()
    while True:
        message = await host.receive()
        verb, key = message.body
        if verb == "put":
            keys.add(key)
        message.reply("done" if key in keys else "status 404")


def summarize(record):
    return record.status, [doubt.code for doubt in record.doubts]


@pytest.mark.parametrize("reply", ["status 500", "refused"])
def test_a_system_that_stays_broken_fails_with_its_error(reply):
    failure = play(after_restart(reply)).failure
    assert failure.signature == ("NoHang", "no-recovery")
    assert f"put keeps ending with: {reply}" in failure.evidence.lines


def test_the_report_names_the_exception_that_a_host_keeps_logging():
    async def serve(host):
        while True:
            message = await host.receive()
            try:
                message.reply({1: "done"}[host.incarnation])
            except KeyError:
                logging.exception("the request failed")

    assert any("KeyError at" in line and "in serve" in line for line in play(serve).failure.evidence.lines)


def test_opting_out_changes_only_the_verdict():
    checked, unchecked = (play(after_restart("status 500"), check_hangs=check) for check in (True, False))
    assert summarize(unchecked) == ("valid", [])
    assert (checked.digest, checked.ended, checked.trace) == (unchecked.digest, unchecked.ended, unchecked.trace)


@pytest.mark.parametrize("seconds", [0, 60, 3600])
def test_a_system_that_waits_for_a_lease_recovers(seconds):
    assert summarize(play(after_restart("refused", seconds=seconds))) == ("valid", [])


def test_a_lost_key_fails_although_writing_it_again_would_work():
    failure = play(in_memory).failure
    assert failure.signature == ("NoHang", "unreadable-key")
    assert "get of 'k1': status 404" in failure.evidence.lines


def test_a_key_that_was_never_written_may_be_missing():
    assert summarize(play(in_memory, Call(0.0, "c1", "get", {"key": "k9"}), KILL)) == ("valid", [])


def test_an_update_does_not_promise_that_its_key_exists():
    @operation(key=any_key, value=unique)
    async def update(self, client, key, value):
        await client.request("db", ("update", key), timeout=0.5)

    refused = Call(1.01, "c1", "put", PUT.arguments)
    assert play(in_memory, KILL, refused, Call(2.0, "c1", "update", {"key": "k1", "value": 2}), update=update).status == "valid"


def test_a_key_that_expires_without_faults_is_no_failure():
    async def expiring(host):
        while True:
            with trio.move_on_after(2):
                await in_memory(host)

    assert play(expiring).status == "valid"


@pytest.mark.parametrize("reply", ["status 500", "refused"])
def test_one_operation_that_stays_broken_is_a_warning(reply):
    assert summarize(play(after_restart(reply, verbs=["put"]))) == ("valid", ["stuck-operation"])


def test_a_client_that_never_reconnects_is_a_warning():
    async def put(self, client, key, value):
        if client.memory.get("broken"):
            raise Unknown("the connection is closed")
        client.memory["broken"] = True
        await ask(client, "put", key)
        client.memory["broken"] = False

    record = play(after_restart("done"), KILL, Call(1.01, "c1", "put", PUT.arguments), put=put, get=None, clients=1)
    assert summarize(record) == ("valid", ["stuck-clients"])


@pytest.mark.parametrize(
    ("members", "expected"),
    [({}, ("valid", ["no-recovery"])), ({"survives_outages": True}, ("invalid", [])), ({"tolerates": 3}, ("invalid", []))],
)
def test_a_cluster_owes_recovery_from_unlimited_faults_only_if_it_says_so(members, expected):
    assert summarize(play(after_restart("status 500"), others=["n2", "n3"], **members)) == expected


def test_a_failure_to_recover_replaces_the_warning_of_other_runs():
    tally = Tally()
    tally.add(play(after_restart("status 500"), others=["n2", "n3"]))
    assert "no-recovery" in [doubt.code for doubt in tally.doubts]
    tally.add(play(after_restart("status 500")))
    assert "no-recovery" not in [doubt.code for doubt in tally.doubts]


@pytest.mark.parametrize(("outage", "seconds", "fails"), [(1.0, 1000, True), (600.0, 1000, False), (600.0, 2000, True)])
def test_probes_wait_longer_after_a_long_outage(monkeypatch, outage, seconds, fails):
    monkeypatch.setattr(hangs, "_BRIEF_WORK", 0)  # an idle system would get over an hour
    kill = Inject(1.0, faults.Kill(target="db", duration=outage))
    record = play(after_restart("status 500", seconds=seconds), PUT, kill, Call(outage + 2, "c1", "get", {"key": "k1"}))
    assert (record.failure is not None) == fails
    assert hangs.has_lasting_stall(record) == fails


def test_a_system_without_any_intact_host_owes_nothing():
    assert summarize(play(in_memory, PUT, Inject(1.0, faults.RemoveHost(target="db")), tolerates=1)) == ("valid", [])


def test_a_system_that_also_refuses_without_faults_is_no_failure():
    async def sells_one(host):
        (await host.receive()).reply("done")
        while True:
            (await host.receive()).reply("refused")

    pause = Inject(1.0, faults.Pause(target="db", duration=0.1))
    assert summarize(play(sells_one, PUT, pause, get=None)) == ("valid", ["no-recovery"])


def test_a_system_that_is_too_busy_to_wait_for_is_unconfirmed(monkeypatch):
    monkeypatch.setattr(hangs, "_MOST_WORK", 100)
    record = play(after_restart("status 500"))
    assert record.failure is None
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [("recovery-unconfirmed", "unknown")]


def test_an_uncalled_operation_with_a_strategy_is_probed():
    @operation(size=st.integers())
    async def resize(self, client, size):
        await ask(client, "put", size)

    assert "resize keeps ending with: status 500" in play(after_restart("status 500"), resize=resize).failure.evidence.lines


@pytest.mark.parametrize(("silent_from", "doubts"), [(2, ["stuck-operation"]), (3, [])])
def test_one_silent_replica_is_noticed_although_the_others_answer(silent_from, doubts):
    async def serve(host):
        while True:
            message = await host.receive()
            if host.incarnation < silent_from:
                message.reply("done")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await client.request(("db", "other", "db")[value % 3], "put", timeout=0.5)

    calls = [Call(number / 20, "c1", "put", {"key": "k1", "value": number + 1}) for number in range(13)]
    assert summarize(play(serve, *calls, KILL, others=["other"], put=put, get=None)) == ("valid", doubts)
