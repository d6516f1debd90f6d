"""Code outside `sim/` keeps to the interface that the docstring of `sim/__init__.py` states."""

import ast
import re

import pytest
from project_files import imports, is_in, modules

PARTS_OF_A_RUN = {"world", "machine", "machines", "engine", "event_log", "noise", "targeting", "network", "delays", "files_of"}
"""The names by which code outside `sim/` refers to the objects of a run."""


def find_assignments(tree: ast.Module) -> list[str]:
    """Return each attribute or item of a run's objects that is assigned or deleted."""
    found = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load):
            owner = re.sub(r"\[.*?\]", "", ast.unparse(node.value))
            is_own_table = isinstance(node, ast.Subscript) and owner.removeprefix("self.").isidentifier()
            if not is_own_table and PARTS_OF_A_RUN & set(re.findall(r"[a-z]\w*", owner)):
                found.append(ast.unparse(node))
    return found


def test_a_run_is_changed_from_outside_only_by_its_methods():
    # `real/` has a world and machines of its own, and so may a module that sees at most the host protocol.
    for path, tree in modules("explore", "killpoint", "model", "report").items():
        if any(is_in(target, "sim") and target != "sim.host" for target in imports(path, tree)):
            assert find_assignments(tree) == [], path


@pytest.mark.parametrize(
    "target", ["world.stopped", "self._world.machines[name].role", "thread().engine.finished", "host._machine.armed[event]"]
)
def test_an_assignment_to_a_run_is_found(target):
    source = f"self.world = world\nself.machines[name] = 0\nseen[machine.name].count = 0\nfirst, {target} = pair"
    assert find_assignments(ast.parse(source)) == [target]
