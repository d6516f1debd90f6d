"""Resampled schedules are small and valid, and never repeat a unique argument."""

from functools import cache
from typing import ClassVar

import pytest
from effort import effort
from replicated_register import ReplicatedRegister

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.explore.calibration import InjectionPoint
from killpoint.explore.generate import generate
from killpoint.explore.shrink import Shrinker, shrink
from killpoint.explore.shrink import runner as trials
from killpoint.explore.shrink.passes.search import PER_ACTION, TINY, _find_patience
from killpoint.explore.shrink.resample import (
    TRAIN,
    Clues,
    InjectedFault,
    in_situation,
    named_calls,
    resample_schedule,
)
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties import Linearizable, Register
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


def documents(schedule: Schedule) -> list[object]:
    return [a.arguments["document"] for a in schedule.actions if isinstance(a, Call) and a.operation == "issue"]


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
