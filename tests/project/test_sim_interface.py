"""Code outside `sim/` keeps to the interface that the docstring of `sim/__init__.py` states."""

import ast
import re

import pytest
from project_files import ROOT, imports, is_in, modules, syntax_tree


def read_interface(*, for_real: bool) -> list[str]:
    """Return the modules that the docstring lists.  A package whose own modules are included ends in a slash."""
    docstring = ast.get_docstring(syntax_tree(ROOT / "sim" / "__init__.py"))
    items = re.findall(r"(?m)^- (.*(?:\n  .*)*)", docstring)
    return [name for item in items if for_real or not item.startswith("Only for real/") for name in re.findall(r"`(.*?)`", item)]


def covers(name: str, target: str) -> bool:
    return is_in(target, f"sim.{name[:-1]}") if name.endswith("/") else target == f"sim.{name}"


def find_internal_imports(path: str, tree: ast.Module) -> list[str]:
    """Return the modules of `sim/` that a file imports although they are not listed for it."""
    listed = read_interface(for_real=path.startswith("real/"))
    return [target for target in imports(path, tree) if is_in(target, "sim") and not any(covers(name, target) for name in listed)]


def test_other_packages_import_only_the_listed_modules():
    for path, tree in modules("explore", "killpoint", "model", "real", "report").items():
        if not path.startswith("killpoint/_retired"):  # these keep the internal names of a release working
            assert find_internal_imports(path, tree) == [], path


def test_an_internal_import_is_found():
    lines = ["from ..sim.threaded import SimThread", "from ..sim.base.frames import is_program", "from ..sim.threaded import engine"]
    tree = ast.parse("\n".join([*lines, "def f():\n    from ..sim.fs.paths import fail"]))
    assert find_internal_imports("explore/generate.py", tree) == ["sim.threaded.engine", "sim.fs.paths"]
    assert find_internal_imports("real/run.py", tree) == ["sim.threaded.engine"]


def test_every_listed_module_exists():
    for name in read_interface(for_real=True):
        path = ROOT / "sim" / name.replace(".", "/")
        assert path.is_dir() or path.with_suffix(".py").is_file(), name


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
