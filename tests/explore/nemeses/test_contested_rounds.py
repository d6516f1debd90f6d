"""The default search gives contested rounds and contested elections a fixed part of its work."""

import pytest
from test_bridge_restart import Paxos

from benchmarks.systems.textbook.design import election_votes
from killpoint.explore.campaign import search
from killpoint.explore.campaign.coverage import make_empty_tally
from killpoint.explore.catalog import find_scenario
from killpoint.explore.generate import generate_named
from killpoint.sim.schedule import QUORUM_SAFE


def count_work(scenario, examples):
    tally = make_empty_tally(scenario)
    assert search(scenario, seed=1, examples=examples, each=lambda _number, record: tally.add(record)) is None
    return tally, {name: work / sum(tally.work.values()) for name, work in tally.work.items()}


@pytest.mark.medium
def test_colliding_rounds_get_about_a_fifth_of_the_work():
    _, shares = count_work(Paxos, 300)
    assert 0.12 < shares["bridge-restart"] + shares["quorum-contention"] < 0.3


@pytest.mark.smoke
def test_a_correct_election_passes_and_the_summary_shows_the_allotment():
    tally, shares = count_work(election_votes.Good, 100)
    assert 0.3 < shares["contested-elections"] < 0.6
    assert f"contested-elections {shares['contested-elections']:.0%}" in tally.describe_work()


@pytest.mark.smoke
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_the_default_search_finds_a_vote_that_is_counted_twice(seed):
    assert search(election_votes.Bad, seed=seed, examples=150).failure.name.startswith("Agreement")


@pytest.mark.medium
def test_contested_elections_keep_the_budget_and_need_a_leader_if_there_are_operations():
    drawn = generate_named(election_votes.Good, 1, 0, nemesis="contested-elections", budget=QUORUM_SAFE)
    assert (drawn.nemeses[0], drawn.schedule.budget) == ("contested-elections", QUORUM_SAFE)
    assert "contested-elections" not in generate_named(Paxos, 1, 0, nemesis="contested-elections,poisson").nemeses


@pytest.mark.smoke
def test_two_candidates_that_share_a_restarting_voter_show_a_forgotten_vote():
    civictrust = find_scenario("civictrust")
    assert search(civictrust, seed=1, examples=12, nemesis="contested-elections", mutant="vote-not-persisted").failure
    assert search(civictrust, seed=1, examples=12, nemesis="contested-elections") is None
