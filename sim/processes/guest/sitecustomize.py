"""Connect each Python process of an app to the simulator.  This folder is first on `PYTHONPATH`, so the hooks also follow an exec.

The modules here run in the app's processes, so they import nothing of Killpoint.  `notes.py` reads what they report.
"""

from __future__ import annotations

import faulthandler
import os
import sys
import time
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import module_from_spec, spec_from_file_location
from types import MethodType, ModuleType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from . import killpoint_errors, killpoint_ids
    from .killpoint_notes import MEMORY, NOTES, QUESTION, SIZE, note
else:
    import killpoint_errors
    import killpoint_ids
    from killpoint_notes import MEMORY, NOTES, QUESTION, SIZE, note

_DUMP_SIGNAL = 60
"""This must match `library/lockstep.h`."""
_HERE = os.path.dirname(__file__)  # noqa: PTH120  # pathlib takes long to import
LEARNS = "KILLPOINT_LEARNS"
"""The environment variable that makes each new interpreter report its imports.  With the value `all`, it also reports their results."""


class _UvloopFinder:
    """Finds `plain_uvloop.py` in place of an installed uvloop."""

    @staticmethod
    def find_spec(name: str, _path: Sequence[str] | None = None, _target: ModuleType | None = None) -> ModuleSpec | None:
        if name != "uvloop" or PathFinder.find_spec(name) is None:
            return None
        note("uvloop", "")
        return spec_from_file_location(name, f"{_HERE}/plain_uvloop.py")


def learn_imports() -> None:
    """Report each module that is loaded, the environment variables that have been changed meanwhile, and each search for a C library."""
    bootstrap: Any = sys.modules["_frozen_importlib"]
    load = bootstrap._load_unlocked
    initial = dict(os.environb)
    changed: dict[str, None] = {}
    importing: list[str] = []

    def note_and_load(spec: ModuleSpec) -> object:
        # A module that is imported after these have patched the standard library must not be imported before.
        is_late = any(name in sys.modules or spec.name == name for name in ("gevent", "eventlet"))
        note("late-import" if is_late else "import", f"{spec.name} {spec.origin or ''}")
        for variable in list(changed):
            note("variable", f"{spec.name} {variable}")
        importing.append(spec.name)
        try:
            module = load(spec)
        finally:
            importing.remove(spec.name)
        if spec.name == "ctypes.util":
            _learn_libraries(module)
        return module

    def note_variable(event: str, arguments: tuple[Any, ...]) -> None:
        if event == "os._clearenv":  # since Python 3.15, `os.environ.clear()` raises only this event
            for name in list(os.environb):
                note_variable("os.unsetenv", (name,))
        if event not in ("os.putenv", "os.unsetenv"):
            return
        variable = os.fsdecode(arguments[0])
        value = arguments[1] if event == "os.putenv" else None
        if value == initial.get(arguments[0]):
            changed.pop(variable, None)
            return
        changed[variable] = None
        for module in importing:
            note("variable", f"{module} {variable}")

    if os.environ[LEARNS] == "all":
        load = __import__("killpoint_import_results").report_results(load, note)
    bootstrap._load_unlocked = note_and_load
    sys.addaudithook(note_variable)


def _learn_libraries(util: Any) -> None:
    search = util.find_library

    def search_and_note(name: str) -> str | None:
        found: str | None = search(name)
        note("library", f"{name} {found or ''}")
        note("path", "/etc/ld.so.cache")  # a static executable has read it
        return found

    util.find_library = search_and_note


def _use_raw_clock() -> None:
    """Let the finest clocks read the one whose readings differ.  A bound method, unlike a function, also works as a class attribute."""
    time.perf_counter = MethodType(time.clock_gettime, time.CLOCK_MONOTONIC_RAW)
    time.perf_counter_ns = time.monotonic_ns = MethodType(time.clock_gettime_ns, time.CLOCK_MONOTONIC_RAW)


def trace_if_asked() -> None:
    """Start `killpoint_tracer.py` if the simulator has a question for this host."""
    try:
        is_asked = any(os.pread(MEMORY, 8, QUESTION + 8 * SIZE))
    except OSError:  # a zygote is not yet a host
        return
    if not is_asked or not hasattr(sys, "exception"):
        return
    # The program must not notice these imports, and its modules must not replace them.
    path, modules = sys.path, set(sys.modules)
    sys.path = [_HERE, *(entry for entry in path if entry.startswith(os.path.dirname(os.__file__)))]  # noqa: PTH120
    try:
        tracer = __import__("killpoint_tracer")
    finally:
        sys.path = path
    for name in sys.modules.keys() - modules:
        del sys.modules[name]
    tracer.install()


def _run_next_sitecustomize() -> None:
    spec = PathFinder.find_spec("sitecustomize", [entry for entry in sys.path if entry != _HERE])
    if spec is not None and spec.loader is not None:
        spec.loader.exec_module(module_from_spec(spec))


if __name__ == "sitecustomize":
    _use_raw_clock()
    if "KILLPOINT_EDITS" in os.environ:
        __import__("killpoint_edits").install_in_guest(note)
    _run_next_sitecustomize()
    killpoint_ids.install()
    killpoint_errors.install(killpoint_ids.HOOKS)
    sys.meta_path.insert(0, _UvloopFinder)  # type: ignore[arg-type, unused-ignore]
    faulthandler.register(_DUMP_SIGNAL, file=NOTES, all_threads=True)
    if LEARNS in os.environ:
        for variable in os.environ.items():
            note("inherited", "=".join(variable))
        learn_imports()
    trace_if_asked()
