"""Each condition under which a stall is judged or excused, beside a run that lacks only that condition."""

import os
import signal
import sys
from contextlib import suppress

import pytest
import trio

from killpoint import Call, Failed, Inject, Scenario, Schedule, any_key, faults, operation, unique
from killpoint.explore.campaign.fault_free import find_fault_free_failure
from killpoint.properties import Available
from killpoint.report.campaigns.ledger import collect_marks
from killpoint.sim.schedule import Noise
from killpoint.sim.session import run

KILL = Inject(0.5, faults.Kill(target="n1", duration=0.1))
ASK = Call(0.1, "c1", "ask")


async def answer(host):
    while True:
        (await host.receive()).reply("done")


async def answer_until_restart(host):
    if host.incarnation > 1:
        await trio.sleep_forever()
    await answer(host)


async def answer_once(host):
    (await host.receive()).reply("done")
    await trio.sleep_forever()


def declare_call(**options):
    async def call(self, client):
        return await client.request("n1", "ask", timeout=0.2)

    return operation(**options)(call)


def declare(program, size=1, **members):
    hosts = {f"n{number}": answer for number in range(1, size + 1)} | {"n1": program}
    members = {"hosts": hosts, "tolerates": 1, "clients": 1, "recovery_time": 5.0, "ask": declare_call()} | members
    return type("Small", (Scenario,), members)


def play(program, *actions, budget="quorum-safe", **members):
    return run(Schedule("Small", 0, actions, budget=budget), declare(program, **members))


def find_kind(record):
    return record.failure and record.failure.evidence.kind


@pytest.mark.parametrize(("may_block", "kind"), [(False, "no-recovery"), (True, None)])
def test_a_stall_is_excused_only_if_every_operation_may_block(may_block, kind):
    record = play(answer_until_restart, ASK, KILL, ask=declare_call(may_block=may_block), wait=declare_call(may_block=True))
    assert find_kind(record) == kind


@pytest.mark.parametrize(("program", "kind"), [(answer_once, "hang"), (answer, None)])
def test_a_call_that_is_still_open_after_a_run_without_faults_starts_the_probes(program, kind):
    @operation(timeout=60.0)
    async def ask(self, client):
        return await client.request("n1", "ask", timeout=50.0)

    assert find_kind(play(program, ASK, Call(0.2, "c2", "ask"), ask=ask, clients=2)) == kind


@pytest.mark.parametrize(("patience", "kind"), [(0.2, None), (9.0, "overdue")])
def test_one_operation_that_must_end_is_judged_even_without_probes(patience, kind):
    @operation(must_end=True, timeout=3.0)
    async def give_up(self, client):
        await trio.sleep(patience)

    assert find_kind(play(answer, Call(0.1, "c1", "give_up"), give_up=give_up, check_hangs=False)) == kind


def test_a_call_is_overdue_only_at_its_own_timeout_and_not_while_its_client_is_paused():
    @operation(must_end=True, timeout=3.0)
    async def wait(self, client):
        await trio.sleep(2)

    first, second = Call(0.1, "c1", "wait"), Call(2.5, "c1", "wait")
    assert play(answer, first, second, wait=wait).failure is None
    assert play(answer, first, Inject(1.0, faults.Pause(target="c1", duration=5.0)), wait=wait, calm=9.0, run_for=9.0).failure is None


@pytest.mark.parametrize(("has_reply", "kind"), [(False, "hang"), (True, None)])
def test_a_refusal_is_a_sign_of_life_only_if_a_host_has_replied(has_reply, kind):
    async def serve(host):
        (await host.receive()).reply("done")
        await host.receive()
        while has_reply:
            (await host.receive()).reply("sold out")
        await trio.sleep_forever()

    @operation()
    async def ask(self, client):
        with suppress(trio.TooSlowError):
            if await client.request("n1", "ask", timeout=0.2) == "done":
                return
        raise Failed

    assert find_kind(play(serve, ASK, Call(0.2, "c1", "ask"), ask=ask)) == kind


@pytest.mark.parametrize(("tolerated", "status"), [((), "unknown"), (("os.fork",), "invalid")])
def test_a_stall_after_a_call_that_the_simulator_refused_is_unknown(tolerated, status):
    async def fork_first(host):
        with suppress(RuntimeError, OSError):
            os.fork()
        await answer_until_restart(host)

    assert play(fork_first, ASK, KILL, tolerated_refusals=tolerated).status == status


@pytest.mark.parametrize(("damaged", "kind"), [(["n2"], "no-recovery"), (["n2", "n3"], None)])
def test_recovery_is_owed_with_up_to_the_tolerated_number_of_damaged_disks(damaged, kind):
    damages = [Inject(1.0, faults.LostFsync(target=name, duration=0.1)) for name in damaged]
    assert find_kind(play(answer_until_restart, ASK, KILL, *damages, size=3, budget="unlimited")) == kind


@pytest.mark.parametrize(("size", "kind"), [(1, None), (2, "no-recovery")])
def test_recovery_needs_one_intact_disk_however_many_faults_are_tolerated(size, kind):
    assert find_kind(play(answer_until_restart, ASK, Inject(0.5, faults.DiskLoss(target="n1", duration=0.1)), size=size)) == kind


@pytest.mark.parametrize("fault", [faults.Kill, faults.PowerLoss, faults.GracefulStop])
@pytest.mark.parametrize(("survives_outages", "kind"), [(False, None), (True, "no-recovery")])
def test_a_stop_of_two_hosts_excuses_a_stall_unless_the_system_survives_outages(fault, survives_outages, kind):
    async def need_a_peer(host):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
        try:
            if host.incarnation > 1 and host.name == "n1":
                await host.request("n2", "state", timeout=0.1)
        except trio.TooSlowError:
            await trio.sleep_forever()
        await answer(host)

    outage = Inject(0.5, fault(target="n1", duration=0.1)), Inject(0.5, fault(target="n2", duration=0.3))
    hosts = dict.fromkeys(("n1", "n2", "n3"), need_a_peer)
    record = play(need_a_peer, ASK, *outage, hosts=hosts, budget="unlimited", survives_outages=survives_outages)
    assert find_kind(record) == kind


@pytest.mark.parametrize(("outages", "kind"), [((200, 1), None), ((1, 200), None), ((1, 1), "no-recovery")])
def test_the_default_deadline_grows_with_the_longest_outage(outages, kind):
    async def start_slowly(host):
        ready = trio.current_time() + (900 if host.incarnation == 3 else 0)
        while True:
            message = await host.receive()
            if trio.current_time() >= ready:
                message.reply("done")

    kills = [Inject(at, faults.Kill(target="n1", duration=seconds)) for at, seconds in zip((1, 300), outages, strict=True)]
    assert find_kind(play(start_slowly, ASK, *kills, Call(501, "c1", "ask"), recovery_time=None)) == kind


@pytest.mark.parametrize(("exits", "losses", "codes"), [(False, 0, ["no-recovery"]), (True, 0, []), (False, 1, [])])
def test_silence_after_a_failed_fsync_warns_only_if_every_host_runs_and_has_its_data(exits, losses, codes):
    async def store(host):
        with suppress(OSError):
            while host.incarnation == 1:
                message = await host.receive()
                await host.disk.append("log", b"x")
                await host.disk.fsync("log")
                message.reply("done")
        if not exits:
            await trio.sleep_forever()

    outages = [Inject(2.0, faults.PowerLoss(target="n1", duration=0.1))] * losses
    error = Inject(0.5, faults.FsyncError(target="n1", duration=1.0))
    record = play(store, ASK, error, Call(0.6, "c1", "ask"), *outages, size=2, tolerates=0, budget="unlimited")
    assert record.failure is None
    assert [doubt.code for doubt in record.doubts] == codes


class Keys(Scenario):
    """A store with two readers, whose operations may all block."""

    hosts = {"n1": answer}  # noqa: RUF012
    tolerates = clients = 1
    recovery_time = 5.0

    @operation(key=any_key, value=unique, may_block=True)
    async def put(self, client, key, value):
        await client.request("n1", "put", timeout=0.2)

    @operation(key=any_key, effect="read", may_block=True)
    async def get(self, client, key):
        return await client.request("n1", "get", timeout=0.2)

    @operation(key=any_key, effect="read", may_block=True)
    async def get_cached(self, client, key):
        return await client.request("n1", "get", timeout=0.2)


PUTS = tuple(Call(at, "c1", "put", {"key": key, "value": at}) for at, key in ((0.1, "a"), (0.2, "b")))


def test_each_reader_reads_each_key_back():
    record = run(Schedule("Keys", 0, (*PUTS, KILL)), Keys)
    reads = {(call.function, call.argument) for call in record.history.operations if call.function != "put"}
    assert reads == {("get", "a"), ("get", "b"), ("get_cached", "a"), ("get_cached", "b")}
    assert record.failure is None


def test_an_unreadable_key_fails_even_if_every_operation_may_block():
    record = run(Schedule("Keys", 0, (*PUTS, KILL)), type("Lossy", (Keys,), {"hosts": {"n1": answer_until_restart}}))
    assert find_kind(record) == "unreadable-key"


def test_a_key_whose_write_was_never_acknowledged_may_be_unreadable():
    async def stay_silent(host):
        await trio.sleep_forever()

    record = run(Schedule("Keys", 0, (*PUTS, KILL)), type("Silent", (Keys,), {"hosts": {"n1": stay_silent}}))
    assert record.failure is None
    assert record.marks["recovery"].reason == "every operation has `may_block`"


@pytest.mark.medium
def test_a_limit_on_work_leaves_an_unreadable_key_unconfirmed(monkeypatch):
    async def stay_busy_after_restart(host):
        for _ in range(10**6 if host.incarnation > 1 else 0):
            await trio.sleep(0.5)
        await answer(host)

    monkeypatch.setattr("killpoint.sim.recovery.caller.MOST_WORK", 50)
    scenario = type("Busy", (Keys,), {"hosts": {"n1": stay_busy_after_restart}, "recovery_time": 5000.0})
    record = run(Schedule("Keys", 0, (*PUTS, KILL)), scenario)
    assert (record.failure, [doubt.code for doubt in record.doubts]) == (None, ["recovery-unconfirmed"])


@pytest.mark.parametrize(("host", "failure"), [("n1", "Available(write)"), ("n2", None)])
def test_each_promise_of_availability_is_checked(host, failure):
    @operation(value=unique)
    async def write(self, client, value):
        await client.request(host, "write", timeout=0.2)

    @operation()
    async def ask(self, client):
        await client.request("n2", "ask", timeout=0.2)

    promises = Available(within=1, functions={"ask"}), Available(within=2, functions={"write"})
    scenario = declare(answer, size=3, ask=ask, write=write, liveness=promises, clients_under_test=True, calm=0.2)
    record = run(Schedule("Small", 0, (ASK, Inject(1.0, faults.Pause(target="n1"))), keeps_fault=True), scenario)
    assert (record.failure and record.failure.name) == failure


def test_only_a_fault_that_changed_something_shows_recovery_from_its_kind():
    unread = Inject(0.2, faults.ReadError(target="n1", duration=0.1))
    assert [name for name in collect_marks(play(answer, ASK, unread, KILL)) if " after " in name] == ["recovery after kill"]


@pytest.mark.parametrize(("program", "kind"), [(answer_once, "hang"), (answer, None)])
@pytest.mark.parametrize(("loss", "actions"), [(0.9, ()), (0.0, (KILL,))], ids=["loss", "kill"])
def test_a_hang_that_a_fault_or_a_loss_has_hidden_shows_in_the_rerun_without_them(program, kind, loss, actions):
    scenario = declare(program)
    calls = [Call(at, "c1", "ask") for at in (0.1, 1.0, 2.0, 3.0)]
    record = run(Schedule("Small", 0, (*calls, *actions), noise=Noise(loss=loss)), scenario)
    again = find_fault_free_failure(scenario, 0, record)
    assert (again and find_kind(again)) == kind
