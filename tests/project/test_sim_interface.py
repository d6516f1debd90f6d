"""Code outside `sim/` keeps to the interface that the docstring of `sim/__init__.py` states."""

import ast
import re
from collections import defaultdict
from functools import cache

import pytest
from project_files import ROOT, imports, is_in, modules, syntax_tree


def read_interface() -> list[set[str]]:
    """Return the docstring's two lists of modules: for all packages, and for `real/` only."""
    docstring = ast.get_docstring(syntax_tree(ROOT / "sim" / "__init__.py"))
    lists = [paragraph for paragraph in docstring.split("\n\n") if paragraph.startswith("- ")]
    return [{f"sim.{name}" for name in re.findall(r"`(.*?)`", paragraph)} for paragraph in lists]


@cache
def read_exports(module: str) -> set[str]:
    """Return the names that a module has in `__all__`, or imports as `name as name`."""
    path = ROOT / module.replace(".", "/")
    if not path.with_suffix(".py").exists():
        path /= "__init__"
    names = set()
    for node in syntax_tree(path.with_suffix(".py")).body:
        match node:
            case ast.Assign(targets=[ast.Name("__all__")]) | ast.AugAssign(target=ast.Name("__all__")):
                names.update(ast.literal_eval(node.value))
            case ast.ImportFrom():
                names.update(alias.name for alias in node.names if alias.asname == alias.name)
    return names


def find_used_names(path: str, tree: ast.Module) -> dict[str, set[str]]:
    """Return the modules of `sim/` that a file imports, each with the names that the file takes from it."""
    used = defaultdict(set)
    for node in ast.walk(tree):
        if not isinstance(node, ast.ImportFrom):
            continue
        for alias, module in zip(node.names, imports(path, ast.Module([node], [])), strict=True):
            if not is_in(module, "sim"):
                continue
            if node.module and module.endswith(node.module):
                used[module].add(alias.name)
            else:
                used[module].update(find_attributes(tree, alias.asname or alias.name))
    return used


def find_attributes(tree: ast.Module, variable: str) -> set[str]:
    """Return the attributes of a variable that a file uses, except special ones such as `__file__`."""
    found = {node.attr for node in ast.walk(tree) if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == variable}
    return {name for name in found if not name.startswith("__")}


def find_internals(path: str, used: dict[str, set[str]]) -> list[str]:
    """Return the modules and names in `used` that the file at `path` must not use."""
    listed, for_real = read_interface()
    if path.startswith("real/"):
        listed |= for_real
    found = used.keys() - listed
    for module in used.keys() & listed:
        found.update(f"{module}:{name}" for name in used[module] - read_exports(module) - {"*"})
    return sorted(found)


@pytest.fixture(scope="module")
def used_by_file():
    files = modules("explore", "killpoint", "model", "real", "report")
    return {path: find_used_names(path, tree) for path, tree in files.items()}


@pytest.mark.medium
def test_other_packages_use_only_the_exports_of_the_listed_modules(used_by_file):
    assert [(path, name) for path, used in used_by_file.items() for name in find_internals(path, used)] == []


@pytest.mark.medium
def test_every_listed_module_is_needed(used_by_file):
    for_all, for_real = read_interface()
    by_real = {module for path, used in used_by_file.items() if path.startswith("real/") for module in used}
    by_others = {module for path, used in used_by_file.items() if not path.startswith("real/") for module in used}
    assert for_all == by_others
    assert for_real == by_real - by_others


@pytest.mark.parametrize(
    ("folder", "source", "internals"),
    [
        ("explore", "from ..sim.threaded import SimThread", []),
        ("explore", "from ..sim.threaded import engine", ["sim.threaded.engine"]),
        ("explore", "from ..sim.base.frames import _OURS, is_program", ["sim.base.frames:_OURS"]),
        ("explore", "from ..sim.base import frames as f\nf.is_program(f.Path)", ["sim.base.frames:Path"]),
        ("explore", "def f():\n    from ..sim.fs.paths import fail", ["sim.fs.paths"]),
        ("real", "from ..sim.fs.paths import fail", []),
        ("real", "from ..sim.threaded import engine", ["sim.threaded.engine"]),
    ],
)
def test_a_use_of_internals_is_found(folder, source, internals):
    path = f"{folder}/example.py"
    assert find_internals(path, find_used_names(path, ast.parse(source))) == internals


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


@pytest.mark.medium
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
