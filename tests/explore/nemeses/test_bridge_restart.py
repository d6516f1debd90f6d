"""The `bridge-restart` nemesis restarts the only host that two quorums share, which exposes state that it did not persist."""

import json
from functools import partial
from random import Random

import pytest
import trio
from explore_scenarios import OneServer

from killpoint import Scenario, Unknown, faults, operation, unique
from killpoint.explore.catalog import with_faults
from killpoint.explore.generate import find_turn, generate
from killpoint.explore.nemeses.bridge_restart import plan_bridge_restarts
from killpoint.explore.nemeses.default import find_share
from killpoint.explore.nemeses.plans import Intent
from killpoint.explore.shrink import shrink
from killpoint.explore.shrink.ordering import has_noise
from killpoint.explore.shrink.restarts import generate_contention_prefix
from killpoint.properties import Linearizable, Refusal, Specification
from killpoint.sim.fault import AT_ONCE
from killpoint.sim.faults import Delay, Kill, Partition, PowerLoss
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

HOSTS = ("n1", "n2", "n3")
CLIENTS = ("c1", "c2", "c3")
NEVER = (0, "", 0)


async def paxos(host, *, logged):
    """Proposer and acceptor of single-decree Paxos for each slot.  Votes in the phases `logged` survive a kill."""
    promised, accepted, rounds = {}, {}, [0]

    def vote(phase, slot, ballot, value):
        promised[slot] = tuple(ballot)
        rounds[0] = max(rounds[0], ballot[0])
        if phase == "accept":
            accepted[slot] = (tuple(ballot), value)

    async def majority(*body):
        votes = []

        async def ask(name):
            if (answer := await host.request(name, body, timeout=1.0)) is not None:
                votes.append(answer)
            if len(votes) == 2:
                nursery.cancel_scope.cancel()

        with trio.move_on_after(0.2):
            async with trio.open_nursery() as nursery:
                for name in HOSTS:
                    nursery.start_soon(ask, name)
        return votes if len(votes) >= 2 else None

    async def propose(message, slot, value):
        rounds[0] += 1
        ballot = (rounds[0], host.name, host.incarnation)
        promises = await majority("prepare", slot, ballot, None)
        chosen = promises and (max(promises)[1] or value)
        message.reply(chosen if chosen and await majority("accept", slot, ballot, chosen) else None)

    for line in (await host.disk.read("log") if await host.disk.exists("log") else b"").splitlines():
        vote(*json.loads(line))
    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            phase, slot, *rest = message.body
            if phase == "propose":
                nursery.start_soon(propose, message, slot, *rest)
            elif rest[0] >= promised.get(slot, NEVER):
                if phase in logged:
                    await host.disk.append("log", json.dumps(message.body).encode() + b"\n")
                vote(*message.body)
                message.reply(accepted.get(slot, (NEVER, 0)))


class WriteOnce(Specification):
    initial = ()

    def step(self, state, call):
        slot, value, _via = call.argument
        slots = dict(state)
        if slots.setdefault(slot, value) != call.result and call.known:
            return Refusal("slot {} holds {}", slot, slots[slot])
        return tuple(sorted(slots.items()))


class Paxos(Scenario):
    hosts = dict.fromkeys(HOSTS, partial(paxos, logged=("prepare", "accept")))
    faults = faults.partitions() | faults.kills()
    properties = (Linearizable(WriteOnce()),)

    @operation(slot=range(8), value=unique, via=HOSTS)
    async def propose(self, client, slot, value, via):
        chosen = await client.request(via, ("propose", slot, value), timeout=0.5)
        if chosen is None:
            raise Unknown("no majority")
        return chosen


class ForgetsPromises(Paxos):
    hosts = dict.fromkeys(HOSTS, partial(paxos, logged=("accept",)))


def plans(*, slow=True):
    crash = PowerLoss(target="n1", duration=5.0)
    return [plan_bridge_restarts(1.0, "n2", crash, CLIENTS, Random(number), slow=slow) for number in range(40)]


def faults_of(steps):
    return [step.fault for step in steps if isinstance(step, Inject)]


def bridged(scenario, examples):
    """Return the schedules with a bridge partition among the first `examples`.  `faults.partitions` never draws one."""
    schedules = (generate(scenario, 0, number) for number in range(examples) if find_turn(scenario, 0, number).name == "bridge-restart")
    return [schedule for schedule in schedules if has_bridge(schedule)]


def has_bridge(schedule):
    return any(isinstance(fault, Partition) and fault.shape == "bridge" for fault in faults_of(schedule.actions))


def test_the_bridge_and_the_delay_last_beyond_the_last_call_and_only_the_bridge_restarts():
    for plan in plans():
        assert [step.at for step in plan] == sorted(step.at for step in plan)
        cut, delay, *restarts = faults_of(plan)
        assert (cut.target, cut.shape, type(delay)) == ("n2", "bridge", Delay)
        assert cut.duration == delay.duration > plan[-1].at
        assert set(restarts) == {PowerLoss(target="n2", duration=AT_ONCE)}


def test_in_some_plans_a_write_contends_with_writes_and_in_others_with_reads():
    first_two = [[step.changing for step in plan if isinstance(step, Intent)][:2] for plan in plans()]
    assert {tuple(pair) for pair in first_two} == {(True, True), (True, False)}


@pytest.mark.medium
def test_messages_are_not_delayed_where_the_faults_were_chosen():
    chosen = bridged(with_faults(Paxos, "partition,kill"), 100)
    assert {type(fault) for schedule in chosen for fault in faults_of(schedule.actions)} == {Partition, Kill}


@pytest.mark.medium
@pytest.mark.parametrize("scenario", [OneServer, with_faults(Paxos, "partition"), with_faults(Paxos, "kill")])
@pytest.mark.usefixtures("without_director")
def test_without_three_hosts_partitions_and_crashes_no_schedule_changes(scenario, monkeypatch):
    before = [generate(scenario, 1, number) for number in range(20)]
    monkeypatch.setattr(find_share("bridge-restart"), "share", 1)
    assert [generate(scenario, 1, number) for number in range(20)] == before


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_calls_on_one_key_go_to_different_hosts():
    pairs = [[action.arguments for action in schedule.actions if isinstance(action, Call)][:2] for schedule in bridged(Paxos, 400)]
    about_one_slot = [(one, other) for one, other in pairs if one["slot"] == other["slot"]]
    assert len(about_one_slot) > len(pairs) / 2
    assert sum(one["via"] != other["via"] for one, other in about_one_slot) > len(about_one_slot) / 2


@pytest.mark.medium
def test_the_shrinker_tries_bridges_for_a_failure_that_had_none():
    record = run(Schedule(Paxos.label(), 1, ()), Paxos)
    assert 5 < sum(has_bridge(generate_contention_prefix(record, Paxos, (), Random(number))) for number in range(40)) < 30


@pytest.mark.slow
def test_an_acceptor_that_forgets_its_promises_is_found_and_shrinks_to_a_few_actions():
    records = (run(schedule, ForgetsPromises) for schedule in bridged(ForgetsPromises, 2000))
    small = shrink(ForgetsPromises, next(record for record in records if record.failure is not None), budget=300).schedule
    assert any(isinstance(fault, Kill) for fault in faults_of(small.actions))
    assert len(small.actions) <= 6
    assert not has_noise(small)
    assert run(small, Paxos).failure is None


@pytest.mark.slow
def test_an_acceptor_that_logs_its_promises_survives_bridges():
    assert [schedule for schedule in bridged(Paxos, 1000) if run(schedule, Paxos).failure is not None] == []
