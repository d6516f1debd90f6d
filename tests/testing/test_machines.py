"""Machines run their users' rules and invariants, and honour Hypothesis's settings."""

import re
import shutil
import unittest
from pathlib import Path

import pytest
from hypothesis import Phase, given, seed, settings, target
from hypothesis import strategies as st
from hypothesis.database import InMemoryExampleDatabase
from hypothesis.stateful import Bundle, initialize, invariant, precondition, rule, run_state_machine_as_test
from small_systems import Correct, Forgetful, StaleReads, Stuck

import killpoint
from killpoint import Cluster, ClusterMachine, KillpointWarning, PropertyFailedError, faults, machine
from killpoint.explore.generate import generate
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.properties import Compose, Durable, Linearizable, NoDuplicates, Progress, Register
from killpoint.sim.scenario import ScenarioError
from killpoint.strategies import schedules
from killpoint.testing.errors import NeverHeldError, UndecidedError

PLAIN = settings.get_profile("default")
"""The parent of all settings here, so that the profile that Hypothesis loads in CI changes nothing."""


def own(**values):
    return settings(PLAIN, **{"database": None} | values)


def run_test(kind, **options):
    chosen = ExploreOptions(**options)
    with use(chosen):
        kind.TestCase("runTest").runTest()
    return chosen.notes


def failure(kind, error=PropertyFailedError, **options):
    with pytest.raises(error) as caught:
        run_test(kind, **options)
    return caught.value


def text_of(error):
    return "\n".join([str(error), *getattr(error, "__notes__", ())])


def count(notes):
    return int(notes["summary"].split()[0].replace(",", ""))


@pytest.fixture(autouse=True)
def short_shrinking(monkeypatch):
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 60)


class Steps(ClusterMachine):
    scenario = Correct


class Watched(machine(Correct)):
    @invariant()
    def time_is_not_negative(self):
        assert self.cluster.now >= 0


# -- shrinking --------------------------------------------------------------------------------------


class StaleSteps(ClusterMachine):
    scenario = StaleReads


class InterruptedTestError(BaseException):
    pass


@pytest.mark.smoke
def test_a_violation_is_saved_before_it_is_shrunk_and_the_next_test_replays_it():
    def interrupt(line):
        assert "while it is being shrunk" in line
        raise InterruptedTestError

    with pytest.raises(InterruptedTestError):
        run_test(StaleSteps, seed=1, examples=100, tell=interrupt)
    (path,) = Path(".killpoint").glob("*.unshrunk.json")
    assert killpoint.load(path).record.failure is not None
    assert "Tried:" not in text_of(failure(StaleSteps, seed=2, examples=1))
    assert not path.exists()


@pytest.mark.medium
def test_shrinking_a_free_run_stops_at_the_default_limit_and_the_first_file_is_removed(monkeypatch):
    class Free(StaleSteps):
        follow_schedule = None

    monkeypatch.delenv("KILLPOINT_SHRINKING")
    monkeypatch.setattr("killpoint.explore.findings.finding.LIMIT", 1e-9)
    assert "reached the time limit" in str(failure(Free, seed=1, examples=100))
    assert list(Path(".killpoint").glob("*.json"))
    assert not list(Path(".killpoint").glob("*.unshrunk.json"))


@pytest.mark.medium
def test_the_failure_of_an_invariant_is_announced_once():
    class Impatient(Steps):
        @invariant()
        def no_time_passes(self):
            assert self.cluster.now < 1, "too late"

    lines = []
    failure(Impatient, AssertionError, seed=1, tell=lines.append)
    (line,) = lines
    assert re.match(r"A failure was found and is saved in .*\n    no_time_passes: AssertionError at .*: too late", line)


# -- distinct runs ----------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("kind", [machine(Correct), Watched, Steps], ids=["numbered", "own invariant", "cluster machine"])
def test_at_least_95_percent_of_the_examples_are_distinct_runs(kind, monkeypatch):
    digests = []
    monkeypatch.setattr("killpoint.testing.machines.search.progress.Progress.add", spy(digests))
    run_test(kind, examples=100, seed=1)
    assert len(digests) == 100
    assert len(set(digests)) >= 95


def spy(digests):
    from killpoint.testing.machines.search.progress import Progress

    add = Progress.add
    return lambda self, record: (digests.append(record.digest), add(self, record))


@pytest.mark.medium
def test_a_seed_gives_the_schedules_that_explore_gives(monkeypatch):
    digests = []
    monkeypatch.setattr("killpoint.testing.machines.search.progress.Progress.add", spy(digests))
    run_test(machine(Correct), examples=12, seed=7)
    assert digests == [Cluster.from_schedule(Correct, generate(Correct, 7, number))._kp_finish().digest for number in range(12)]


@pytest.mark.medium
def test_a_helper_method_does_not_change_the_schedules_of_a_seed(monkeypatch):
    class Helped(machine(Correct)):
        def describe(self):
            return "helped"

        def __repr__(self):
            return self.describe()

    digests = []
    monkeypatch.setattr("killpoint.testing.machines.search.progress.Progress.add", spy(digests))
    run_test(machine(Correct), examples=3, seed=7)
    run_test(Helped, examples=3, seed=7)
    assert digests[:3] == digests[3:]


@pytest.mark.medium
@pytest.mark.parametrize(
    ("name", "decorate"),
    [("mine", rule()), ("mine", initialize()), ("mine", invariant()), ("__init__", None), ("teardown", None), ("check_invariants", None)],
    ids=["rule", "initialize", "invariant", "init", "teardown", "check"],
)
def test_every_method_that_hypothesis_would_call_is_called_also_from_a_mixin(name, decorate):
    def method(self, *arguments):
        raise KeyError("called")

    def step(self):
        method(self)

    mixin = type("Mixin", (), {name: method if decorate is None else decorate(step)})
    kind = own(phases=[Phase.generate])(type("Mixed", (mixin, machine(Correct)), {}))
    assert "called" in str(failure(kind, KeyError, examples=5, seed=1))


# -- own rules and invariants -----------------------------------------------------------------------


@pytest.mark.slow
def test_an_invariant_of_a_subclass_is_checked_after_every_action_and_its_failure_is_shrunk_and_replayed(monkeypatch):
    monkeypatch.setattr(Correct, "waive", ["passes-unchanged"])  # the fix is no edit of a file

    class NeverCut(machine(Correct)):
        fixed = False

        @invariant()
        def nothing_is_cut(self):
            assert self.fixed or not self.cluster.cuts, "a link is cut"

    NeverCut.TestCase.settings = own(stateful_step_count=2)
    text = text_of(failure(NeverCut, AssertionError, seed=1))
    assert text.startswith("a link is cut")
    assert re.search(r"Shrunk from .* to 1 ", text)
    path = Path(re.search(r"Replay: +killpoint replay (\S+)", text)[1])
    assert "a link is cut" in str(failure(NeverCut, AssertionError, replay=path))
    NeverCut.fixed = True
    assert "stale" not in run_test(NeverCut, replay=path)


@pytest.mark.medium
def test_steps_that_cannot_be_repeated_do_not_pass():
    class Fails(machine(Correct)):
        @precondition(lambda self: {}["mine"])  # no step records a precondition
        @rule()
        def mine(self):
            pass

    Fails.TestCase.settings = own(phases=[Phase.generate])
    assert "Only pytest can replay it" in text_of(failure(Fails, KeyError, seed=1))
    (path,) = Path(".killpoint").iterdir()
    assert "Replayed" in text_of(failure(Fails, KeyError, replay=path))
    assert killpoint.load(path).comparison == "unknown"
    path.write_text(re.sub(r'("hypothesis steps": ")\S+', r"\g<1>1.0", path.read_text()))
    assert "saved with Hypothesis 1.0" in str(failure(Fails, unittest.SkipTest, replay=path))


@pytest.mark.medium
def test_the_saved_steps_of_an_invariant_pass_once_it_holds_unless_it_is_removed(monkeypatch):
    monkeypatch.setattr(Correct, "waive", ["passes-unchanged"])  # the fix is no edit of a file

    class Cutting(Steps):
        fixed = False

        @invariant()
        def nothing_is_cut(self):
            assert self.fixed or not self.cluster.cuts

    Cutting.TestCase.settings = own(phases=[Phase.generate])
    failure(Cutting, AssertionError, seed=1)
    (path,) = Path(".killpoint").iterdir()
    Cutting.fixed = True
    assert "stale" not in run_test(Cutting, replay=path)
    assert "it was not checked" in str(failure(type("Fewer", (Cutting,), {"nothing_is_cut": None}), unittest.SkipTest, replay=path))


@pytest.mark.smoke
@pytest.mark.slow
def test_an_invariant_waits_for_the_initializers_also_in_a_shrunk_example():
    class Initialized(machine(Correct, nemesis="poisson")):
        @initialize()
        def set_up(self):
            self.limit = 0.0

        @invariant()
        def is_early(self):
            assert self.cluster.now <= self.limit

    Initialized.TestCase.settings = own(stateful_step_count=3)
    assert "state.set_up()" in text_of(failure(Initialized, AssertionError, seed=1))


@pytest.mark.medium
def test_each_rule_and_invariant_that_never_ran_is_named():
    class Idle(Steps):
        @precondition(lambda self: self.cluster.find(role="leadr"))
        @rule()
        def at_the_leader(self):
            pass

        @invariant()
        def always(self):
            pass

    vacuous = run_test(Idle, examples=5)["doubts"]
    assert re.findall(r"(\w+)\(\) never ran", vacuous) == ["at_the_leader"]
    with pytest.raises(ScenarioError, match="nemesis has no effect"):
        type("Chosen", (Steps,), {"nemesis": "poisson"})


@pytest.mark.medium
def test_an_unknown_verdict_fails_unless_it_is_waived_and_the_test_accepts_that():
    class Unaudited(Correct):
        properties = (Durable("write", lambda operation: None),)

    class Waiving(Unaudited):
        waive = ("undecided",)

    assert "Durable(write): " in str(failure(machine(Unaudited), UndecidedError, examples=2, seed=1))
    assert "undecided" in run_test(machine(Waiving), examples=2, seed=1)["waived"]
    assert "Durable(write): " in str(failure(machine(Waiving, fail_on_unknown=True), UndecidedError, examples=2, seed=1))


@pytest.mark.parametrize(
    "prop",
    [Durable("wirte", "read"), Compose(NoDuplicates("raed")), Linearizable(Register(), functions=("write", "reed")), Progress(("x",))],
)
def test_a_property_that_names_a_missing_operation_is_refused(prop):
    with pytest.raises(ScenarioError, match=r"names the operation '\w+', which does not exist"):
        machine(type("Misspelt", (Correct,), {"properties": [prop]}))
    machine(type("Superset", (Correct,), {"properties": [Linearizable(Register(), functions=("write", "read", "cas"))]}))


@pytest.mark.smoke
def test_a_violated_property_is_shrunk_by_killpoint_in_a_subclass_too():
    class Reading(machine(StaleReads)):
        @rule()
        def wait(self):
            self.cluster.advance(0.01)

    assert re.search(r"Shrunk from \d+ actions", str(failure(Reading, seed=1)))


@pytest.mark.medium
def test_a_teardown_that_forgets_its_base_does_not_skip_the_final_checks():
    class Careless(ClusterMachine):
        scenario = Stuck
        budget = "quorum-safe"

        @initialize()
        def crash_once(self):
            self.kill("n1")

        def teardown(self):
            pass

    Careless.TestCase.settings = own(phases=[Phase.generate])
    assert str(failure(Careless)).startswith("Progress fails")


@pytest.mark.slow
def test_cluster_machine_shrinks_a_free_run_and_saves_its_schedule():
    class Planted(ClusterMachine):
        scenario = Correct
        mutant = "forgetful"
        kill_at = None

    Planted.TestCase.settings = own(stateful_step_count=30, max_examples=500)
    failed = failure(Planted, seed=1)
    assert "kill n1" in str(failed)
    assert len(failed.record.schedule.actions) <= 5
    assert len(re.findall("seed", str(failed).partition("state.cluster =")[0])) == 1  # the pasted program has the run's own seed
    assert killpoint.load(failed.path).identical
    assert failure(Planted, seed=2, examples=1).record.digest == failed.record.digest, "the saved schedule runs first"


@pytest.mark.medium
def test_bundles_preconditions_and_initializers_work_beside_the_standard_rules():
    seen = set()

    class Mine(ClusterMachine):
        scenario = Correct
        written = Bundle("written")

        @initialize(target=written)
        def first_write(self):
            return self.cluster.start("write").arguments["value"]

        @precondition(lambda self: self.cluster.cuts)
        @rule(value=written)
        def during_a_partition(self, value):
            seen.add((value, bool(self.cluster.cuts)))

    run_test(Mine, examples=20, seed=1)
    assert seen == {(1, True)}


def rules_of(kind):
    return {each.function.__name__ for each in kind().rules}


@pytest.mark.medium
def test_the_rules_follow_the_scenario_and_can_be_removed():
    class Other(Steps):
        scenario = type("Clocks", (Forgetful,), {"faults": faults.kills() | faults.clocks(), "waive": ["never-written"]})
        call_write = None

    drawn = {"inject_at", "inject_background", "hand_over", "run_long", "follow_schedule"}
    assert rules_of(Steps) == {"advance", "call_read", "call_write", "pause", "resume", "partition", "heal", *drawn}
    assert rules_of(Other) == {"advance", "call_read", "kill", "kill_at", "restart", "inject", *drawn}
    assert rules_of(type("Earlier", (Steps,), {"inject_chain": None})) == rules_of(Steps) - {"hand_over", "run_long", "follow_schedule"}
    assert "clock-" in run_test(Other, examples=10)["struck"]


@pytest.mark.medium
def test_an_argument_named_like_a_keyword_of_rule_is_drawn_too():
    class Reading(ClusterMachine):
        scenario = StaleReads
        hand_over = None  # the director makes its own reads

    Reading.TestCase.settings = own(phases=[Phase.generate])
    actions = failure(Reading, seed=1).record.schedule.actions
    assert any("target" in getattr(action, "arguments", ()) for action in actions)


@pytest.mark.medium
def test_hypothesis_can_run_a_machine_by_itself():
    with pytest.raises(PropertyFailedError):
        run_state_machine_as_test(seed(1)(machine(StaleReads)), settings=own(phases=[Phase.generate], deadline=None))


@pytest.mark.medium
def test_a_machine_that_targets_gets_its_scores_into_the_statistics():
    class Targeting(Steps):
        def teardown(self):
            target(self.cluster.now, label="time")

    assert "Highest target score" in run_test(Targeting, examples=12, statistics=True)["statistics"]


# -- settings ---------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize(
    ("examples", "assigned", "options", "expected"),
    [
        (None, 7, {}, 7),
        (4, 7, {}, 7),
        (4, None, {}, 4),
        (None, 7, {"examples": 3}, 3),
        (None, 7, {"profile": "quick", "profile_given": True}, 25),
    ],
)
def test_the_number_of_schedules_follows_the_most_specific_setting(examples, assigned, options, expected):
    kind = machine(Correct, examples=examples)
    if assigned is not None:
        kind = own(max_examples=assigned)(kind)
    assert count(run_test(kind, **options)) == expected


@pytest.mark.medium
@pytest.mark.parametrize(("seconds", "expected"), [(0.0, 5), (1e9, 8)])
def test_by_default_a_test_runs_its_minimum_and_continues_while_there_is_time(monkeypatch, seconds, expected):
    monkeypatch.setattr("killpoint.testing.machines.search.config.PROFILES", {"default": 5})
    monkeypatch.setattr("killpoint.testing.machines.search.config.DEFAULT_MOST", 8)
    monkeypatch.setattr("killpoint.testing.machines.search.config.DEFAULT_SECONDS", seconds)
    assert count(run_test(machine(Correct))) == expected


@pytest.mark.slow
def test_a_failure_beyond_the_minimum_names_the_number_of_schedules_that_repeats_it(monkeypatch):
    monkeypatch.setattr("killpoint.testing.machines.search.config.PROFILES", {"default": 1})
    late = next(number for number in range(20) if generate(StaleReads, number, 0).actions and passes_first(number))
    assert re.search(rf"Seed: +--killpoint-seed={late} --killpoint-examples=\d+$", str(failure(machine(StaleReads), seed=late)))


def passes_first(number):
    return Cluster.from_schedule(StaleReads, generate(StaleReads, number, 0), check=False)._kp_finish().failure is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "decorated", "derandomize", "expected"),
    [
        ("default", None, False, "9"),
        ("default", None, True, "0"),
        ("hypothesis", None, True, "9"),
        ("default", 4, True, "4"),
        ("killpoint", 4, True, "9"),
    ],
)
def test_the_seed_follows_the_most_explicit_source(source, decorated, derandomize, expected):
    kind = own(max_examples=1, derandomize=derandomize)(machine(Correct))
    kind = kind if decorated is None else seed(decorated)(kind)
    assert run_test(kind, seed=9, seed_source=source)["seed"] == expected


@pytest.mark.medium
@pytest.mark.parametrize("stateful", [False, True])
def test_the_example_database_brings_a_failure_back_without_the_folder(stateful):
    kind = type("Stale", (ClusterMachine,), {"scenario": StaleReads}) if stateful else machine(StaleReads)
    database = InMemoryExampleDatabase()
    kind.TestCase.settings = own(database=database, stateful_step_count=8, max_examples=500, phases=[Phase.reuse, Phase.generate])
    first = failure(kind, seed=1, seed_source="default")
    shutil.rmtree(".killpoint")
    assert failure(kind, seed=2, seed_source="default", examples=1).path == first.path


@pytest.mark.medium
def test_phases_switch_off_shrinking_replaying_and_exploring():
    def with_phases(*phases):
        return own(phases=phases)(machine(StaleReads))

    assert "no saved schedule" in str(failure(with_phases(Phase.reuse), unittest.SkipTest))
    assert "Not shrunk" in str(failure(with_phases(Phase.generate), seed=1))
    assert "Has failed before" not in str(failure(with_phases(Phase.generate), seed=1))
    assert "Has failed before" in str(failure(with_phases(Phase.reuse)))


@pytest.mark.medium
def test_the_step_count_limits_the_actions_of_a_schedule():
    kind = own(max_examples=5, stateful_step_count=3)(machine(Correct))
    run_test(kind)
    assert 0 < sum(sum(outcomes.values()) for outcomes in kind.tally.operations.values()) <= 15


@pytest.mark.medium
@pytest.mark.parametrize("kind", [machine(Correct), type("Own", (Steps,), {})])
def test_a_setting_that_cannot_apply_gets_a_warning(kind):
    with pytest.warns(KillpointWarning, match="`deadline` has no effect"):
        run_test(own(max_examples=2, deadline=50)(kind))


@pytest.mark.medium
def test_conditions_that_never_held_are_listed_and_can_fail_the_test():
    assert "a negative write arrives" in run_test(machine(Correct), examples=5)["doubts"]
    for kind, options in ((machine(Correct, require_sometimes=True), {}), (Steps, {"require_sometimes": True})):
        assert '"a negative write arrives"' in str(failure(kind, NeverHeldError, examples=5, **options))


@pytest.mark.medium
def test_a_nemesis_is_chosen_by_the_machine_or_the_option():
    kind = machine(Correct, nemesis="poisson")
    run_test(kind, examples=3)
    assert kind.tally.nemeses == {"poisson": 3}
    run_test(kind, examples=3, nemesis="poisson")
    assert kind.tally.nemeses == {"poisson": 3}
    assert "does not apply" in str(failure(kind, ScenarioError, nemesis="leader-churn"))
    assert "does not apply" in str(failure(Steps, ScenarioError, nemesis="leader-churn"))


# -- @given -----------------------------------------------------------------------------------------


@pytest.mark.slow
def test_given_shrinks_a_drawn_schedule_and_saves_only_the_last():
    @seed(1)
    @own(deadline=None, phases=[Phase.generate, Phase.shrink], report_multiple_bugs=False)
    @given(schedules(StaleReads, nemesis="poisson"), st.none())
    def check(schedule, _):
        Cluster.from_schedule(StaleReads, schedule).finish()

    with pytest.raises(PropertyFailedError) as caught:
        check()
    replayed = killpoint.load(caught.value.path)
    assert replayed.identical
    assert len(replayed.schedule.actions) <= 4


@pytest.mark.parametrize("wrong", [int, "Correct"])
def test_a_scenario_that_is_not_a_scenario_class_is_refused(wrong):
    with pytest.raises(ScenarioError, match=r"Wrong\.scenario must be a Scenario class"):
        type("Wrong", (ClusterMachine,), {"scenario": wrong})
