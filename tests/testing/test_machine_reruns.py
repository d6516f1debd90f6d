"""The program in a machine's report rebuilds generated arguments, and a replay repeats the whole original run."""

from collections import OrderedDict
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from random import Random
from unittest import SkipTest
from uuid import UUID

import msgspec
import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import precondition, rule, run_state_machine_as_test
from small_systems import Correct

import killpoint
from killpoint import Call, Cluster, ClusterMachine, Schedule
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.sim.base.user_errors import AuthorError
from killpoint.sim.schedule import Step
from killpoint.sim.session import run
from killpoint.testing.errors import ClusterError
from killpoint.testing.hypothesis_adapter.examples import Draw
from killpoint.testing.machines.replays.program import Program
from killpoint.testing.machines.replays.source import WHOLE_MACHINE, MachineSource
from killpoint.testing.machines.runs.following import Follower, Generated
from killpoint.testing.machines.search.config import PROFILES
from killpoint.testing.machines.search.progress import Progress


@dataclass(frozen=True)
class Box:
    content: object


class Crate(msgspec.Struct):
    content: object


LEAVES = (1, "a", None, Decimal("1.5"), Fraction(1, 3), UUID(int=5), timedelta(1), datetime(2020, 1, 1, tzinfo=UTC))
WRAPPERS = (Box, Crate, lambda part: [0, part], lambda part: (part,), lambda part: {"a": part})
KEYED = (lambda leaf: leaf, lambda leaf: {leaf: 0}, lambda leaf: {leaf}, lambda leaf: frozenset([leaf]))


def write_program(value):
    program = Program(OrderedDict)  # any class of another module, so that the classes above need an import
    program.add_call(0.0, "take", {"value": Draw(None, value)})
    return program.list_lines(Schedule("any", 0))


def test_a_program_imports_each_class_that_its_arguments_need():
    random = Random(0)
    for _ in range(60):
        value = random.choice(KEYED)(random.choice(LEAVES))
        for wrap in random.choices(WRAPPERS, k=random.randrange(4)):
            value = wrap(value)
        lines, names = write_program(value), {}
        exec("\n".join(line for line in lines if line.startswith(("from ", "import "))), names)
        assert eval(lines[-2].replace("state.take", "dict"), names) == {"value": value}


def test_an_argument_may_contain_itself():
    value = [Decimal(1)]
    value.append(value)
    assert "from decimal import Decimal" in write_program(value)


def run_test(factory, options, phases=(Phase.generate,), **chosen):
    with use(options):
        run_state_machine_as_test(factory, settings=settings(database=None, deadline=None, phases=phases, **chosen))


def save_failure(kind):
    with pytest.raises(AssertionError):
        run_test(kind, ExploreOptions(seed=1, examples=30))
    (path,) = Path(".killpoint").glob("*.json")
    return path


class Counting(ClusterMachine):
    scenario = Correct
    count = 0

    @rule()
    def add(self):
        self.count += 1

    @precondition(lambda self: self.count)
    @rule()
    def check(self):
        raise AssertionError


@pytest.mark.medium
def test_a_file_that_is_stale_for_one_machine_of_a_test_still_fails_another():
    class Other(ClusterMachine):
        scenario = Correct

    path = save_failure(Counting)
    options = ExploreOptions(replay=path)
    with pytest.raises(SkipTest):
        run_test(Other, options)
    with pytest.raises((AssertionError, SkipTest)) as caught:
        run_test(Counting, options)
    assert caught.type is AssertionError


def test_each_step_after_the_last_action_is_played_once():
    class Reporting(Counting):
        def teardown(self):
            counts.append(self.count)

    source, counts = MachineSource(Reporting, Reporting), []
    for steps in range(4):
        schedule = Schedule("any", 0, machine=source.register(WHOLE_MACHINE)).with_steps((Step(0.0, "add"),) * steps)
        run(schedule, Correct)
    assert counts == [0, 1, 2, 3]


class Closing(ClusterMachine):
    scenario = Correct

    def teardown(self):
        self.cluster.close()
        try:
            self.cluster.advance(1)
        except ClusterError:
            raise AssertionError("it is closed") from None


@pytest.mark.medium
def test_a_closed_cluster_refuses_actions_in_a_replay_too():
    assert killpoint.load(save_failure(Closing)).comparison == "same failure"


@pytest.mark.medium
def test_a_machine_that_never_runs_is_torn_down_without_a_check():
    events = []

    class Watching:
        name = "Watching"

        def start(self):
            events.append("checked")
            return self

    class Unused(ClusterMachine):
        scenario = type("Watched", (Correct,), {"properties": [Watching()]})

        def teardown(self):
            events.append("torn down")

    with pytest.raises(SkipTest):
        run_test(lambda: Unused(), ExploreOptions(), phases=[Phase.explicit])  # noqa: PLW0108
    assert events == ["torn down"]


@pytest.mark.medium
@pytest.mark.parametrize(("examples", "start"), [(1, "too few schedules"), (6, "still meeting new situations")])
def test_a_passing_test_notes_whether_more_schedules_may_help(examples, start):
    options = ExploreOptions(seed=1, examples=examples)
    run_test(killpoint.machine(Correct), options)
    assert options.notes["novelty"].startswith(start)


@pytest.mark.medium
def test_an_error_after_the_least_number_of_schedules_names_the_count_that_reaches_it(monkeypatch):
    monkeypatch.setitem(PROFILES, "default", 1)
    monkeypatch.setattr("killpoint.testing.machines.search.config.DEFAULT_SECONDS", 3600)
    monkeypatch.setattr("killpoint.testing.machines.search.config.DEFAULT_LIMIT", 3600)
    add = Progress.add

    def fail_third(progress, record):
        if progress.tally.schedules == 2:
            raise AuthorError("a mistake")
        add(progress, record)

    monkeypatch.setattr(Progress, "add", fail_third)
    with use(ExploreOptions(seed=1)), pytest.raises(AuthorError, match=r"schedule 3 of .* --killpoint-examples=3 reproduces"):
        killpoint.machine(Correct).TestCase("runTest").runTest()


@pytest.mark.medium
def test_a_machine_may_remove_the_rule_that_lets_time_pass():
    class Timeless(Counting):
        advance = None

    assert killpoint.load(save_failure(Timeless)).comparison == "same failure"


def test_a_followed_schedule_keeps_its_unique_values_until_a_rule_takes_one():
    calls = tuple(Call(float(time), "c1", "write", {"value": value}) for time, value in enumerate((3, 5, 8, 9)))
    with Cluster(Correct) as cluster:
        follower = Follower(cluster, Generated(Schedule("any", 0, calls), ()))
        for call in calls[:2]:
            follower.apply(call)
        cluster._kp_reserve_unique(Call(1.5, "c1", "write", {"value": 20}))
        for call in calls[2:]:
            follower.apply(call)
        assert [action.arguments["value"] for action in cluster.schedule.actions] == [3, 5, 21, 22]


@pytest.mark.medium
def test_an_interrupted_test_does_not_blame_the_time_limit(monkeypatch):
    def interrupt(_progress, _record):
        raise KeyboardInterrupt

    monkeypatch.setattr(Progress, "add", interrupt)
    options = ExploreOptions(seed=1, examples=5, statistics=True)
    with pytest.raises(KeyboardInterrupt):
        run_test(killpoint.machine(Correct), options)
    assert "seconds had passed" not in options.notes["statistics"]
