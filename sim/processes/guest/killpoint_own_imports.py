"""Import an app's own modules in its zygote, for `preload="all"`.  `apps/own_imports.py` is the other side.

The zygote enters a folder that has a host's initial files, so the modules get the paths that they have in a host.  The rules of
`killpoint_preloader.py` apply, but an import may read read-only files and set environment variables.  The entry point has not run yet,
so each module must also get the same plain values as it did in the hosts of the learning run.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.machinery import FileFinder, ModuleSpec
from random import Random
from types import FrameType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from .killpoint_code_paths import ReadOnlyPaths
    from .killpoint_import_results import summarize_environment, summarize_values
    from .killpoint_preloader import LeftOutError, Preloader, library
else:
    from killpoint_code_paths import ReadOnlyPaths
    from killpoint_import_results import summarize_environment, summarize_values
    from killpoint_preloader import LeftOutError, Preloader, library


def _count_shared_memory() -> int:
    """Count the writable mappings that all forks of this process would share."""
    with open("/proc/self/maps", "rb") as file:  # noqa: PTH123
        count = file.read().count(b" rw-s ")
    library.lockstep_take_paths()
    return count


def _find_top_folder(name: str, origin: str) -> str:
    """Return the entry of `sys.path` through which a host has imported a module."""
    depth = name.count(".") + (2 if origin.endswith("/__init__.py") else 1)
    return origin.rsplit("/", depth)[0]


class OwnPreloader(Preloader):
    """Imports the app's modules after the installed ones, whose `generators` it continues to watch.

    Attributes:
        obstacle: Why a module and the later ones were not imported, as a clause, or "".
    """

    def __init__(self, settings: Mapping[str, Any], generators: list[tuple[Random, object]]) -> None:
        library.lockstep_enter_folder(os.fsencode(settings["root"]))
        library.lockstep_take_paths()  # the zygote has read the sources
        self._paths = ReadOnlyPaths(settings["own_paths"], settings["project"], settings["sources"])
        super().__init__(settings["own"]["origins"], settings["variables"], {}, settings["libraries"], self._paths)
        sys.path.insert(0, settings["path"])
        self.generators = generators
        self.obstacle = ""
        self._culprit = ""
        """The first module that was left out.  Its importer may catch the error and continue."""
        self._home = settings["own_paths"][0]
        self._results = settings["own"]["results"]
        self._excluded = settings["own"]["excluded"]
        self._differing: set[str] = set()
        """The environment variables that had other values in a host when it began the current import."""
        self._lines: dict[str, int] = {}
        """The line of each module since which it has had a touch."""

    def list_inputs(self) -> list[str]:
        """Return the real files of the project that the imports have used."""
        return list(self._paths.inputs)

    def _is_repaired(self, module: str) -> bool:
        return module not in self._results and super()._is_repaired(module)

    def _is_changed(self, variable: str) -> bool:
        return variable in self._variables or variable in self._differing

    def _read_process_state(self) -> object:
        return self._read_signals_and_output()

    def _list_hooks(self) -> list[tuple[object, str, object]]:
        def overlook(search: Callable[..., object]) -> Callable[..., object]:
            """Let a search for modules list the working directory.  The origin of each module is checked instead."""

            def search_unseen(*arguments: object, **options: object) -> object:
                self._check_paths()
                try:
                    return search(*arguments, **options)
                finally:
                    library.lockstep_take_paths()

            return search_unseen

        def set_time_zone(tzset: Callable[[], None] = time.tzset) -> None:
            """Excuse `tzset`, which reads the clock only for the year, as the start of the interpreter has done."""
            before = library.lockstep_count_touches()
            tzset()
            self._correction -= library.lockstep_count_touches() - before

        hooks = [*super()._list_hooks(), (FileFinder, "find_spec", overlook(FileFinder.find_spec)), (time, "tzset", set_time_zone)]
        with suppress(KeyError, AttributeError):
            folders = vars(sys.modules["importlib.metadata"])["FastPath"]
            hooks.append((folders, "children", overlook(folders.children)))
        return hooks

    def watch_closely(self) -> None:
        """Also find the line of each touch, and end an import that waits.  It may wait for something that only a host has."""

        def refuse_wait(_seconds: float) -> None:
            self._blame_importer("waits")
            raise SystemExit

        def trace_module(frame: FrameType, _event: str, _argument: object) -> Any:
            name = frame.f_globals.get("__name__", "") if frame.f_code.co_name == "<module>" else ""
            return self._create_tracer(name) if name in self._results and self._importing[-1:] == [name] else None

        super().watch_closely()
        time.sleep = refuse_wait  # type: ignore[assignment]
        sys.settrace(trace_module)

    def _create_tracer(self, name: str) -> Any:
        latest = 0

        def trace_line(frame: FrameType, event: str, _argument: object) -> Any:
            nonlocal latest
            self._check_paths()
            if name in self._misled or self._count_own_touches() or event == "exception":
                self._lines.setdefault(name, latest)
            elif event == "line":
                self._lines.pop(name, None)  # it has closed its file, or caught its exception
            latest = frame.f_lineno
            return trace_line

        return trace_line

    def _load(self, spec: ModuleSpec, load: Any) -> object:
        if spec.name in self._excluded:
            self._leave_out(spec.name, spec.name)
            raise LeftOutError(spec.name)
        if spec.name not in self._results:
            return super()._load(spec, load)
        return super()._load(spec, lambda spec: self._load_and_compare(spec, load))

    def _load_and_compare(self, spec: ModuleSpec, load: Any) -> object:
        """Load one of the app's modules, and blame it for each difference from its imports in hosts."""
        results, environment, outer = self._results[spec.name], summarize_environment(), self._differing
        differing = {name for result in results for name, _ in result["environment"].items() ^ environment.items()}
        self._check_paths()
        mappings, folder = _count_shared_memory(), os.readlink("/proc/self/cwd")  # noqa: PTH115
        library.lockstep_take_paths()
        self._differing = differing
        try:
            module = load(spec)
        finally:
            self._differing = outer
        self._check_paths()
        if os.readlink("/proc/self/cwd") != folder:  # noqa: PTH115
            self._blame_importer("changes the working directory")
        if _count_shared_memory() > mappings:
            self._blame_importer("maps shared memory")
        for name, _ in sorted(summarize_environment().items() ^ environment.items()):
            if name in differing:
                self._blame_importer(f"sets the environment variable {name}, which the app has changed before,")
        if not self._count_own_touches():  # a touch explains any other value
            self._compare_values(spec.name, results)
        return module

    def _compare_values(self, module: str, results: Sequence[Mapping[str, Any]]) -> None:
        values = summarize_values(sys.modules.get(module), module)
        for result in results:
            for name, _ in sorted(result["values"].items() ^ values.items()):
                self._blame_importer(f"computes another value for {name} than hosts do")
            for name in result["imported"]:
                if name not in sys.modules:
                    self._blame_importer(f"does not find the module {name} of hosts")

    def _leave_out(self, name: str, cause: str) -> None:
        super()._leave_out(name, cause)
        self._culprit = self._culprit or cause

    def run(self, names: Sequence[str]) -> list[str]:
        """Import modules until one cannot be shared, and return the names of those before it."""
        loaded: list[str] = []
        with self._hooked():
            for name in names:
                if not self._import(name):
                    self.obstacle = self._describe_obstacle(name, len(names) - len(loaded))
                    break
                loaded.append(name)
        for folder in list(sys.path_importer_cache):
            if f"{folder}/".startswith(f"{self._home}/"):
                del sys.path_importer_cache[folder]  # it has a listing, and a host can add modules
        return loaded

    def _import(self, name: str) -> bool:
        """Import a module from the file in which hosts have found it.  Return False if it cannot be shared."""
        if name in self._excluded:
            return False
        origin = self._origins[name]
        folder = _find_top_folder(name, origin)
        is_added = name not in sys.modules and sys.path[:1] != [folder]  # the entry point may have added it
        if is_added:
            sys.path.insert(0, folder)
        try:
            module = import_module(name)
        except LeftOutError as error:
            self._culprit = self._culprit or error.cause
            return False
        except ImportError:
            self.reasons[name] = "raises ImportError if it is imported before the app starts"
            return False
        finally:
            if is_added and folder in sys.path:
                sys.path.remove(folder)
        return self.is_clean and getattr(module.__spec__, "origin", None) == origin

    def _describe_obstacle(self, name: str, remaining: int) -> str:
        culprit = self._culprit or name
        reason = self._excluded.get(culprit) or self.reasons.get(culprit, "is not the module that hosts have imported")
        place = ""
        if self._lines.get(culprit):
            origin = self._origins[culprit]
            file = origin.removeprefix(f"{_find_top_folder(culprit, origin)}/")
            place = f" ({file}:{self._lines[culprit]})"
        later = f" and {remaining - 1} more of your modules" if remaining > 1 else ""
        return f"each start imports {name}{later}, because of {culprit}{place}, which {reason}"
