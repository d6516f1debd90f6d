"""No broken system passes a strict test through any entry point, and no correction raises an alarm."""

import importlib
import os
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from broken_systems import ROWS, draw_variation, generate_system
from hypothesis import Phase, settings
from hypothesis.stateful import invariant, rule, run_state_machine_as_test

from killpoint import Cluster, ClusterMachine, Failed, Unknown, machine, sample
from killpoint.cli import main
from killpoint.explore.support.options import ExploreOptions, use

pytestmark = pytest.mark.smoke

SETTINGS = settings(database=None, deadline=None, phases=[Phase.generate], stateful_step_count=50)
COVER = [
    ("forgets", "own-rules"),
    ("cannot-restart", "own-scenario"),
    ("exits", "cluster"),
    ("duplicates", "cluster"),
    ("silent", "sample"),
    ("refuses", "cluster"),
    ("early-reply", "cluster"),
    ("stale-lock", "sweep"),
    ("no-sync", "cluster"),
    ("sync-error", "cluster"),
    ("write-error", "cluster"),
    ("leaks-slots", "invariant"),
    ("dead-worker", "cluster"),
    ("dead-client", "cluster"),
    ("thread-local", "cluster"),
    ("stuck-job", "standard-rules"),
    ("no-properties", "machine"),
    ("no-faults", "explore"),
    ("lost-update", "marker"),
    ("deadlock", "marker"),
    ("dead-helper", "marker"),
]
"""The cells that CI runs whatever they cost.  Most use a script, which makes only one run."""

TABLE = [(name, entry) for name, row in ROWS.items() for entry in row.entries]
CELLS = TABLE if os.environ.get("MORE_CASES") else COVER


def run_command(*arguments):
    code = main([*arguments, "--strict", "--jobs=1"])
    if code not in (0, 1, 2):
        raise RuntimeError(f"the command refused the system with exit code {code}")
    assert code == 0


def run_sample(module, examples):
    pytest.importorskip("pandas")
    result = sample(module.System, examples, seed=1, progress=False)
    assert result.status == "valid"
    assert not [doubt for doubt in result.doubts if doubt.prevents_pass(strict=True)]


def run_invariant(module, _examples):
    class Watching(machine(module.System)):
        @invariant()
        def holds(self):
            pass

    run_state_machine_as_test(Watching, settings=SETTINGS)


def run_standard_rules(module, _examples):
    kind = type("Standard", (ClusterMachine,), {"scenario": module.System})
    kind.TestCase.settings = SETTINGS
    kind.TestCase().runTest()


def run_own_rules(module, _examples):
    class Adding(ClusterMachine):
        scenario = module.System

        @rule()
        def add(self):
            with suppress(Failed, Unknown):
                self.cluster.call("add")

    run_state_machine_as_test(Adding, settings=settings(SETTINGS, stateful_step_count=8))


def run_own_scenario(module, _examples):
    class Choosing(ClusterMachine):
        scenario = module.System

        def __init__(self):
            super().__init__()
            self.scenario = module.System.sized(clients=2)

    run_state_machine_as_test(Choosing, settings=SETTINGS)


def run_script(module, _examples):
    def call_all():
        for name in module.System.operations():
            with suppress(Failed, Unknown):
                cluster.call(name)

    with Cluster(module.System) as cluster:
        cluster.advance(0.1)
        call_all()
        module.disturb(cluster)
        call_all()
        cluster.advance(5)


def run_marked(module, examples):
    command = ["-m", "pytest", "-q", module.__file__, "--killpoint-strict", "--killpoint-seed=1", f"--killpoint-examples={examples}"]
    code = subprocess.run([sys.executable, *command], check=False).returncode
    if code not in (0, 1):
        raise RuntimeError(f"pytest ended with exit code {code}")
    assert code == 0


ENTRIES = {
    "explore": lambda module, examples: run_command("explore", f"{module.__file__}:System", "--seed=1", f"--examples={examples}"),
    "machine": lambda module, _examples: run_state_machine_as_test(machine(module.System), settings=SETTINGS),
    "sample": run_sample,
    "invariant": run_invariant,
    "standard-rules": run_standard_rules,
    "own-rules": run_own_rules,
    "own-scenario": run_own_scenario,
    "cluster": run_script,
    "sweep": lambda module, _examples: run_command("crashes", f"{module.__file__}:System", "--operations=2", "--fail-fast"),
    "marker": run_marked,
}


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")

    def run_cell(name, entry, examples, *, is_broken):
        variation = draw_variation(f"{name} {entry}")
        print(variation)
        Path("table_system.py").write_text(generate_system(name, variation, is_broken=is_broken))
        importlib.invalidate_caches()
        with use(ExploreOptions(seed=1, examples=examples, strict=True, clusters=[])):
            ENTRIES[entry](importlib.import_module("table_system"), examples)

    yield run_cell
    sys.modules.pop("table_system", None)


def test_the_usual_cells_have_each_system_and_each_entry_point():
    assert set(COVER) <= set(TABLE)
    assert {name for name, _ in COVER} == ROWS.keys()
    assert {entry for _, entry in COVER} == ENTRIES.keys()


@pytest.mark.parametrize(("name", "entry"), CELLS)
def test_a_broken_system_does_not_pass(check, name, entry):
    with pytest.raises(AssertionError):
        check(name, entry, 20, is_broken=True)


@pytest.mark.parametrize(("name", "entry"), CELLS)
def test_its_correction_raises_no_alarm(check, name, entry):
    check(name, entry, 20, is_broken=False)
