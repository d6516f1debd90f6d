"""In some schedules every broadcast reaches only a majority, which exposes protocols that rely on all hosts receiving it."""

from functools import partial
from itertools import groupby
from random import Random

import pytest
import trio
from explore_scenarios import OneServer

from killpoint import Scenario, Unknown, faults, operation, unique
from killpoint.explore.catalog import with_faults
from killpoint.explore.generate import generate, generate_named
from killpoint.explore.nemeses.default import find_share
from killpoint.explore.nemeses.plans import Intent
from killpoint.explore.nemeses.quorum_contention import LEAST, MOST, draw_lateness, plan_contention
from killpoint.explore.shrink import shrink
from killpoint.explore.shrink.evolve import Population
from killpoint.explore.shrink.ordering import has_noise
from killpoint.properties import Linearizable, Refusal, Specification
from killpoint.sim.faults import PartialBroadcast
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

HOSTS = ("n1", "n2", "n3")
NEVER = (0, "")


async def paxos(host, *, accept_promises):
    """Proposer and acceptor of single-decree Paxos for each slot.  State is in memory, so hosts must not crash."""
    promised, accepted, rounds = {}, {}, {}

    def vote(phase, slot, ballot, value):
        rounds[slot] = max(rounds.get(slot, 0), ballot[0])
        if ballot < promised.get(slot, NEVER):
            return None
        if phase == "prepare" or accept_promises:
            promised[slot] = ballot
        if phase == "accept":
            accepted[slot] = (ballot, value)
        return accepted.get(slot, (NEVER, 0))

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
        for _ in range(3):
            rounds[slot] = rounds.get(slot, 0) + 1
            ballot = (rounds[slot], host.name)
            if promises := await majority("prepare", slot, ballot, None):
                chosen = max(promises)[1] or value
                if await majority("accept", slot, ballot, chosen):
                    return message.reply(chosen)
        return message.reply(None)

    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            if message.body[0] == "propose":
                nursery.start_soon(propose, message, *message.body[1:])
            else:
                message.reply(vote(*message.body))


class WriteOnce(Specification):
    initial = ()

    def step(self, state, call):
        slot, value = call.argument
        slots = dict(state)
        if slots.setdefault(slot, value) != call.result and call.known:
            return Refusal("slot {} holds {}", slot, slots[slot])
        return tuple(sorted(slots.items()))


class Paxos(Scenario):
    hosts = dict.fromkeys(HOSTS, partial(paxos, accept_promises=True))
    faults = faults.partitions()
    properties = (Linearizable(WriteOnce()),)

    @operation(slot=range(8), value=unique)
    async def propose(self, client, slot, value):
        chosen = await client.request(client.random.choice(HOSTS), ("propose", slot, value), timeout=1.5)
        if chosen is None:
            raise Unknown("no majority")
        return chosen


class AcceptDoesNotPromise(Paxos):
    hosts = dict.fromkeys(HOSTS, partial(paxos, accept_promises=False))


def partial_faults(scenario):
    """Return those that the background nemesis adds.  `quorum-contention` has its own."""
    drawn = [generate_named(scenario, 3, number) for number in range(120)]
    actions = [action for each in drawn if "quorum-contention" not in each.nemeses for action in each.schedule.actions]
    return [action.fault for action in actions if isinstance(action, Inject) and isinstance(action.fault, PartialBroadcast)]


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_a_share_of_the_schedules_has_partial_broadcasts():
    found = partial_faults(Paxos)
    others = sum("quorum-contention" not in generate_named(Paxos, 3, number).nemeses for number in range(120))
    assert find_share("partial-broadcasts").share / 2 < len(found) / others < find_share("partial-broadcasts").share * 2
    assert all(LEAST <= fault.seconds <= MOST for fault in found)


@pytest.mark.medium
@pytest.mark.usefixtures("without_director")
def test_no_broadcast_is_partial_with_one_server_or_where_other_faults_or_none_were_chosen():
    assert partial_faults(OneServer) == []
    assert partial_faults(with_faults(Paxos, "pause")) == []
    assert partial_faults(type("Undisturbed", (Paxos,), {"faults": faults.FaultMix()})) == []


def test_a_short_recovery_phase_limits_how_late_broadcasts_are():
    assert max(draw_lateness(0.3, Random(number)) for number in range(50)) == 0.1


def contentions():
    return [plan_contention(1.0, ("c1", "c2", "c3"), 0.1, 1.5, Random(number)) for number in range(40)]


def test_clients_write_one_key_and_read_after_the_broadcasts_arrive():
    for plan in contentions():
        assert [step.at for step in plan] == sorted(step.at for step in plan)
        for _, group in groupby((step for step in plan if isinstance(step, Intent)), key=lambda call: call.subject):
            calls = list(group)
            writes, reads = [call for call in calls if call.changing], [call for call in calls if not call.changing]
            assert len({call.client for call in writes}) == len(writes) >= 2
            assert reads[0].at - writes[-1].at >= 0.2


def test_some_plans_repeat_messages_after_the_next_broadcast_and_early_in_the_recovery_phase():
    copies = [step.fault.seconds for plan in contentions() for step in plan if isinstance(step, Inject)]
    assert 10 < len(copies) < 30
    assert all(0.2 <= seconds <= 0.5 for seconds in copies)


@pytest.mark.medium
def test_the_shrinker_tries_contention_under_partial_broadcasts_for_a_failure_that_had_none():
    calls = tuple(Call(0.1 * number, "c1", "propose", {"slot": 0, "value": number}) for number in range(1, 9))
    population = Population(run(Schedule(Paxos.label(), 1, calls), Paxos), Paxos, (), 0)
    candidates = [population.propose()[1] for _ in range(300)]
    fresh = [one for one in candidates if len({action.client for action in one.actions if isinstance(action, Call)}) == 3]
    partly = [one for one in fresh if any(isinstance(getattr(action, "fault", None), PartialBroadcast) for action in one.actions)]
    assert len(partly) > len(fresh) / 3


def failures(scenario, examples):
    """Yield the failing runs among the first `examples` schedules, skipping schedules without partial broadcasts."""
    records = (
        run(generate(scenario, 0, number, nemesis="quorum-contention,partial-broadcasts"), scenario) for number in range(examples // 6)
    )
    return (record for record in records if record.failure is not None)


@pytest.mark.slow
def test_an_acceptor_that_does_not_promise_when_it_accepts_is_found_and_shrinks_to_a_few_actions():
    small = shrink(AcceptDoesNotPromise, next(failures(AcceptDoesNotPromise, 1500))).schedule
    assert [type(action.fault) for action in small.actions if isinstance(action, Inject)] == [PartialBroadcast]
    assert len(small.actions) <= 4
    assert not has_noise(small)
    assert run(small, Paxos).failure is None


@pytest.mark.slow
def test_correct_paxos_survives_bare_quorums():
    assert list(failures(Paxos, 400)) == []
