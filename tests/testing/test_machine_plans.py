"""The number of a free run selects the rules that it prefers, and reserves steps for the user's rules."""

import sys
from collections import Counter

import pytest
from hypothesis import Phase, settings
from hypothesis.database import InMemoryExampleDatabase
from hypothesis.stateful import initialize, invariant, rule
from small_systems import Correct

from killpoint import ClusterMachine
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Available
from killpoint.testing.machines.search import allotment
from killpoint.testing.machines.standard.cluster_strategies import NUMBERS


def explore(kind, examples, seed_source="killpoint", **values):
    kind.TestCase.settings = settings(settings.get_profile("default"), **{"database": None} | values)
    with use(ExploreOptions(seed=1, seed_source=seed_source, examples=examples)):
        kind.TestCase("runTest").runTest()


class Free(ClusterMachine):
    follow_schedule = None


@pytest.fixture
def only_free(monkeypatch):
    """Leave out the aimed runs, which `test_aimed_faults.py` covers."""
    monkeypatch.setattr(allotment, "_IN_PLACE_OF_CALLS", {allotment.FREE: 1})


def watch(system, examples, base=Free, **values):
    """Return the finished machine of each run of a search."""
    runs = []

    class Watched(base):
        scenario = system

        def __init__(self):
            super().__init__()
            self.counts = Counter()

        @rule()
        def own(self):
            self.counts["own"] += 1

        @invariant()
        def count_steps(self):
            self.counts["steps"] += 1

        def teardown(self):
            self.header = self.cluster.schedule
            self.steps = self.counts["steps"]  # the recovery phase checks the invariant too
            if sys.exception() is None:  # Hypothesis discards an example in which it has disabled every possible rule
                runs.append(self)

    explore(Watched, examples, **values)
    return runs


@pytest.mark.medium
def test_runs_count_up_and_share_their_steps_between_the_user_and_the_nemeses(only_free):
    runs = watch(Correct, 33)
    assert [state.header.seed % NUMBERS for state in runs] == list(range(33))
    assert sum(state.counts["own"] for state in runs[1:]) > sum(state.steps for state in runs[1:]) / 5
    assert sum(bool(state._kp_phases) for state in runs[1::2]) >= 14
    assert not any(state._kp_phases for state in runs[::2])
    assert max(state._kp_phases for state in runs) < 32
    assert [state.steps for state in runs[1:3]] == [15, 50]


@pytest.mark.slow
def test_the_first_long_run_has_the_same_number_as_in_a_search(only_free):
    assert [number for number, state in enumerate(watch(Correct, 33)) if "long-runs" in state._kp_nemeses] == [32]


@pytest.mark.medium
def test_a_step_count_applies_to_every_run():
    assert [state.steps for state in watch(Correct, 3, stateful_step_count=20)[1:]] == [20, 20]


@pytest.mark.medium
def test_the_run_with_lagging_hosts_has_the_budget_and_the_settings_that_it_needs(only_free):
    class Promising(Correct):
        settings = {"snapshot_every": tuple(range(100, 0, -1))}  # noqa: RUF012
        liveness = (Available(within=30),)

    runs = watch(Promising, 11, stateful_step_count=2)
    assert [number for number, state in enumerate(runs) if "lasting-fault" in state._kp_nemeses] == [6, 10]
    assert (runs[10].header.budget, runs[10].header.settings) == ("quorum-safe", {"snapshot_every": 1})


@pytest.mark.medium
def test_a_machine_with_its_own_start_runs_all_examples_and_hands_over():
    class Fixed(ClusterMachine):
        @initialize()
        def start(self):
            super().start()

    runs = watch(Correct, 14, Fixed, stateful_step_count=20)
    assert len(runs) == 14
    assert any(state._kp_phases for state in runs)


@pytest.mark.medium
def test_the_example_database_repeats_a_failure_with_its_number(tmp_path, monkeypatch):
    class Late(Free):
        scenario = Correct

        @invariant()
        def is_not_the_fourth_run(self):
            assert self.cluster.schedule.seed % NUMBERS != 3, "the fourth run"

    values = {"seed_source": "default", "database": InMemoryExampleDatabase(), "phases": [Phase.reuse, Phase.generate]}
    for examples in (4, 1):
        folder = tmp_path / str(examples)  # so that only the database remembers
        folder.mkdir()
        monkeypatch.chdir(folder)
        with pytest.raises(AssertionError, match="the fourth run"):
            explore(Late, examples, **values)
