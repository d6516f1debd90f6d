"""Test the candidates of the shrinker's evolutionary search, and failures that no deletion makes smaller."""

from random import Random

import pytest
from explore_scenarios import Forgetful, OneServer, Rough

from killpoint import operation, unique
from killpoint.explore.catalog import find_scenario, with_faults
from killpoint.explore.generate import calibrate, generate
from killpoint.explore.shrink import Shrinker
from killpoint.explore.shrink.evolve import Population
from killpoint.explore.shrink.mutations import mutate_without_noise, other_calls
from killpoint.explore.shrink.ordering import has_noise, load
from killpoint.explore.shrink.runner import _run_until_recovery
from killpoint.model.civictrust.scenario import CivicTrust
from killpoint.properties import Linearizable, Register
from killpoint.sim import codec
from killpoint.sim.faults import Kill, Pause
from killpoint.sim.scenario.schedule_validation import find_unknown_names
from killpoint.sim.schedule import Boundary, Call, DiskNoise, Inject, Noise, Schedule
from killpoint.sim.session import run

WRITE, READ = Call(0.1, "c1", "write", {"value": 1}), Call(1.0, "c1", "read")
KILL = Inject(0.3, Kill(target="n1", duration=0.1))


def proposed(schedule, scenario, number=0):
    population = Population(run(schedule, scenario), scenario, calibrate(scenario).points, number)
    return [population.propose()[1] for _ in range(200)]


@pytest.mark.smoke("only-noise")
@pytest.mark.slow
@pytest.mark.parametrize(
    "schedule",
    [
        Schedule("it", 1, (), noise=Noise(tasks=0.5)),
        Schedule("it", 1, (READ,), overrides=(DiskNoise("n1", 1, 0.01),)),
        Schedule("it", 1, (KILL, READ), noise=Noise(latency=20.0, loss=0.1)),
        None,
    ],
    ids=["only-noise", "one-decision", "noisy", "generated"],
)
def test_candidates_can_be_saved_and_read_again(schedule, tmp_path):
    for candidate in proposed(schedule or generate(Rough, 5, 1), Rough):
        assert list(find_unknown_names(candidate, Rough)) == []
        (tmp_path / "it.json").write_text(codec.encode(candidate))
        assert codec.read(tmp_path / "it.json").schedule == candidate


class Numbered(OneServer):
    @operation(value=unique)
    async def write(self, client, value):
        await client.request("n1", ("write", value), timeout=1.0)


def test_a_repeated_call_gets_unique_values_of_its_own():
    for candidate in proposed(Schedule("it", 1, (WRITE,), noise=Noise(latency=20.0)), Numbered):
        values = [action.arguments["value"] for action in candidate.actions if isinstance(action, Call) and action.arguments]
        assert len(values) == len(set(values))


@pytest.mark.slow
def test_a_search_is_repeatable_and_another_number_gives_another():
    schedule = generate(Rough, 5, 1)
    assert proposed(schedule, Rough) == proposed(schedule, Rough) != proposed(schedule, Rough, 1)


@pytest.mark.slow
def test_candidates_stay_within_the_chosen_faults_and_the_budget():
    scenario = with_faults(find_scenario("civictrust"), "pause")
    pauses = tuple(Inject(at, Pause(target="n1", duration=0.1)) for at in (0.5, 1.0, 1.5))
    candidates = proposed(Schedule("civictrust", 1, pauses), scenario)
    assert {type(action.fault) for one in candidates for action in one.actions if isinstance(action, Inject)} == {Pause}
    assert {one.budget for one in candidates} == {"quorum-safe"}


def test_noise_is_replaced_by_faults_with_the_same_effect():
    record = run(Schedule("it", 1, (WRITE, READ), noise=Noise(latency=20.0, disk=3.0)), OneServer)
    candidates = [mutate_without_noise(record, OneServer, (), Random(number)) for number in range(50)]
    assert not any(map(has_noise, candidates))
    assert {"delay", "slow-disk"} <= {action.fault.kind() for one in candidates for action in one.actions if isinstance(action, Inject)}


def test_a_slightly_larger_member_gets_its_turn_after_the_smallest():
    small = run(Schedule("it", 1, (WRITE, KILL, READ)), Forgetful)
    larger = run(Schedule("it", 1, (WRITE, KILL, Call(2.0, "c1", "read"))), Forgetful)
    population = Population(larger, Forgetful, (), 0)
    population.add(small)
    parents = [population.propose()[0].digest for _ in range(50)]
    assert parents[0] == small.digest
    assert larger.digest in parents


def test_a_run_that_skips_the_recovery_phase_fails_exactly_as_the_whole_run():
    schedule = Schedule("it", 1, (WRITE, KILL, READ))
    short, whole = _run_until_recovery(schedule, Forgetful), run(schedule, Forgetful)
    assert (short.digest, short.verdicts, short.schedule) == (whole.digest, whole.verdicts, whole.schedule)
    assert _run_until_recovery(schedule.replace(actions=(WRITE, READ)), Forgetful) is None


@pytest.mark.slow
def test_a_chain_of_kills_from_which_none_can_be_deleted_becomes_readable():
    scenario, sent = find_scenario("civictrust"), Boundary("leader", "raft-after-send")
    kills = [
        (0.0, 0.4, sent), (0.32, 0.4, None), (0.6, 0.0005, sent), (0.8, 0.4442, None), (0.96, 0.0005, sent), (1.0, 0.44, sent),
        (1.56, 0.1, None), (1.6, 0.0, Boundary("leader", "raft-after-commit")),
    ]  # fmt: skip
    actions = tuple(Inject(at, Kill(target="leader", duration=down), where) for at, down, where in kills)
    settings = {"batch": 1, "election_timeout": 0.16}
    schedule = Schedule("civictrust", 9, actions, settings=settings, mutant="prior-term-commit", budget="unlimited")
    for place in range(len(actions)):
        assert run(schedule.replace(actions=actions[:place] + actions[place + 1 :]), scenario).failure is None
    shrinker = Shrinker(scenario, run(schedule, scenario), budget=1500, stop=lambda: load(shrinker.best.schedule) <= 6)
    shrunk = shrinker.shrink()
    assert load(shrunk.schedule) <= 6
    assert run(shrunk.schedule, scenario).failure.name == "LeaderCompleteness"


async def buffering(host):
    """Moves its buffer to the archive when it has ten values or when asked to, but reads look at the buffer only."""
    buffer, archive = [], []
    while True:
        message = await host.receive()
        if message.body[0] == "write":
            buffer.append(message.body[1])
        if message.body[0] == "flush" or len(buffer) == 10:
            archive, buffer = archive + buffer, []
        message.reply(buffer[-1] if buffer and message.body[0] == "read" else None)


class Buffered(Numbered):
    hosts = {"n1": buffering}  # noqa: RUF012  # read only
    properties = (Linearizable(Register(), functions=("write", "read")),)

    @operation()
    async def flush(self, client):
        await client.request("n1", ("flush",), timeout=1.0)


@pytest.mark.slow
def test_many_calls_give_way_to_one_of_an_operation_that_the_failure_never_called():
    writes = [Call(round(0.1 * value, 1), "c1", "write", {"value": value}) for value in range(1, 11)]
    record = run(Schedule("it", 1, (*writes, Call(2.0, "c1", "read"))), Buffered)
    candidates = [other_calls(record, Buffered, (), Random(number)) for number in range(500)]
    assert all(list(find_unknown_names(candidate, Buffered)) == [] for candidate in candidates)
    smallest = min((candidate for candidate in candidates if run(candidate, Buffered).failure is not None), key=load)
    assert load(smallest) <= 6
    assert "flush" in [action.operation for action in smallest.actions]


@pytest.mark.medium
def test_many_changes_of_leader_are_tried_as_one_also_under_simpler_settings():
    away = [Inject(at, Pause(target="leader", duration=0.25)) for at in (1.0, 2.0, 3.0, 4.0)]
    struck = [Inject(one.at, Kill(target="any", duration=0.01), Boundary("any", "send")) for one in away]
    actions = (*sorted(away + struck, key=lambda action: action.at), Call(5.0, "c1", "issue", {"document": 1, "issuer": "court"}))
    schedule = Schedule("it", 1, actions, settings={"election_timeout": 0.16}, budget="unlimited")
    three = [one for one in proposed(schedule, CivicTrust) if len(one.actions) == 3 and one.actions[0].at == one.actions[1].at]
    rounds = [one for one in three if [getattr(action, "fault", None) for action in one.actions] == [away[0].fault, struck[0].fault, None]]
    assert len(rounds) > 20
    assert {one.settings["election_timeout"] for one in rounds} == {0.16, 0.3}
