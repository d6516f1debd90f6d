"""Resampled schedules are small and valid, and never repeat a unique argument."""

from __future__ import annotations

from functools import cache
from itertools import pairwise
from typing import ClassVar

import msgspec
import pytest
from effort import effort
from killpoint.explore.sketch import far_apart, losses, probe
from replicated_register import ReplicatedRegister

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.explore.calibration import InjectionPoint
from killpoint.explore.generate import generate
from killpoint.explore.shrink import Shrinker, shrink
from killpoint.explore.shrink import runner as trials
from killpoint.explore.shrink.passes.search import PER_ACTION, TINY, _find_patience
from killpoint.explore.shrink.resample import (
    TRAIN,
    VOLLEY,
    Clues,
    InjectedFault,
    in_situation,
    named_calls,
    resample_schedule,
)
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties import Linearizable, Register
from killpoint.sim.fault import ANY
from killpoint.sim.faults import CompromiseKey, FaultMix, Kill, PowerLoss
from killpoint.sim.record import Record
from killpoint.sim.scenario.schedule_validation import find_unknown_names
from killpoint.sim.schedule import Boundary, Call, Inject, Noise, Schedule
from killpoint.sim.session import run

POINT = InjectionPoint("election", "follower", "killpoint", "raft-after-send")


@cache
def draw_whole() -> Schedule:
    schedules = (generate(CivicTrust, 1, number) for number in range(50))
    return next(schedule for schedule in schedules if len(schedule.actions) > 60 and schedule.noise)


def list_calls() -> tuple[Call, ...]:
    return tuple(action for action in draw_whole().actions if isinstance(action, Call))


async def counter(host: Host) -> None:
    """Keep the last number, but forget it for a while after every tenth message."""
    last, messages = 0, 0
    while True:
        message = await host.receive()
        messages += 1
        if message.body == "read":
            message.reply(0 if messages % 10 == 0 else last)
        else:
            last = message.body
            message.reply("done")


async def echo(host: Host) -> None:
    """Reply with the body of each message."""
    while True:
        message = await host.receive()
        message.reply(message.body)


def clues(count: int | None = None, *, named: tuple[Call, ...] = ()) -> Clues:
    whole = draw_whole()
    injected = tuple(InjectedFault(action, "n1", (POINT,)) for action in whole.actions if isinstance(action, Inject))
    return Clues(whole.replace(actions=whole.actions[:count]), named, injected, list_calls(), 7)


@pytest.mark.medium
@pytest.mark.parametrize("count", [2, 5, 60])
@pytest.mark.parametrize("has_named", [False, True], ids=["nothing named", "calls named"])
def test_a_resampled_schedule_is_small_valid_and_deterministic(count: int, has_named: bool) -> None:
    named = list_calls()[-3:] if has_named else ()
    told = clues(count, named=named)
    aimed, quiet, sizes = 0, 0, set()
    for number in range(200):
        drawn = resample_schedule(told, CivicTrust, number)
        assert drawn == resample_schedule(told, CivicTrust, number)
        assert list(find_unknown_names(drawn, CivicTrust)) == []
        assert [action.at for action in drawn.actions] == sorted(action.at for action in drawn.actions)
        assert drawn.actions[0].at >= 0.0
        aimed += any(isinstance(a, Inject) and a.boundary == Boundary("follower", "raft-after-send", 1, "election") for a in drawn.actions)
        quiet += not drawn.noise
        sizes.add(len(drawn.actions))
    assert aimed > 15
    assert 50 < quiet < 150
    assert max(sizes) <= (count if count <= 2 else max(count, TRAIN + 4))
    assert min(sizes) == 1


class Locked(Scenario):
    """Three hosts of one program, and one of another."""

    hosts: ClassVar = dict.fromkeys(("n1", "n2", "n3"), counter) | {"lock": echo}

    @operation(key=("x", "y"), value=unique)
    async def put(self, client: Client, key: str, value: int) -> None:
        await client.request("n1", value)

    @operation(key=("x", "y"))
    async def get(self, client: Client, key: str) -> int:
        return await client.request("n1", "read")


def test_spaced_faults_hit_each_program_equally_often() -> None:
    kills = [Inject(0.1 * number, Kill(target=f"n{number % 3 + 1}")) for number in range(70)] + [Inject(8.0, Kill(target="lock"))]
    injected = tuple(InjectedFault(kill, kill.fault.target, ()) for kill in kills)
    named = Call(7.0, "c1", "put", {"key": "x", "value": 3}), Call(9.0, "c1", "get", {"key": "y"})
    told = Clues(Schedule("Locked", seed=1, actions=(*kills, *named)), named, injected, named, 1)
    struck = []
    for number in range(100):
        drawn = far_apart(told, Locked, number)
        assert drawn == far_apart(told, Locked, number)
        assert list(find_unknown_names(drawn, Locked)) == []
        faults = [action for action in drawn.actions if isinstance(action, Inject)]
        assert 3 <= len(faults) <= 7
        assert all(later.at - sooner.at >= 0.099 for sooner, later in pairwise(faults))
        calls = [action for action in drawn.actions if isinstance(action, Call)]
        assert {call.arguments["key"] for call in calls} == {"y"}, "all calls share the decisive call's arguments"
        assert all(sooner.client != later.client for sooner, later in pairwise(calls)), "a busy client cannot call"
        struck += [fault.fault.target for fault in faults]
    assert 0.4 < struck.count("lock") / len(struck) < 0.6


@pytest.mark.medium
def test_the_train_template_repeats_the_decisive_call_and_sometimes_a_fault() -> None:
    decisive = Call(3.0, "c1", "audit")
    lengths = set()
    for number in range(30):
        drawn = probe(clues(named=(list_calls()[0], decisive)), CivicTrust, number)
        train = [action for action in drawn.actions if isinstance(action, Call) and action.operation == "audit"]
        struck = [action for action in drawn.actions if isinstance(action, Inject)]
        assert {call.client for call in train} == set(CivicTrust.client_names())
        assert len({call.at for call in train}) == len(train)
        assert len(struck) in ((1, 2) if len(train) == TRAIN else (VOLLEY,))
        lengths.add(len(train))
    assert lengths == {TRAIN, VOLLEY}


def documents(schedule: Schedule) -> list[object]:
    return [a.arguments["document"] for a in schedule.actions if isinstance(a, Call) and a.operation == "issue"]


@pytest.mark.medium
def test_repeated_resampling_keeps_unique_arguments_unique() -> None:
    """Otherwise the shrinker itself could cause a duplicate."""
    issues = tuple(call for call in list_calls() if call.operation == "issue")
    told = clues(named=issues[-3:])
    for number in range(100):
        drawn = probe(told, CivicTrust, number)
        calls = tuple(action for action in drawn.actions if isinstance(action, Call) and action.operation == "issue")
        again = probe(msgspec.structs.replace(told, schedule=drawn, named=calls[-3:]), CivicTrust, number + 1)
        for schedule in (drawn, again, resample_schedule(clues(), CivicTrust, number)):
            assert len(documents(schedule)) == len(set(documents(schedule)))
        assert len(documents(again)) >= VOLLEY


class Counting(Scenario):
    """A counter that applies each request once, and whose reads are sometimes stale."""

    hosts: ClassVar = {"n1": counter}
    faults = faults.pauses()
    properties: ClassVar = [Linearizable(Register(initial_value=0))]

    @operation(request=unique)
    async def write(self, client: Client, request: int) -> None:
        await client.request("n1", request, timeout=1.0)

    @operation()
    async def read(self, client: Client) -> object:
        return await client.request("n1", "read", timeout=1.0)


@pytest.mark.slow
def test_no_shrinking_candidate_repeats_a_unique_argument(monkeypatch: pytest.MonkeyPatch) -> None:
    tried = 0
    failing = trials.CandidateRunner.reproduce

    def watched(self, schedule, **named):
        nonlocal tried
        tried += 1
        values = [action.arguments["request"] for action in schedule.actions if isinstance(action, Call) and action.arguments]
        assert len(values) == len(set(values))
        if self.runs < 200:
            return failing(self, schedule, **named)
        self.count_run()  # reject later candidates without a run, so that every pass is reached at little cost
        return None

    monkeypatch.setattr(trials.CandidateRunner, "reproduce", watched)
    for seed in range(effort(1, 10)):
        records = (run(generate(Counting, seed, number), Counting) for number in range(100))
        found = next(record for record in records if record.failure is not None and len(record.schedule.actions) > 60)
        shrink(Counting, found)
    assert tried > 1000


def test_an_aimed_fault_targets_the_role() -> None:
    injection = InjectedFault(Inject(0.3, PowerLoss(target="n1", keep="all")), "n1", (POINT,))
    there = Boundary("follower", "raft-after-send", 1, "election")
    assert in_situation(injection, POINT) == Inject(0.3, PowerLoss(target="follower", keep="all"), there)
    alone = in_situation(injection, InjectionPoint("", "", "message", "send"))
    assert alone == Inject(0.3, PowerLoss(target="n1", keep="all"), Boundary("n1", "send"))
    theft = in_situation(InjectedFault(Inject(0.3, CompromiseKey(issuer="court")), "n1", ()), POINT)
    assert theft.fault == CompromiseKey(issuer="court")
    twice = Clues(draw_whole(), (), (injection, injection, InjectedFault(Inject(0.4, Kill(target="n1")), "n1", (POINT,))), (), 1)
    assert [type(action.fault) for action in twice.situations()] == [Kill, PowerLoss]


def failing(scenario: type[Scenario]) -> Record:
    records = (run(generate(scenario, 3, number), scenario) for number in range(300))
    return next(record for record in records if record.failure is not None)


def test_the_evidence_names_the_calls_of_its_operations_the_decisive_one_last() -> None:
    record = failing(ReplicatedRegister)
    named = named_calls(record)
    assert record.failure is not None
    assert record.failure.evidence is not None
    decisive = record.history.operation(record.failure.evidence.operations[-1])
    assert (named[-1].operation, named[-1].client) == (decisive.function, decisive.process.partition(".")[0])
    assert 1 < len(named) <= len(record.failure.evidence.operations)
    assert named_calls(run(Schedule(ReplicatedRegister.label(), seed=1), ReplicatedRegister)) == ()


@pytest.mark.medium
@pytest.mark.parametrize(("unnamed", "patience"), [((), TINY), ((Call(0.3, "c2", "write", {"value": 2}),), 4 * PER_ACTION)])
def test_only_a_tiny_failure_gets_a_brief_search(unnamed: tuple[Call, ...], patience: int) -> None:
    record = shrink(ReplicatedRegister, failing(ReplicatedRegister)).record
    assert len(record.schedule.actions) == 3
    record = run(record.schedule.replace(actions=record.schedule.actions + unnamed), ReplicatedRegister)
    assert _find_patience(Shrinker(ReplicatedRegister, record), 0) == patience


class NoFaults(ReplicatedRegister):
    """A scenario without faults."""

    faults: ClassVar = FaultMix()


def test_a_scenario_without_faults_can_be_resampled() -> None:
    plain = Schedule(NoFaults.label(), seed=1, actions=(Call(0.1, "c1", "write", {"value": 1}), Call(0.2, "c1", "read")) * 4)
    calls = tuple(action for action in plain.actions if isinstance(action, Call))
    for named in ((), calls[:2]):
        told = Clues(plain, named, (), calls, 1)
        for number in range(100):
            drawn = resample_schedule(told, NoFaults, number)
            assert all(isinstance(action, Call) for action in drawn.actions)
            assert drawn.noise == Noise()


def test_a_torn_write_is_drawn_without_the_surrounding_crashes() -> None:
    calls = tuple(Call(0.3 * place, "c1", "write", {"value": place}) for place in range(1, 9))
    idle = InjectedFault(Inject(2.0, PowerLoss(target="n1")), "n1", ())
    torn = InjectedFault(Inject(1.25, PowerLoss(target=ANY, keep="subset:7")), "n1", (), idle=False)
    schedule = Schedule("it", 1, (*calls[:4], torn.action, *calls[4:6], idle.action, *calls[6:]), noise=Noise(disk=3.0))
    found = list(losses(Clues(schedule, (), (torn, idle), calls, 1)))
    assert len(found) < 100
    for drawn in found:
        assert not drawn.noise
        (loss,) = (action for action in drawn.actions if isinstance(action, Inject) and isinstance(action.fault, PowerLoss))
        assert loss.boundary in [Boundary("n1", "disk:unsynced", ordinal) for ordinal in range(1, 5)]
        assert [call.arguments["value"] for call in drawn.actions if isinstance(call, Call)] == [1, 2, 3, 4, 5, 6]
    assert list(losses(Clues(schedule, (), (idle,), calls, 1))) == []
