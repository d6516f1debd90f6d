"""`Run.shrink` makes a failing run of the README's register smaller, and refuses what it cannot do."""

import runpy

import pytest
from project_files import ROOT

from killpoint import Cluster


@pytest.fixture(scope="module")
def register():
    return runpy.run_path(str(ROOT / "examples" / "test_register_invariants.py"))["ReplicatedRegister"]


@pytest.fixture
def failing(register):
    cluster = Cluster(register, check=False)
    for replica in ("n1", "n2", "n3"):
        cluster.call("read", replica=replica)
    cluster.partition("n2")
    cluster.call("write")
    cluster.call("read", replica="n2")
    return cluster.finish()


@pytest.mark.smoke
@pytest.mark.slow
def test_the_shrunk_run_is_smaller_and_fails_in_the_same_way(failing):
    small = failing.shrink()
    assert len(small.schedule.actions) <= 3 < len(failing.schedule.actions)
    assert small.failure.signature == failing.failure.signature
    assert small.explain() is not None


def test_max_runs_limits_the_search(failing):
    assert len(failing.shrink(max_runs=1).schedule.actions) > 3
    with pytest.raises(ValueError, match="max_runs must be at least 1, not 0"):
        failing.shrink(max_runs=0)


def test_a_passing_run_is_refused(register):
    run = Cluster(register, check=False).finish()
    with pytest.raises(ValueError, match="only a failing run can be shrunk"):
        run.shrink()
