"""Each planted bug in benchmarks/systems/protocols has a schedule that exposes it, and that the correct protocol passes."""

import importlib.util
import sys
from pathlib import Path
from types import ModuleType

import pytest

from killpoint import Inject
from killpoint.sim.session import run

PROTOCOLS = Path(__file__).resolve().parents[2] / "benchmarks" / "systems" / "protocols"


def load(path: Path) -> ModuleType:
    spec = importlib.util.spec_from_file_location(f"benchmark_protocol_{path.stem}", path)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module  # mutants are looked up by the name of their module
    spec.loader.exec_module(module)
    return module


MODULES = {path.stem: load(path) for path in sorted(PROTOCOLS.glob("*.py")) if "\nTRIGGERS" in path.read_text(encoding="utf-8")}
BUGS = [(protocol, mutant) for protocol, module in MODULES.items() for mutant in module.TRIGGERS]


@pytest.mark.parametrize("protocol", MODULES)
def test_every_planted_bug_has_a_trigger(protocol: str) -> None:
    module = MODULES[protocol]
    assert module.TRIGGERS.keys() == module.SCENARIO.mutants.keys()


@pytest.mark.medium
@pytest.mark.parametrize(("protocol", "mutant"), BUGS)
def test_a_trigger_fails_with_its_bug_and_passes_without(protocol: str, mutant: str) -> None:
    module = MODULES[protocol]
    trigger = module.TRIGGERS[mutant]
    assert run(trigger.replace(mutant=None), module.SCENARIO).failure is None
    failure = run(trigger.replace(mutant=mutant), module.SCENARIO).failure
    assert failure is not None
    assert failure.name != "NoCrash"


@pytest.mark.medium
@pytest.mark.parametrize(("protocol", "mutant"), [bug for bug in BUGS if bug[0] in ("ledger_log", "zab")])
def test_a_trigger_needs_each_of_its_two_to_four_faults(protocol: str, mutant: str) -> None:
    module = MODULES[protocol]
    trigger = module.TRIGGERS[mutant].replace(mutant=mutant)
    injections = [action for action in trigger.actions if isinstance(action, Inject)]
    assert 2 <= len(injections) <= 4
    for injection in injections:
        others = tuple(action for action in trigger.actions if action is not injection)
        assert run(trigger.replace(actions=others), module.SCENARIO).failure is None
