"""Each planted bug in benchmarks/systems/production has a schedule that exposes it, and that the correct system passes."""

import importlib
from pathlib import Path

import pytest

from killpoint.sim.session import run

FOLDER = Path(__file__).resolve().parents[2] / "benchmarks" / "systems" / "production"


@pytest.mark.slow
@pytest.mark.parametrize("system", sorted(path.stem for path in FOLDER.glob("[!_]*.py")))
def test_each_trigger_fails_with_its_bug_and_passes_without(system: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(FOLDER)
    module = importlib.import_module(system)
    assert module.TRIGGERS.keys() == module.SCENARIO.mutants.keys()
    for mutant, trigger in module.TRIGGERS.items():
        assert run(trigger, module.SCENARIO).failure is None, mutant
        failure = run(trigger.replace(mutant=mutant), module.SCENARIO).failure
        assert failure is not None, mutant
        assert failure.name != "NoCrash", mutant
        assert (failure.name == "Available") == trigger.keeps_fault, mutant
