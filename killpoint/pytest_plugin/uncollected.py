"""Name a state machine that pytest will never run."""

import ast
import sys
from pathlib import Path
from typing import Any

import pytest

lazy from ..testing.errors import warn_without_failing


def check_machine(collector: pytest.Module | pytest.Class, name: str, obj: Any) -> None:
    """Warn about a machine that has no test, and that its module does not use otherwise.

    Raises:
        CollectError: The machine is named like a test, so `.TestCase` is certainly missing.
    """
    ours = sys.modules["killpoint.testing.machines.base_machine"]
    if not isinstance(obj, type) or not issubclass(obj, ours.BaseMachine):
        return
    kind: Any = obj
    classes = [each for each in vars(collector.obj).values() if isinstance(each, type)]
    if any(getattr(each, "killpoint_machine", None) is kind for each in classes):
        return
    if collector.classnamefilter(name):
        right = f"{name}Case = {name}.TestCase" if kind.is_stateful() else f"{name} = machine({kind.scenario.__name__}).TestCase"
        raise pytest.Collector.CollectError(f"{name} is a state machine, not a test: write {right}")
    if hasattr(kind, "scenario") and not kind.__subclasses__() and not _is_used(name, collector.path):
        warn_without_failing(f"{collector.nodeid} has no test for the state machine {name}: add `Test{name} = {name}.TestCase`")


def _is_used(name: str, path: Path) -> bool:
    """Return True if a file uses a name for more than its settings, as `run_state_machine_as_test(name)` does."""
    uses = 0
    for node in ast.walk(ast.parse(path.read_bytes())):
        match node:
            case ast.Name(found, ast.Load()) | ast.Attribute(_, found, ast.Load()) if found == name:
                uses += 1
            case ast.Attribute(ast.Attribute(ast.Name(found)), "settings") | ast.Expr(ast.Attribute(ast.Name(found))) if found == name:
                uses -= 1
    return uses > 0
