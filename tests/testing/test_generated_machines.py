"""Generated machines find their bug, save a file that needs the bug, and agree with Hypothesis's own machines."""

import importlib
import os
import sys
from pathlib import Path

import pytest
from generated_machines import generate_machine
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test

import killpoint
from killpoint.explore.support.options import ExploreOptions, use

pytestmark = pytest.mark.medium

SEEDS = range(100 if os.environ.get("MORE_CASES") else 4)
SETTINGS = settings(database=None, deadline=None, derandomize=True, stateful_step_count=20, suppress_health_check=list(HealthCheck))


@pytest.fixture
def build(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("killpoint.explore.shrink.shrinker.BUDGET", 80)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "missing"))  # a fresh process would not have the bug switched on

    def load(seed, *, has_faults):
        source, bug = generate_machine(seed, has_faults=has_faults)
        Path("cloakroom.py").write_text(source)
        importlib.invalidate_caches()
        return importlib.import_module("cloakroom"), bug

    yield load
    sys.modules.pop("cloakroom", None)


def find_failure(kind, examples, *phases):
    try:
        with use(ExploreOptions(seed=1)):
            run_state_machine_as_test(kind, settings=settings(SETTINGS, max_examples=examples, phases=phases, report_multiple_bugs=False))
    except AssertionError as error:
        return error
    return None


@pytest.mark.smoke
@pytest.mark.parametrize("seed", SEEDS)
def test_the_shrunk_file_fails_with_the_bug_and_passes_without_it(build, seed):
    module, module.BUG = build(seed, has_faults=True)
    assert find_failure(module.Simulated, 100, Phase.generate, Phase.shrink) is not None
    (path,) = Path(".killpoint").glob("*.json")
    run = killpoint.load(path)
    assert (run.comparison, run.identical) == ("same failure", True)
    module.BUG = None
    assert killpoint.load(path).record.status == "valid"
    assert module.EVENTS["torn down"] in (0, module.EVENTS["created"])


@pytest.mark.parametrize("seed", SEEDS)
def test_without_faults_the_verdicts_and_the_teardowns_are_those_of_a_plain_machine(build, seed):
    module, bug = build(1000 + seed, has_faults=False)
    for module.BUG, examples in ((None, 5), (bug, 100)):
        results = []
        for kind in (module.Plain, module.Simulated):
            module.EVENTS.clear()
            has_failed = find_failure(kind, examples, Phase.generate) is not None
            results.append((has_failed, module.EVENTS["torn down"] / module.EVENTS["created"]))
        assert results[0] == results[1]
        assert has_failed == (module.BUG is not None)
