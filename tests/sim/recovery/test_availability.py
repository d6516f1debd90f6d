"""`Available` fails a system that stalls beside a healthy quorum, and no other."""

from contextlib import suppress
from functools import partial

import pytest
import trio
from hypothesis import Phase, settings

from killpoint import Cluster, ClusterMachine, Failed, Scenario, faults, operation, unique
from killpoint.explore.generate import find_turn, generate
from killpoint.explore.nemeses.context import find_contract
from killpoint.explore.shrink import shrink
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Available, Status
from killpoint.sim import codec
from killpoint.sim.faults import Kill, Partition, Pause
from killpoint.sim.recovery import availability
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run
from killpoint.testing.errors import PropertyFailedError


async def member(host, *, resigns=True, beat=0.5):
    """Let the first host that bids lead.  It serves while a majority acknowledges its bids."""
    bids, acks = {}, {}

    def list_recent(times):
        return [name for name, time in times.items() if trio.current_time() - time < 2.5 * beat]

    def has_quorum():
        return 2 * len(list_recent(acks)) >= len(host.peers)

    while True:
        for peer in host.peers:
            host.send(peer, "bid" if has_quorum() or not resigns else "ping")
        with trio.move_on_after(beat):
            while True:
                message = await host.receive()
                if message.body == "ack":
                    acks[message.sender] = trio.current_time()
                elif message.body == "write":
                    message.reply(has_quorum() and all(host.name < name for name in list_recent(bids)))
                elif message.body == "read":
                    message.reply(True)
                else:
                    host.send(message.sender, "ack")
                    if message.body == "bid":
                        bids[message.sender] = trio.current_time()


async def ask(client, hosts, request):
    for host in hosts:
        with suppress(trio.TooSlowError):
            if await client.request(host, request, timeout=0.2):
                return
    raise Failed("no leader")


class Correct(Scenario):
    hosts = dict.fromkeys(("n1", "n2", "n3"), member)
    faults = faults.kills() | faults.pauses() | faults.partitions() | faults.shapes()
    liveness = (Available(within=5),)

    def choose(self, client):
        return client.servers

    @operation(value=unique)
    async def write(self, client, value):
        await ask(client, self.choose(client), "write")

    @operation()
    async def read(self, client):
        await ask(client, self.choose(client), "read")


class Stubborn(Correct):
    hosts = dict.fromkeys(Correct.hosts, partial(member, resigns=False))


class AtRandom(Correct):
    def choose(self, client):
        return [client.random.choice(client.servers)]


DEAF = Partition(target="n1", shape="inbound")
READ = Call(0.5, "c1", "read")


def keep(scenario, fault=DEAF, earlier=(READ,), **header):
    return run(Schedule("any", 0, (*earlier, Inject(2.0, fault)), keeps_fault=True, **header), scenario)


def find_verdict(record):
    return next(verdict for verdict in record.verdicts if verdict.name == "Available")


def test_a_deaf_leader_fails_although_reads_work_and_the_report_has_the_fault_and_the_cycle():
    failure = keep(Stubborn).failure
    assert failure.reason.startswith("no write succeeded")
    assert failure.evidence.hosts == ("n2", "n3")
    assert "lasting fault: partition n1 inbound, from 2.000 s on" in failure.evidence.lines
    assert "  every 0.5 s, n1 sends to n2, n3: 'bid'" in failure.evidence.lines


@pytest.mark.medium
def test_a_short_limit_leaves_time_to_prove_the_stall_of_a_slow_operation():
    class Slow(Stubborn):
        clients = 1

        @operation(value=unique, timeout=4.0)
        async def write(self, client, value):
            await trio.sleep(2)
            await ask(client, client.servers, "write")

    assert find_verdict(keep(Slow)).status is Status.INVALID


@pytest.mark.medium
def test_a_shrunk_stall_has_waited_for_the_whole_limit():
    class Patient(Stubborn):
        liveness = (Available(100),)

    record = keep(Patient, earlier=[Call(0.5 + number / 100, "c1", "read") for number in range(100)])
    shrunk = shrink(Patient, record, budget=6)
    assert shrunk.actions < 50
    assert shrunk.record.ended > 100
    assert shrunk.record.failure.signature == record.failure.signature


def test_a_stall_replays_from_its_file():
    record = keep(Stubborn)
    again = run(codec.decode(codec.encode(record.schedule).encode(), "file").schedule, Stubborn, trace=True)
    assert (again.digest, again.failure) == (record.digest, record.failure)


@pytest.mark.parametrize("scenario", [Correct, AtRandom])
@pytest.mark.parametrize("fault", [DEAF, Kill(target="n1"), Pause(target="n1"), Partition(target="n2", shape="bridge")])
def test_a_system_that_fails_over_is_judged_and_passes(scenario, fault):
    record = keep(scenario, fault)
    assert (record.status, record.judged["Available"].count) == (Status.VALID, 1)


def test_random_clients_still_show_a_stall():
    class Both(AtRandom):
        hosts = Stubborn.hosts

    assert keep(Both).failure.name == "Available"


@pytest.mark.parametrize(("system", "status"), [(Correct, Status.VALID), (Stubborn, Status.INVALID)])
def test_a_named_operation_is_demanded_although_it_has_no_weight(system, status):
    class Named(system):
        liveness = (Available(within=5, functions={"read", "renew"}),)

        @operation(value=unique, weight=0)
        async def renew(self, client, value):
            await ask(client, client.servers, "write")

    assert keep(Named).status is status


@pytest.mark.medium
def test_clients_that_stick_to_the_faulty_host_leave_it_undecided():
    class Sticky(Correct):
        def choose(self, client):
            return ["n1"]

    verdict = find_verdict(keep(Sticky))
    assert verdict.status is Status.UNKNOWN
    assert "did not try the healthy hosts" in verdict.reason


@pytest.mark.medium
def test_an_operation_that_also_fails_without_the_fault_is_no_stall():
    class SoldOut(Correct):
        async def write(self, client, value):
            for host in client.servers:
                await ask(client, [host], "read")
            raise Failed("sold out")

    assert "`functions`" in find_verdict(keep(SoldOut)).reason


@pytest.mark.parametrize(
    ("fault", "earlier"),
    [
        (DEAF, ()),
        (DEAF, (READ, Inject(1.8, Kill(target="n2", duration=0.1)))),
        (Partition(target="n1", shape="inbound", duration=3.0), (READ,)),
        (Partition(target="n1", system=False, clients=True), (READ,)),
    ],
    ids=["never served", "still recovering", "too short", "only from clients"],
)
def test_nothing_is_demanded_of_schedules_that_a_shrinker_might_try(fault, earlier):
    record = keep(Stubborn, fault, earlier)
    assert record.failure is None
    assert not record.judged["Available"].needs[0].met


@pytest.mark.parametrize(("within", "status"), [(None, Status.VALID), (10, Status.INVALID)])
def test_a_failover_of_minutes_passes_unless_the_limit_is_shorter(within, status):
    class Slow(Stubborn):
        hosts = dict.fromkeys(Correct.hosts, partial(member, resigns=False, beat=60.0))
        liveness = (Available(within),)

    assert keep(Slow, Kill(target="n1")).status is status


@pytest.mark.parametrize("limit", ["sim.recovery.caller._LAST_EVENT", "sim.recovery.availability.MOST_WORK"])
def test_a_limit_on_work_leaves_a_stall_undecided(monkeypatch, limit):
    monkeypatch.setattr(f"killpoint.{limit}", 1)
    assert keep(Stubborn).status is Status.UNKNOWN


@pytest.mark.smoke
def test_a_script_can_ask_for_the_check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # a failing cluster saves its schedule
    with pytest.raises(PropertyFailedError, match="Available"), Cluster(Stubborn) as cluster:  # noqa: PT012
        cluster.call("read")
        cluster.inject(DEAF)
        cluster.keep_faults()


@pytest.mark.parametrize("arguments", [{"within": 0}, {"within": "5"}, {"functions": "write"}, {"functions": [Correct.write]}])
def test_bad_arguments_are_refused(arguments):
    with pytest.raises(ValueError, match="Available: "):
        Available(**arguments)


def find_lasting(scenario, seed, earlier):
    """Return the number of a turn of `lasting-fault`.  Short runs come between the first schedules."""
    return next(number for number in range(100) if find_turn(scenario, seed, number) == ("lasting-fault", earlier))


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(3))
def test_the_first_lasting_faults_are_the_decisive_ones(seed):
    assert run(generate(Stubborn, seed, find_lasting(Stubborn, seed, 0)), Stubborn).failure.name == "Available"
    second = generate(Correct, seed, find_lasting(Correct, seed, 1))
    outage, *_, lasting = (action.fault for action in second.actions if isinstance(action, Inject))
    assert (outage.target, lasting.target, lasting.duration) == ("n3", "n2", 0.0)


@pytest.mark.slow
def test_the_default_schedules_find_the_stall_and_pass_the_correction():
    numbers = [number for number in range(300) if find_turn(Stubborn, 0, number).name == "lasting-fault"]
    assert any(run(generate(Stubborn, 0, number), Stubborn).failure for number in numbers)
    for number in numbers:
        assert run(generate(AtRandom, 0, number), AtRandom).status is Status.VALID


@pytest.mark.slow
@pytest.mark.parametrize(("longest", "is_met"), [(2.0, False), (60.0, True)])
def test_lasting_faults_obey_the_limits_of_the_mix(longest, is_met):
    class Limited(Correct):
        faults = faults.pauses(hosts=["n2"], longest=longest)

    schedule = generate(Limited, 0, find_lasting(Limited, 0, 0))
    assert find_contract(Limited, None).enforce(schedule.actions) == schedule.actions
    assert run(schedule, Limited).judged["Available"].needs[0].met is is_met


@pytest.mark.smoke
def test_a_cluster_machine_finds_a_deaf_leader_in_the_same_run_as_a_search(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the machine saves its failure

    class Machine(ClusterMachine):
        scenario = Stubborn

    Machine.TestCase.settings = settings(database=None, phases=[Phase.generate])
    schedules = find_lasting(Stubborn, 1, 0) + 1
    with use(ExploreOptions(seed=1, examples=2 * schedules)), pytest.raises(PropertyFailedError, match="Available"):
        Machine.TestCase("runTest").runTest()
    assert Machine.tally.schedules - Machine.tally.schedules // 16 == schedules  # each sixteenth run is Hypothesis's own


@pytest.mark.medium
def test_a_short_limit_leaves_slow_calls_enough_time_to_prove_a_stall():
    async def echo(host):
        while True:
            (await host.receive()).reply(True)

    class NeedsAll(Scenario):
        hosts = dict.fromkeys(("n1", "n2", "n3"), echo)
        liveness = (Available(within=3),)
        clients = 1

        @operation()
        async def write(self, client):
            await trio.sleep(1)
            for host in client.servers:
                await ask(client, [host], "write")

    actions = Call(0.1, "c1", "write"), Inject(2.0, Kill(target="n3"))
    assert run(Schedule("any", 0, actions, keeps_fault=True), NeedsAll).failure.signature == ("Available", "unavailable")


@pytest.mark.medium
def test_a_stall_is_proved_only_if_the_fault_outlasts_the_last_call(monkeypatch):
    ends, judge = [], availability._Check._judge_stall

    def note_end(check, *arguments):
        ends.append(check._world.now)
        return judge(check, *arguments)

    def keep_for(seconds):
        return keep(Brief, Partition(target="n1", shape="inbound", duration=seconds))

    class Brief(Stubborn):
        liveness = (Available(within=0.5),)

    monkeypatch.setattr(availability._Check, "_judge_stall", note_end)
    assert keep_for(1000.0).failure.name == "Available"
    needed = ends[0] - 2.0
    assert keep_for(needed + 0.001).failure.name == "Available"
    assert keep_for(needed).failure is None


@pytest.mark.medium
def test_no_round_begins_without_time_for_the_whole_wait(monkeypatch):
    starts, run_round = [], availability._Check._run_round

    def note_start(check):
        starts.append(check._world.now)
        return run_round(check)

    monkeypatch.setattr(availability._Check, "_run_round", note_start)
    keep(Correct, Pause(target="n3", duration=1000.0))
    planned, patience = starts.copy(), availability.find_patience(Correct.liveness[0], Correct)
    assert len(planned) == 3
    for rounds, start in enumerate(planned, 1):
        starts.clear()
        keep(Correct, Pause(target="n3", duration=start - 2.0 + patience + 0.01))
        assert starts == planned[:rounds]


@pytest.mark.medium
def test_several_stalled_operations_get_enough_calls_to_show_that_they_work_again():
    async def write(self, client, value):
        await ask(client, client.servers, "write")

    writes = {f"write_{number}": operation(value=unique)(write) for number in range(12)}
    scenario = type("Many", (Stubborn,), {"liveness": (Available(within=0.5),), "clients": 1, **writes})
    assert keep(scenario).failure.name == "Available"
