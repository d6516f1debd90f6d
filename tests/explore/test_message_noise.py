"""A search does to messages only what the scenario's `message_noise` allows."""

# scenarios are declared as users do

import pytest
from hypothesis import settings

from killpoint import Call, ClusterMachine, Inject, Noise, Scenario, ScenarioError, Schedule, faults, operation, unique
from killpoint.explore.generate import generate
from killpoint.explore.nemeses.catalog import BUILT_IN
from killpoint.explore.shrink.runner import CandidateRunner
from killpoint.sim.session import run


async def serve(host):
    seen, last = set(), {}
    while True:
        message = await host.receive()
        if host.settings["forbids"] == "duplicate":
            assert (message.sender, message.body) not in seen
        if host.settings["forbids"] == "reorder" and (message.sender, message.body) not in seen:
            assert message.body > last.get(message.sender, 0)
            last[message.sender] = message.body
        seen.add((message.sender, message.body))


class Stream(Scenario):
    hosts = dict.fromkeys(("a", "b", "c"), serve)
    faults = faults.pauses()

    @operation(value=unique)
    async def send(self, client, value):
        for _ in range(2):
            client.memory["sent"] = client.memory.get("sent", 0) + 1
            for server in client.servers:
                client.send(server, client.memory["sent"])


def forbid(name, **members):
    allowed = [each for each in Scenario.message_noise if each != name]
    return type("Strict", (Stream,), {"settings": {"forbids": [name]}, "message_noise": allowed, **members})


def is_disturbed(scenario, name):
    records = (run(generate(scenario, 1, number), scenario) for number in range(40))
    return any(record.statistics.messages_dropped if name == "loss" else record.failure for record in records)


@pytest.mark.slow
@pytest.mark.parametrize("name", Scenario.message_noise)
def test_messages_suffer_only_what_is_listed(name):
    assert not is_disturbed(forbid(name), name)
    assert is_disturbed(forbid(name, message_noise=Scenario.message_noise), name)


@pytest.mark.medium
def test_no_built_in_nemesis_disturbs_a_reliable_network():
    scenario = forbid("duplicate", message_noise=(), faults=faults.kills() | faults.partitions() | faults.pauses())
    for name in BUILT_IN:
        for number in range(8):
            schedule = generate(scenario, 1, number, nemesis=name)
            kinds = {action.fault.kind() for action in schedule.actions if isinstance(action, Inject)}
            assert kinds.isdisjoint({"loss", "duplicate", "reorder", "delay", "partial-broadcast"}), name
            assert schedule.noise.loss == schedule.noise.duplicate == schedule.noise.reorder == schedule.noise.latency == 0, name


def test_the_faults_of_the_mix_still_strike():
    assert is_disturbed(forbid("duplicate", faults=faults.duplicates()), "duplicate")


def test_the_shrinker_keeps_the_duplicates_of_the_original_and_adds_no_others():
    scenario = forbid("duplicate")
    call = Call(0.1, "c1", "send", {"value": 1})
    by_noise = Schedule("Strict", 0, (call,), noise=Noise(duplicate=1.0))
    by_fault = Schedule("Strict", 0, (Inject(0.0, faults.Duplicate(target="a", rate=1.0)), call))
    for original, other in [(by_noise, by_fault), (by_fault, by_noise)]:
        runner = CandidateRunner(scenario, run(original, scenario), budget=9, each=lambda: None, stop=lambda: False)
        assert runner.reproduce(original) is not None
        assert runner.reproduce(other) is None


class OnceMachine(ClusterMachine):
    scenario = forbid("duplicate")


@pytest.mark.smoke
@pytest.mark.slow
def test_a_machine_never_duplicates():
    OnceMachine.TestCase.settings = settings(max_examples=10, derandomize=True, deadline=None)
    OnceMachine.TestCase("runTest").runTest()


@pytest.mark.parametrize("names", ["loss", ["duplicates"], False])
def test_an_unknown_name_is_refused(names):
    with pytest.raises(ScenarioError, match="`message_noise` is a list with any of 'loss', 'duplicate', 'reorder'"):
        generate(forbid("loss", message_noise=names), 1, 0)
