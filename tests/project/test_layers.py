"""Each part of `sim/` and of `explore/` imports only from earlier parts, so the parts have no import cycle.

The order is read from the docstring of the package's `__init__.py`.  The parts of `killpoint/`, `properties/` and `report/` may be in any
order that has no cycle.  So may the files of `sim/engines/` and `sim/trio_engine/`.
"""

import ast
import re
from graphlib import CycleError, TopologicalSorter

import pytest
from project_files import imports, modules, walk_statements


def list_parts(package: str) -> list[str]:
    """Return the modules and packages in the numbered list of the package's docstring."""
    items = re.findall(r"(?m)^\d+\. (.*)", ast.get_docstring(modules(package)[f"{package}/__init__.py"]))
    return re.findall(r"`([a-z0-9_]+)`", " ".join(items))


def part_of(path: str) -> str:
    return path.split("/")[1].removesuffix(".py")


def find_upward_imports(package: str, trees: dict[str, ast.Module]) -> set[tuple[str, str]]:
    """Return (file, imported module) for each import from a later part."""
    order = [*list_parts(package), "__init__"]
    found = set()
    for path, tree in trees.items():
        for target in imports(path, tree):
            if target.startswith(f"{package}.") and order.index(target.split(".")[1]) > order.index(part_of(path)):
                found.add((path, target))
    return found


@pytest.mark.medium
@pytest.mark.parametrize("package", ["sim", "explore"])
def test_every_part_is_listed_once(package):
    assert sorted(list_parts(package)) == sorted({part_of(path) for path in modules(package)} - {"__init__"})


@pytest.mark.medium
@pytest.mark.parametrize("package", ["sim", "explore"])
def test_no_import_goes_upward(package):
    assert find_upward_imports(package, modules(package)) == set()


@pytest.mark.medium
def test_an_upward_import_is_found_in_a_function_and_in_a_block_for_types():
    source = "if TYPE_CHECKING:\n    from ..world import World\ndef f():\n    from ..session import Session"
    found = find_upward_imports("sim", {"sim/disk/errors.py": ast.parse(source)})
    assert found == {("sim/disk/errors.py", "sim.world"), ("sim/disk/errors.py", "sim.session")}


@pytest.mark.medium
def test_only_the_run_options_say_how_a_run_is_judged():
    trees = modules("sim")
    nodes = {path: list(ast.walk(tree)) for path, tree in trees.items()}
    bases = [ast.unparse(base) for each in nodes.values() for node in each if isinstance(node, ast.ClassDef) for base in node.bases]
    assert "Session" not in bases
    recovery = [path for path in trees if path.startswith("sim/recovery/")]
    assert [path for path in recovery if "ContextVar" in ast.unparse(trees[path])] == ["sim/recovery/allowance.py"]
    session = "sim/session/session.py"
    assert not {"sim.recovery.hangs", "sim.recovery.experiment"}.intersection(imports(session, trees[session]))
    assert "sim.recovery.judge" in imports(session, trees[session])


def sort_parts(package: str, trees: dict[str, ast.Module]) -> list[str]:
    """Return the parts of a package, each after those that it imports.  Raise `CycleError` if there is no such order."""
    prefix = "" if package == "killpoint" else f"{package}."
    sorter = TopologicalSorter()
    for path, tree in trees.items():
        # Absolute imports are of other projects, whose names may equal those of our parts.
        relative = [node for node in walk_statements(tree) if isinstance(node, ast.ImportFrom) and node.level]
        targets = [target.removeprefix(prefix) for target in imports(path, ast.Module(relative, [])) if target.startswith(prefix)]
        sorter.add(part_of(path), *{target.partition(".")[0] for target in targets} - {part_of(path)})
    return list(sorter.static_order())


@pytest.mark.medium
@pytest.mark.parametrize(
    ("package", "lower", "upper"), [("killpoint", "run", "cli"), ("properties", "models", "workloads"), ("report", "text", "diagrams")]
)
def test_the_parts_have_no_import_cycle(package, lower, upper):
    trees = modules(package)
    order = sort_parts(package, trees)
    assert order.index(lower) < order.index(upper)
    with pytest.raises(CycleError):
        sort_parts(package, trees | {f"{package}/{lower}.py": ast.parse(f"def f():\n    from . import {upper}")})


def sort_files(trees: dict[str, ast.Module]) -> list[str]:
    """Return dotted module names, each after those that it imports.  Raise `CycleError` if there is no such order."""
    sorter = TopologicalSorter()
    for path, tree in trees.items():
        module = path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        sorter.add(module, *imports(path, tree))
    return list(sorter.static_order())


@pytest.mark.medium
@pytest.mark.parametrize(("package", "lower"), [("engines", "delays"), ("trio_engine", "timers")])
def test_the_files_have_no_import_cycle(package, lower):
    trees = {path: tree for path, tree in modules("sim").items() if part_of(path) == package}
    order = sort_files(trees)
    assert order.index(f"sim.{package}.{lower}") < order.index(f"sim.{package}.engine")
    for source in ("def f():\n    from . import engine", "if TYPE_CHECKING:\n    from .engine import Engine"):
        with pytest.raises(CycleError):
            sort_files(trees | {f"sim/{package}/{lower}.py": ast.parse(source)})


@pytest.mark.medium
def test_the_machines_have_no_import_cycle():
    trees = {path.removeprefix("killpoint/"): tree for path, tree in modules("killpoint").items() if part_of(path) == "testing"}
    order = sort_files(trees)
    assert order.index("testing.machines.runs.core") < order.index("testing.machines.cases.case")
    with pytest.raises(CycleError):
        sort_files(trees | {"testing/machines/runs/members.py": ast.parse("if TYPE_CHECKING:\n    from .core import MachineCore")})


def find_hook_imports(trees: dict[str, ast.Module]) -> list[str]:
    """Return the files that import the module of pytest's hooks."""
    return [path for path, tree in trees.items() if "_killpoint_pytest" in imports(path, tree)]


@pytest.mark.medium
def test_the_package_does_not_import_the_hooks_that_import_it():
    assert find_hook_imports(modules("killpoint")) == []
    for source in ("import _killpoint_pytest", "def f():\n    from _killpoint_pytest import MARKED"):
        assert find_hook_imports({"killpoint/pytest_plugin/reports.py": ast.parse(source)})


def find_lazy_effects(trees: dict[str, ast.Module]) -> set[str]:
    """Return the modules that call a function at their top level, and that another imports lazily."""
    lazy = set()
    for path, tree in trees.items():
        lazy.update(imports(path, ast.Module([node for node in tree.body if getattr(node, "is_lazy", False)], [])))
    calling = [
        path
        for path, tree in trees.items()
        if any(isinstance(getattr(node, "value", None), ast.Call) for node in tree.body if isinstance(node, ast.Expr))
    ]
    return lazy.intersection(path.removeprefix("killpoint/").removesuffix(".py").replace("/", ".") for path in calling)


@pytest.mark.medium
def test_a_module_whose_import_has_an_effect_is_not_imported_lazily():
    trees = modules("killpoint", "explore", "report", "real", "properties", "model")
    # These effects serve only the modules' own names.
    harmless = {"testing.hypothesis_adapter.internals", "testing.schedule_strategy"}
    assert find_lazy_effects(trees) <= harmless
    planted = {"killpoint/testing/machines/base_machine.py": ast.parse("lazy from .cases.function_style import offer_machine")}
    assert find_lazy_effects(trees | planted) - harmless == {"testing.machines.cases.function_style"}
