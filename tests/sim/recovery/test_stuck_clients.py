"""Clients under test must recover and fail over by themselves, and an interrupted request must not stay stuck in silence."""

from array import array

import pytest
import trio

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, faults, operation, unique
from killpoint.properties import Available
from killpoint.sim.recovery.case import Case
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

PASS, WARNING = ("valid", []), ("valid", ["stuck-operation"])
KILL = Inject(1.0, faults.Kill(target="db", duration=0.1))


def summarize(record):
    return record.status, [doubt.code for doubt in record.doubts]


async def report_incarnation(host):
    while True:
        (await host.receive()).reply(host.incarnation)


def play_session(*later, error=Unknown, renews=False, is_shared=False, **members):
    async def query(self, client):
        session = await client.request("db", "query", timeout=0.5)
        if client.memory.setdefault("session", session) != session:
            if renews:
                client.memory.clear()
            raise error("stale session")

    members |= {"hosts": {"db": report_incarnation}, "query": operation()(query)}
    scenario = type("Sessions", (Scenario,), members, shared_memory=is_shared)
    return run(Schedule("any", 0, (Call(0.1, "c2", "query"), KILL, *later), budget="unlimited"), scenario)


@pytest.mark.parametrize("error", [Unknown, Failed])
@pytest.mark.parametrize("declared", [{"is_shared": True}, {"clients_under_test": True}])
def test_a_client_under_test_must_recover_without_a_restart(declared, error):
    assert "only when the clients were restarted" in play_session(error=error, **declared).failure.reason
    assert summarize(play_session(error=error, renews=True, **declared)) == PASS


def test_a_scenario_may_declare_that_its_clients_need_a_restart():
    record = play_session(Call(2.0, "c2", "query"), is_shared=True, clients_under_test=False)
    assert (record.status, record.doubts) == ("valid", ())


def test_other_clients_get_a_doubt_with_the_setting_and_the_first_call():
    record = play_session(Call(2.0, "c2", "query"), Call(3.0, "c2", "query"))
    assert summarize(record) == WARNING
    assert "query() by c2 was the first to fail for good, at 2.000 s" in record.doubts[0].message
    assert "`clients_under_test = False`" in record.doubts[0].remedy


@pytest.mark.parametrize(
    ("is_tested", "moves", "status", "text"),
    [
        (True, False, "invalid", "ask keeps asking n1"),
        (None, False, "unknown", "clients_under_test"),
        (False, False, "valid", ""),
        (True, True, "valid", ""),
    ],
)
def test_a_client_under_test_must_leave_a_dead_host(is_tested, moves, status, text):
    class Trio(Scenario):
        hosts = dict.fromkeys(["n1", "n2", "n3"], report_incarnation)
        liveness = (Available(within=5),)
        clients_under_test = is_tested

        @operation()
        async def ask(self, client):
            await client.request(client.random.choice(client.servers) if moves else "n1", "ask", timeout=0.2)

    record = run(Schedule("any", 0, (Call(0.1, "c1", "ask"), Inject(1.0, faults.Kill(target="n1"))), keeps_fault=True), Trio)
    assert record.status == status
    assert text in repr(record.verdicts)


def play_job(interrupted, duplicate, *, expires=1e9, must_end=False):
    """Kill the server during job 1.  The first two arguments are its replies to that job, and to any other that it has seen before."""

    async def serve(host):
        seen, began = [], trio.current_time()
        while True:
            message = await host.receive()
            reply = duplicate if message.body in seen[:-1] else "done"
            if message.body == 1 and trio.current_time() - began < expires:
                reply = interrupted
            seen.append(message.body)
            if host.incarnation == 1:
                reply = "busy"
                await trio.sleep(0.5)
            assert reply != "crash"
            message.reply(reply)

    class Jobs(Scenario):
        hosts = dict.fromkeys(["db"], serve)

        @operation(job=unique, must_end=must_end)
        async def submit(self, client, job):
            reply = await client.request("db", job, timeout=0.5)
            if reply == "wait":
                await trio.sleep_forever()
            if reply != "done":
                raise (Failed if reply == "exists" else Unknown)(reply)

    return run(Schedule("any", 0, (Call(0.9, "c1", "submit", {"job": 1}), KILL), budget="unlimited"), Jobs)


@pytest.mark.parametrize("interrupted", ["busy", "wait"])
@pytest.mark.parametrize("duplicate", ["done", "exists", "status 500"])
def test_an_interrupted_request_must_be_answered_in_the_end(interrupted, duplicate):
    record = play_job(interrupted, duplicate)
    assert summarize(record) == WARNING
    assert "submit(job=1)" in record.doubts[0].message
    assert summarize(play_job(interrupted, "done", expires=550)) == PASS


@pytest.mark.parametrize("reply", ["done", "exists", "status 500", "wait", "crash"])
def test_a_system_may_treat_duplicates_in_any_way(reply):
    assert summarize(play_job(reply, reply, must_end=True)) == PASS


@pytest.mark.parametrize(("error", "words"), [(AssertionError, "failed an assertion"), (KeyError, "crashed with KeyError")])
def test_a_client_that_a_probe_crashes_has_its_own_headline(error, words):
    failure = play_session(error=error, clients_under_test=True).failure
    assert failure.reason.startswith(f"the client c2 {words} in a call after the faults, at ")
    assert "stale session" in "".join(failure.evidence.lines)
    assert failure.signature == ("NoHang", "no-recovery")


def test_the_stack_of_a_client_costs_no_call(monkeypatch):
    times = array("d")  # runs do not undo the changes of an array

    class Stuck(Scenario):
        hosts = dict.fromkeys(["db"], report_incarnation)
        clients_under_test = True

        @operation()
        async def query(self, client):
            times.append(trio.current_time())
            session = await client.request("db", "query", timeout=0.5)
            if client.memory.setdefault("session", session) != session:
                await trio.sleep_forever()

    schedule = Schedule("any", 0, (Call(0.1, "c1", "query"), KILL), budget="unlimited")
    assert run(schedule, Stuck).failure.evidence.frames
    with_stacks = times[:]
    monkeypatch.setattr(Case, "keep_late_stacks", lambda *_: None)
    assert not run(schedule, Stuck).failure.evidence.frames
    assert times == with_stacks * 2
