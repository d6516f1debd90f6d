"""Directed schedules are the same in workers, after resuming, in samples and in the determinism check."""

import json
from pathlib import Path

import pytest
from hypothesis import find, settings
from replicated_register import ReplicatedRegister

import killpoint
from killpoint.cli import main
from killpoint.explore.campaign import search
from killpoint.explore.catalog import find_scenario, with_faults
from killpoint.explore.determinism.compare import check_determinism
from killpoint.explore.generate import generate_named
from killpoint.explore.nemeses.default import is_directed
from killpoint.sim.session import run
from killpoint.strategies import schedules

PLANTED = Path(__file__).parents[1] / "planted"
REFERENCE = f"{Path(__file__).parents[3] / 'benchmarks/systems/protocols/quorum_register.py'}:QuorumRegister"


def list_digests(first, examples):
    digests = []
    scenario = find_scenario(REFERENCE)
    search(scenario, seed=1, first=first, examples=examples, nemesis="hand-overs", each=lambda _, record: digests.append(record.digest))
    return digests


def find_directed_number(scenario):
    return next(number for number in range(100) if is_directed(scenario, number))


@pytest.mark.medium
def test_a_resumed_search_makes_the_same_runs():
    assert list_digests(2, 3) == list_digests(0, 3)[2:]


@pytest.mark.slow
def test_workers_make_the_same_runs(capsys, tmp_path):
    tallies = []
    for jobs in ("1", "2"):
        assert main(["explore", REFERENCE, "--seed", "1", "--examples", "16", "--jobs", jobs, "--out", str(tmp_path), "--json"]) == 0
        tallies.append(json.loads(capsys.readouterr().out)["summary"])
    alone, together = tallies
    assert alone["nemeses"]["hand-overs"] > 0
    for name in ("nemeses", "struck", "operations", "boundaries", "failover"):
        assert alone[name] == together[name]


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
def test_a_sample_has_the_runs_of_a_search(jobs):
    sample = killpoint.sample(REFERENCE, runs=4, seed=1, nemesis="hand-overs", jobs=jobs, progress=False)
    assert [sample.run(number).digest for number in range(4)] == list_digests(0, 4)
    assert list(sample.runs["digest"]) == list_digests(0, 4)


@pytest.mark.slow
def test_hypothesis_shrinks_a_directed_schedule():
    def fails(schedule):
        return run(schedule, ReplicatedRegister).failure is not None

    found = find(schedules(ReplicatedRegister, nemesis="hand-overs"), fails, settings=settings(database=None, derandomize=True))
    for position in range(len(found.actions)):
        assert not fails(found.replace(actions=found.actions[:position] + found.actions[position + 1 :]))


@pytest.mark.slow
def test_the_determinism_check_runs_the_directed_schedules_of_a_search():
    scenario = find_scenario(REFERENCE)
    number = find_directed_number(scenario)
    report = check_determinism(REFERENCE, schedules=1, first=number)
    assert (report.compared, report.differing) == (1, ())
    assert set(report.struck) == {strike.fault for strike in generate_named(scenario, 0, number).record.strikes if strike.struck}


@pytest.mark.slow
def test_a_difference_that_changes_a_directed_schedule_is_traced_to_its_cause(tmp_path):
    source = tmp_path / "hashing.py"
    delay = "await trio.sleep(hash('a') % 1000 / 1e5); message.reply("
    source.write_text((PLANTED / "set_of_strings.py").read_text().replace("message.reply(", delay) + "import trio\n")
    reference = f"{source}:SetOfStrings"
    number = find_directed_number(with_faults(find_scenario(reference), "pause"))
    found = check_determinism(reference, schedules=1, first=number, faults="pause").divergence
    assert found.cause.startswith("the hash seed")
    assert found.left != found.right
