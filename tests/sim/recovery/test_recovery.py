"""A system that does not work again after its faults fails, and one that is slow, blocks or refuses by design does not."""

import logging
from types import FunctionType

import pytest
import trio
from hypothesis import strategies as st

from killpoint import Failed, Scenario, ScenarioError, Schedule, Unknown, any_key, earlier, faults, operation, unique
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.base.marks import HELD, RECOVERY
from killpoint.sim.recovery import caller
from killpoint.sim.schedule import Boundary, Call, Inject
from killpoint.sim.session import run
from killpoint.sim.world import World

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


_put, _get = Store.put, Store.get


def copy(method):
    """Return a method that can be declared again."""
    return FunctionType(method.__code__, method.__globals__)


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


@pytest.mark.medium
@pytest.mark.parametrize("reply", ["status 500", "refused"])
def test_a_system_that_stays_broken_fails_with_its_error(reply):
    failure = play(after_restart(reply)).failure
    assert failure.signature == ("NoHang", "no-recovery")
    assert f"put(key='k1', value=...) keeps ending with: {reply}" in failure.evidence.lines


@pytest.mark.medium
@pytest.mark.parametrize(("broken", "shown"), [(("put",), [0, 2]), (("put", "get"), [1, 2])])
def test_the_evidence_has_the_last_success_and_the_next_call_of_the_stuck_operations(broken, shown):
    early = [PUT, Call(0.5, "c1", "get", {"key": "k1"})]
    late = [Call(2.0, "c1", "put", {"key": "k1", "value": 2}), Call(3.0, "c1", "get", {"key": "k1"})]
    record = play(after_restart("status 500", verbs=broken), *early, KILL, *late)
    assert record.failure.signature == ("NoHang", "no-recovery")
    assert list(record.failure.evidence.operations) == [record.history.operations[number].id for number in shown]


@pytest.mark.medium
def test_the_report_names_the_exception_that_a_host_keeps_logging():
    async def serve(host):
        while True:
            message = await host.receive()
            try:
                message.reply({1: "done"}[host.incarnation])
            except KeyError:
                logging.exception("the request failed")

    assert any("KeyError at" in line and "in serve" in line for line in play(serve).failure.evidence.lines)


@pytest.mark.parametrize("is_checked", [True, False])
def test_a_pass_lists_the_check_only_if_it_was_made(is_checked):
    assert ("NoHang" in play(after_restart("done"), check_hangs=is_checked).judged) is is_checked


@pytest.mark.medium
def test_opting_out_changes_only_the_verdict():
    checked, unchecked = (play(after_restart("status 500"), check_hangs=check) for check in (True, False))
    assert summarize(unchecked) == ("valid", [])
    assert (checked.digest, checked.ended, checked.trace) == (unchecked.digest, unchecked.ended, unchecked.trace)


@pytest.mark.medium
@pytest.mark.parametrize(("seconds", "declared"), [(0, None), (60, None), (590, None), (3600, 4000), (9, 10)])
def test_a_system_that_waits_for_a_lease_recovers(seconds, declared):
    assert summarize(play(after_restart("refused", seconds=seconds), recovery_time=declared)) == ("valid", [])


@pytest.mark.medium
@pytest.mark.parametrize(("seconds", "declared", "enough"), [(700, None, 1200), (3600, None, 6000), (30, 10, 100)])
@pytest.mark.parametrize("verbs", [["put"], ["get"], ["put", "get"]])
def test_a_system_that_misses_the_deadline_fails_and_the_report_names_one_that_passes(seconds, declared, enough, verbs):
    program = after_restart("status 500", seconds=seconds, verbs=verbs)
    assert f"passes with `recovery_time = {enough}`" in str(play(program, recovery_time=declared).failure)
    assert summarize(play(program, recovery_time=enough)) == ("valid", [])


def test_probes_that_time_out_do_not_prolong_a_short_deadline():
    async def starts_slowly(host):
        await trio.sleep(0 if host.incarnation == 1 else 14)
        await after_restart("done")(host)

    assert play(starts_slowly, get=None, recovery_time=5).status == "invalid"


@pytest.mark.parametrize("seconds", [0, -1, "600", True])
def test_a_wrong_deadline_is_refused(seconds):
    with pytest.raises(ScenarioError, match="`recovery_time` is a number of virtual seconds"):
        play(in_memory, recovery_time=seconds)


def test_a_lost_key_fails_although_writing_it_again_would_work():
    failure = play(in_memory).failure
    assert failure.signature == ("NoHang", "unreadable-key")
    assert "get of 'k1': status 404" in failure.evidence.lines


def test_a_key_that_was_never_written_may_be_missing():
    assert summarize(play(in_memory, Call(0.0, "c1", "get", {"key": "k9"}), KILL)) == ("valid", [])


def test_only_a_recovery_without_an_excuse_is_marked_as_plainly_held():
    assert play(after_restart("done")).marks[RECOVERY] == HELD
    mark = play(in_memory, Call(0.0, "c1", "get", {"key": "k9"}), KILL).marks[RECOVERY]
    assert (mark.status, mark.is_excuse) == ("valid", True)
    assert mark.reason == "a call gets no answer even without faults (get(key='k9') keeps ending with: status 404)"


def test_recovery_is_not_judged_if_every_operation_may_block():
    put = operation(key=any_key, value=unique, may_block=True)(copy(_put))
    assert play(after_restart("status 500"), put=put, get=None).marks[RECOVERY].status == "unknown"


@pytest.mark.medium
@pytest.mark.parametrize("actions", [(PUT,), (PUT, KILL)])
def test_recovery_is_not_judged_if_nothing_ever_succeeds(actions):
    async def sleeps(_host):
        await trio.sleep_forever()

    assert play(sleeps, *actions).marks[RECOVERY].status == "unknown"


@pytest.mark.medium
def test_the_evidence_points_at_the_stuck_call_and_its_last_success():
    record = play(after_restart("status 500", verbs=["put"]), PUT, KILL, Call(2.0, "c1", "put", {"key": "k1", "value": 2}))
    assert record.failure.evidence.operations == tuple(call.id for call in record.history.operations[:2])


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


@pytest.mark.medium
def test_one_operation_that_stays_broken_fails_and_is_named():
    assert play(after_restart("status 500", verbs=["put"])).failure.reason.startswith("put(key='k1', value=...) got only errors")


@pytest.mark.medium
def test_one_operation_that_hosts_refuse_for_ever_is_a_warning():
    assert summarize(play(after_restart("refused", verbs=["put"]))) == ("valid", ["stuck-operation"])


def test_an_operation_that_may_block_is_not_probed():
    put = operation(key=any_key, value=unique, may_block=True)(copy(_put))
    assert summarize(play(after_restart("status 500", verbs=["put"]), put=put)) == ("valid", [])


@pytest.mark.medium
def test_a_broken_key_fails_beside_honest_errors_of_the_same_operation():
    async def serve(host):
        while True:
            message = await host.receive()
            verb, key = message.body
            if verb == "put":
                await host.disk.write(key, b"1")
            if verb == "get" and key == "k1" and host.incarnation > 1:
                message.reply("status 500")
            else:
                message.reply("done" if await host.disk.exists(key) else "status 404")

    keys = ["k1", "k2"]
    members = {"put": operation(key=keys, value=unique)(copy(_put)), "get": operation(key=keys)(copy(_get))}
    reads = [Call(0.5, "c1", "get", {"key": "k2"}), KILL, Call(2.0, "c1", "get", {"key": "k1"})]
    assert play(serve, PUT, *reads, **members).failure.reason.startswith("get(key='k1') got only errors")


def test_honest_refusals_do_not_wait_for_the_deadline():
    times = []

    async def serve(host):
        while True:
            message = await host.receive()
            times.append(host.world.now)
            message.reply("refused" if message.body == ("get", "k9") else "done")

    assert summarize(play(serve, PUT, Call(0.5, "c1", "get", {"key": "k9"}), KILL)) == ("valid", [])
    assert max(times) < 10


async def durable_keys(host):
    while True:
        message = await host.receive()
        verb, key = message.body
        if verb == "put":
            await host.disk.write(key, b"1")
        elif verb == "drop" and await host.disk.exists(key):
            await host.disk.remove(key)
            await host.killpoint("dropped")
        message.reply("done" if verb != "get" or await host.disk.exists(key) else "refused")


@pytest.mark.parametrize("name", ["delete", "store_in_attic", "publish"])
@pytest.mark.parametrize("is_acknowledged", [True, False])
def test_a_removal_excuses_its_key_whatever_its_name_and_outcome(name, is_acknowledged):
    @operation(key=any_key, reason=unique)
    async def drop(self, client, key, reason):
        await ask(client, "drop", key)

    kill = KILL if is_acknowledged else Inject(0.4, KILL.fault, Boundary("db", "dropped"))
    actions = sorted([PUT, kill, Call(0.5, "c2", name, {"key": "k1", "reason": 2})], key=lambda action: action.at)
    record = play(durable_keys, *actions, **{name: drop})
    assert record.history.operations[1].ok is is_acknowledged
    assert record.failure is None


@pytest.mark.parametrize("name", ["create_release", "set_expiry", "archive", "delete"])
def test_no_name_excuses_a_lost_key(name):
    members = {"put": None, name: operation(key=any_key, value=unique)(copy(_put))}
    assert play(in_memory, Call(0.0, "c1", name, PUT.arguments), KILL, **members).failure.signature == ("NoHang", "unreadable-key")


def test_a_client_that_never_reconnects_is_a_warning():
    async def put(self, client, key, value):
        if client.memory.get("broken"):
            raise Unknown("the connection is closed")
        client.memory["broken"] = True
        await ask(client, "put", key)
        client.memory["broken"] = False

    record = play(after_restart("done"), KILL, Call(1.01, "c1", "put", PUT.arguments), put=put, get=None, clients=1)
    assert summarize(record) == ("valid", ["stuck-operation"])


def crash(*others):
    return PUT, KILL, *(Inject(1.05, faults.Kill(target=name, duration=0.1)) for name in others)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("also_crashed", "members", "expected"),
    [
        ((), {}, ("invalid", [])),
        ((), {"tolerates": 0}, ("invalid", [])),
        (("n2",), {}, ("invalid", [])),
        (("n2",), {"tolerates": 0}, ("invalid", [])),
        (("n2",), {"tolerates": 2}, ("invalid", [])),
        (("n2", "n3"), {"survives_outages": True}, ("invalid", [])),
    ],
)
def test_other_crashes_do_not_excuse_the_stall_of_one(also_crashed, members, expected):
    assert summarize(play(after_restart("status 500"), *crash(*also_crashed), others=["n2", "n3"], **members)) == expected


@pytest.mark.medium
def test_a_failure_to_recover_replaces_the_warning_of_other_runs():
    async def needs_peer(host):
        while host.incarnation > 1:
            with trio.move_on_after(30):
                await host.request("n2" if host.name == "db" else "db", ("get", "k1"), timeout=60)
                break
        await after_restart("done")(host)

    tally = Tally()
    tally.add(play(needs_peer, *crash("n2"), others=["n2", "n3"]))
    assert "no-recovery" in [doubt.code for doubt in tally.doubts]
    tally.add(play(after_restart("status 500")))
    assert "no-recovery" not in [doubt.code for doubt in tally.doubts]


@pytest.mark.medium
@pytest.mark.parametrize(("outage", "seconds", "fails"), [(1.0, 1000, True), (600.0, 1000, False), (600.0, 2000, True)])
def test_the_default_deadline_grows_with_the_longest_outage(outage, seconds, fails):
    kill = Inject(1.0, faults.Kill(target="db", duration=outage))
    record = play(after_restart("status 500", seconds=seconds), PUT, kill, Call(outage + 2, "c1", "get", {"key": "k1"}))
    assert (record.failure is not None) == fails


def test_a_system_without_any_intact_host_owes_nothing():
    assert summarize(play(in_memory, PUT, Inject(1.0, faults.RemoveHost(target="db")), tolerates=1)) == ("valid", [])


def test_a_system_that_also_refuses_without_faults_is_no_failure():
    async def sells_one(host):
        (await host.receive()).reply("done")
        while True:
            (await host.receive()).reply("refused")

    pause = Inject(1.0, faults.Pause(target="db", duration=0.1))
    assert summarize(play(sells_one, PUT, pause, get=None)) == ("valid", ["no-recovery"])


@pytest.mark.medium
def test_a_system_that_is_too_busy_to_wait_for_is_unconfirmed(monkeypatch):
    async def ticks(host):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(after_restart("status 500"), host)
            while True:  # noqa: ASYNC110
                await trio.sleep(0.1)

    monkeypatch.setattr(caller, "MOST_WORK", 100)
    record = play(ticks)
    assert record.failure is None
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [("recovery-unconfirmed", "unknown")]


@pytest.mark.medium
def test_an_uncalled_operation_with_a_strategy_is_probed():
    @operation(size=st.integers())
    async def resize(self, client, size):
        await ask(client, "put", size)

    assert "resize(size=0) keeps ending with: status 500" in play(after_restart("status 500"), resize=resize).failure.evidence.lines


@pytest.mark.parametrize(("silent_from", "status"), [(2, "invalid"), (3, "valid")])
def test_one_silent_replica_is_noticed_although_the_others_answer(silent_from, status):
    async def serve(host):
        while True:
            message = await host.receive()
            if host.incarnation < silent_from:
                message.reply("done")

    @operation(key=any_key, value=unique)
    async def put(self, client, key, value):
        await client.request(("db", "other", "db")[value % 3], "put", timeout=0.5)

    calls = [Call(2.0 + number, "c1", "put", {"key": f"k{number}", "value": number + 1}) for number in range(6)]
    assert summarize(play(serve, KILL, *calls, others=["other"], put=put, get=None)) == (status, [])


@pytest.mark.medium
def test_an_operation_that_waits_for_new_work_catches_a_dead_worker():
    async def serve(host):
        jobs = set()
        while True:
            message = await host.receive()
            verb, job = message.body
            if verb == "submit" and host.incarnation == 1:
                jobs.add(job)
            message.reply(job in jobs if verb == "is done" else "done")

    @operation(job=unique, final=True, timeout=30)
    async def complete(self, client, job):
        await ask(client, "submit", job)
        while not await client.request("db", ("is done", job), timeout=0.5):  # noqa: ASYNC110
            await trio.sleep(1)

    assert play(serve).status == "valid"
    assert play(serve, complete=complete).failure.reason.startswith("complete(job=...) got only errors")


def test_the_loser_of_two_calls_with_unknown_outcomes_is_excused():
    async def serve(host):
        decided = None
        while True:
            message = await host.receive()
            decided = decided or message.body[0]
            message.reply("done" if message.body[0] in (decided, "get") else "status 409")

    @operation()
    async def ship(self, client):
        await ask(client, "ship")

    @operation()
    async def cancel(self, client):
        await ask(client, "cancel")

    pause = Inject(0.0, faults.Pause(target="db", duration=1.0))
    calls = Call(0.1, "c1", "cancel"), Call(0.2, "c2", "ship")
    assert summarize(play(serve, pause, *calls, put=None, get=None, ship=ship, cancel=cancel)) == ("valid", [])


@pytest.mark.medium
def test_one_argument_that_hosts_refuse_for_ever_is_a_warning():
    async def serve(host):
        while True:
            message = await host.receive()
            message.reply("refused" if host.incarnation > 1 and message.body[1] == "pay" else "done")

    pages = ["pay", "pay", "pay", "home"]
    calls = [Call(number * 0.6, "c1", "get", {"key": page}) for number, page in enumerate(pages)]
    record = play(serve, *calls[:2], KILL, *calls[2:], put=None, get=operation(key=pages)(copy(_get)))
    assert summarize(record) == ("valid", ["stuck-operation"])
    assert "get(key='pay')" in record.doubts[0].message


@pytest.mark.medium
def test_a_final_operation_that_hosts_refuse_for_ever_is_a_warning():
    @operation(final=True)
    async def audit(self, client):
        await ask(client, "audit")

    assert summarize(play(after_restart("refused", verbs=["audit"]), audit=audit)) == ("valid", ["stuck-operation"])


def test_an_idle_world_catches_up_after_a_long_outage_in_few_steps(monkeypatch):
    async def idle(host):
        await host.receive()

    def count_and_run(world, *arguments, **options):
        steps.append(world.now)
        assert len(steps) < 100
        run_to(world, *arguments, **options)

    steps, run_to = [], World.run_to
    monkeypatch.setattr(World, "run_to", count_and_run)
    pause = Inject(1.0, faults.Pause(target="db", duration=9e8))
    run(Schedule("idle", 1, (pause,), calm_at=9e8, catch_up=True), type("Idle", (Scenario,), {"hosts": {"db": idle}, "tolerates": 1}))
    assert steps[-1] > 9e8


def play_theft(answer, *more, duration=0.1, **members):
    """Steal a key of a store that replies `answer(host, verb, key)` once the theft is noticed."""

    async def serve(host):
        is_rotated = host.incarnation > 1
        while True:
            message = await host.receive()
            if message.body == "rotate":
                is_rotated = True
            else:
                message.reply(answer(host, *message.body) if is_rotated else "done")

    calls = [Call(at, "c1", "put", {"key": key, "value": 1}) for at, key in ((0.0, "k1"), (0.1, "k1"), (0.2, "k2"))]
    theft = Inject(0.5, faults.CompromiseKey(issuer="signing", duration=duration))
    hooks = {"compromise": lambda _self, _world, _key: ("db",), "notice": lambda _self, world, _key: world.tell("db", "rotate")}
    actions = sorted((*calls, theft, Call(0.8, "c1", "put", {"key": "k1", "value": 1}), *more), key=lambda action: action.at)
    return play(serve, *actions, keys=("signing",), **hooks, **members)


@pytest.mark.medium
@pytest.mark.parametrize("duration", [0.1, 0.0])
@pytest.mark.parametrize(("broken", "kind"), [("put", "no-recovery"), ("get", "unreadable-key")])
def test_a_rotation_that_breaks_an_operation_fails(broken, kind, duration):
    record = play_theft(lambda _host, verb, _key: "status 500" if verb == broken else "done", duration=duration)
    assert record.failure.evidence.kind == kind


@pytest.mark.medium
@pytest.mark.parametrize(
    ("refused", "codes"), [((), []), (("k1",), []), (("put",), ["stuck-operation"]), (("put", "get"), ["stuck-operation"])]
)
def test_refusals_after_a_revocation_are_unknown_only_if_a_whole_operation_is_lost(refused, codes):
    record = play_theft(lambda _host, verb, key: "refused" if verb in refused or key in refused else "done")
    assert summarize(record) == ("valid", codes)
    assert [doubt.severity for doubt in record.doubts] == ["unknown"] * len(codes)


@pytest.mark.medium
@pytest.mark.parametrize(("source", "codes"), [(earlier("issue"), []), (["ticket"], ["stuck-operation"])], ids=["earlier", "fixed"])
def test_an_earlier_result_may_be_refused_for_good_after_a_revocation(source, codes):
    @operation()
    async def issue(self, client):
        return "ticket"

    @operation(ticket=source)
    async def admit(self, client, ticket):
        await ask(client, "admit", ticket)

    calls = Call(0.25, "c2", "issue", {}), Call(0.3, "c2", "admit", {"ticket": "ticket"})
    record = play_theft(lambda _host, verb, _key: "refused" if verb == "admit" else "done", *calls, issue=issue, admit=admit)
    assert summarize(record) == ("valid", codes)


@pytest.mark.medium
def test_a_theft_does_not_excuse_the_refusals_that_a_kill_causes():
    record = play_theft(lambda host, _verb, _key: "refused" if host.incarnation > 1 else "done", KILL)
    assert record.failure.evidence.kind == "no-recovery"
