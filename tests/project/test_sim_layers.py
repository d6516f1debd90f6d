"""The simulator's modules import only from their own layer and the layers below it.

The order of the layers is read from the docstring of `sim/__init__.py`.
"""

import ast
import re

from project_files import imports, is_in, modules

TYPE_ONLY_UPWARD = {
    "machine": [
        "devices.clock", "interpose.c_calls", "interpose.current", "interpose.descriptors", "interpose.dns", "interpose.escapes",
        "interpose.file_locks", "interpose.files", "interpose.host_files", "interpose.host_signals", "interpose.listing",
        "interpose.lock_table", "interpose.logged_errors", "interpose.logs", "interpose.memory_maps", "interpose.metadata",
        "interpose.mutexes", "interpose.polling", "interpose.posix", "interpose.randomness", "interpose.threaded.background_errors",
        "interpose.times", "interpose.trio_sockets", "interpose.unsupported", "kernel.address", "kernel.stack", "kernel.waiting",
        "runtime.host_errors", "runtime.host_threads", "runtime.stacks", "runtime.trio_deadlocks", "runtime.wait_cycles",
        "runtime.watchdog", "sqlite.connections", "sqlite.files", "sqlite.native_vfs", "sqlite.vfs", "threaded.engine",
    ],
    "scenario": [
        "injecting.membership",
    ],
    "world": [
        "apps.process", "budget", "control.cpu", "fault", "faults.cancellation", "faults.clock", "faults.crash", "faults.disk",
        "faults.keys", "faults.membership", "faults.packet", "faults.partition", "faults.pause", "faults.preemption", "faults.process",
        "faults.scripted", "faults.shutdown", "injecting.membership", "interpose.current", "interpose.logs", "kernel.address",
        "machine", "net.network", "runtime.watchdog", "scenario",
    ],
}
"""For each module, the lower modules that import it under `TYPE_CHECKING` to annotate their signatures."""


def layers() -> dict[str, int]:
    """Return the layer number of each name in the numbered list of the package's docstring."""
    items = re.findall(r"(?m)^(\d+)\. (.*(?:\n   .*)*)", ast.get_docstring(modules("sim")["sim/__init__.py"]))
    return {name: int(number) for number, text in items for name in re.findall(r"`([a-z_.]+)`", text)}


def dotted(path: str) -> str:
    return path.removeprefix("sim/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def upward_imports(trees: dict[str, ast.Module], *, type_only: bool) -> set[tuple[str, str]]:
    """Return (importer, imported) for each import from a higher layer."""
    order = layers()

    def layer(module: str) -> int:
        return order[max((name for name in order if is_in(module, name)), key=len)]

    found = set()
    for path, tree in trees.items():
        body = [node for node in tree.body if type_only == (isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING")]
        targets = [target.removeprefix("sim.") for target in imports(path, ast.Module(body, [])) if target.startswith("sim.")]
        found |= {(dotted(path), target) for target in targets if layer(target) > layer(dotted(path))}
    return found


def test_every_module_has_a_layer_and_every_listed_name_exists():
    names = {dotted(path) for path in modules("sim")} - {"__init__"}
    assert {name for name in names if "." not in name} <= layers().keys() <= names


def test_no_run_time_import_goes_upward():
    assert upward_imports(modules("sim"), type_only=False) == set()


def test_only_the_listed_type_imports_go_upward():
    listed = {(importer, target) for target, importers in TYPE_ONLY_UPWARD.items() for importer in importers}
    assert upward_imports(modules("sim"), type_only=True) == listed


def test_an_upward_import_inside_a_function_is_found():
    planted = {"sim/disk/errors.py": ast.parse("def f():\n    from ..session import Session")}
    assert upward_imports(planted, type_only=False) == {("disk.errors", "session")}
