"""Each part of `sim/` and of `explore/` imports only from earlier parts, so the parts have no import cycle.

The order is read from the docstring of the package's `__init__.py`.
"""

import ast
import re

import pytest
from project_files import imports, modules


def list_parts(package: str) -> list[str]:
    """Return the modules and packages in the numbered list of the package's docstring."""
    items = re.findall(r"(?m)^\d+\. (.*)", ast.get_docstring(modules(package)[f"{package}/__init__.py"]))
    return re.findall(r"`([a-z0-9_]+)`", " ".join(items))


def part_of(path: str) -> str:
    return path.split("/")[1].removesuffix(".py")


def find_upward_imports(package: str, trees: dict[str, ast.Module]) -> set[tuple[str, str]]:
    """Return (file, imported module) for each import from a later part."""
    order = list_parts(package)
    found = set()
    for path, tree in trees.items():
        for target in imports(path, tree):
            if target.startswith(f"{package}.") and order.index(target.split(".")[1]) > order.index(part_of(path)):
                found.add((path, target))
    return found


@pytest.mark.parametrize("package", ["sim", "explore"])
def test_every_part_is_listed_once(package):
    assert sorted(list_parts(package)) == sorted({part_of(path) for path in modules(package)} - {"__init__"})


@pytest.mark.parametrize("package", ["sim", "explore"])
def test_no_import_goes_upward(package):
    assert find_upward_imports(package, modules(package)) == set()


def test_an_upward_import_is_found_in_a_function_and_in_a_block_for_types():
    source = "if TYPE_CHECKING:\n    from ..world import World\ndef f():\n    from ..session import Session"
    found = find_upward_imports("sim", {"sim/disk/errors.py": ast.parse(source)})
    assert found == {("sim/disk/errors.py", "sim.world"), ("sim/disk/errors.py", "sim.session")}
