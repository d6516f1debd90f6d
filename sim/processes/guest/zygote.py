"""The fork server of an app: import its installed modules once, and then run its entry point in each fork.

The argument is the path of a JSON file that `apps/zygotes.py` has written.

A module is imported before the fork only if its import touches nothing but code.  A touch is a use of the clock, entropy, the process id,
the host's name, another file, a socket or a thread, or of an environment variable that the app has changed by then.  Output is a touch too,
and so is a change of the environment or of a signal handler.  The preloaded library counts most touches.

If a module touches something, or fails, or needs one that is left out, this process prints the names of the others and ends.  The caller
then tries again with them.  This process is confined like a host, so such an attempt changes nothing.
"""

from __future__ import annotations

import ctypes
import gc
import importlib
import json
import os
import random
import runpy
import sys
import time
from collections.abc import Awaitable, Collection, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial, reduce
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING or __package__:
    from .killpoint_code_paths import CodePaths
    from .killpoint_errors import note_uncaught
else:
    from killpoint_code_paths import CodePaths
    from killpoint_errors import note_uncaught

_library = ctypes.PyDLL(None)
_hooks: Any = sys.modules.get("sitecustomize")
_signal: Any = importlib.import_module("_signal")
_bootstrap: Any = sys.modules["_frozen_importlib"]

_HARMLESS = {
    "billiard.process": "draws a key that `_renew_state` replaces",
    "dateutil.parser._parser": "reads the current year",
    "opentelemetry.": "draws keys that never leave the process",
    "pydantic_core": "seeds its hash tables",
    "rich.style": "draws the first id for links in a terminal",
    "urllib3.util.connection": "tests for IPv6, which `_renew_state` repeats",
}
"""The prefixes of modules whose counted touches cannot matter.  Popular packages import them, and would otherwise be left out with them."""
_ANY_TOUCH = "uses the clock, entropy, the process id, a file, a socket or a thread"
_TIME_ZONE_PROBE = "UTC"
"""Libraries test whether the value of `TZ` names a file."""


class _LeftOutError(BaseException):
    """Ends the import of a module that each start must import itself.  Handlers for optional imports do not catch it."""

    def __init__(self, cause: str) -> None:
        self.cause = cause


def _is_standard(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names


def _read_process_state() -> object:
    """Return the state that must change at the moment at which the app imports a module, and not before."""
    handlers = list(map(_signal.getsignal, range(1, _signal.NSIG)))
    printed = os.lseek(1, 0, os.SEEK_CUR)
    return handlers, printed, dict(vars(os.environ)["_data"])


def _restore_spec(module: Any, spec: ModuleSpec) -> None:
    """Give a spec to a module that has replaced itself in `sys.modules`.  `find_spec` and `runpy` would raise for it."""
    if getattr(module, "__spec__", None) is None:
        module.__spec__ = spec


class _Preloader:
    """Imports modules.  The arguments besides `code` are the fields of `Preload` in `apps/zygotes.py`.

    Attributes:
        generators: The generators that were seeded with entropy, and the state of each after its latest known use.
        causes: For each module that could not be imported, the module at fault.
        reasons: What each module at fault has done, as a clause.
    """

    def __init__(
        self,
        origins: Mapping[str, str],
        variables: Collection[str],
        changed: Mapping[str, Collection[str]],
        libraries: Mapping[str, str | None],
        code: CodePaths,
    ) -> None:
        self.is_clean = True
        self.left_out: dict[str, None] = {}
        self.causes: dict[str, str] = {}
        self.reasons: dict[str, str] = {}
        self.generators: list[tuple[random.Random, object]] = [(random._inst, random.getstate())]
        self._origins = origins
        self._variables = variables
        self._changed = changed
        self._libraries = libraries
        self._code = code
        _library.lockstep_take_paths.restype = ctypes.c_char_p
        self._urandom = os.urandom
        self._importing: list[str] = []
        self._misled: dict[str, str] = {}
        """The modules that have read a variable or a file that may differ in a host, or have changed the process, and how."""
        self._seen_touches: dict[str, str] = {}
        """The kind of a module's counted touch, where it is known."""
        self._correction = 0
        """The touches that the library cannot see, minus the harmless ones that it has counted."""
        self._by_children = 0
        """The touches of the modules that the current one has imported."""

    def _count_touches(self) -> int:
        for index, (generator, state) in enumerate(self.generators):
            if random.Random.getstate(generator) != state:
                self.generators[index] = generator, random.Random.getstate(generator)
                self._correction += 1
                self._name_touch("draws a random value")
        descriptors = len(os.listdir("/proc/self/fd"))  # noqa: PTH208
        return int(_library.lockstep_count_touches()) + self._correction + descriptors

    def _blame_importer(self, action: str) -> None:
        """Mark the innermost module that is being imported."""
        if self._importing:
            self._misled.setdefault(self._importing[-1], action)

    def _name_touch(self, action: str) -> None:
        """Record the kind of a touch for the report.  Only the count decides whether a module is left out."""
        if self._importing:
            self._seen_touches.setdefault(self._importing[-1], action)

    def _check_paths(self) -> None:
        """Check the paths that have been used since the previous call."""
        for line in os.fsdecode(_library.lockstep_take_paths()).splitlines():
            kind, _, path = line.partition(" ")
            if path != _TIME_ZONE_PROBE and not self._code.covers(path, is_listed=kind == "list"):
                self._blame_importer(f"uses the path {path}")
        _library.lockstep_take_paths()  # the check has used paths too

    def _draw_entropy(self, size: int) -> bytes:
        """Stand in for `os.urandom`.  A harmless module stays harmless when another one calls it during an import."""
        frame: FrameType | None = sys._getframe(1) if self._importing else None
        while frame is not None and _is_standard(frame.f_globals.get("__name__", "")):
            frame = frame.f_back
        if frame is not None and frame.f_globals.get("__name__", "").startswith(tuple(_HARMLESS)):
            self._correction -= 1
        else:
            self._name_touch("draws a random value")
        return self._urandom(size)

    def watch_clocks(self) -> None:
        """Count the readings of the monotonic clock too.  Modules keep the wrappers, so this is only for a process that never forks."""

        def count_and_call(function: Any, *arguments: object) -> object:
            self._correction += 1
            self._name_touch("reads the clock")
            return function(*arguments)

        for name in ("monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "clock_gettime", "clock_gettime_ns"):
            setattr(time, name, partial(count_and_call, getattr(time, name)))

    def watch_host_name(self) -> None:
        """Count the readings of the host's name through `uname`, but not the common questions about the system.  See `watch_clocks`."""

        def count_and_read(read: Any, result: object) -> object:
            self._blame_importer("reads the host's name")
            return read(result)

        platform: Any = importlib.import_module("platform")
        for kind, name in ((os.uname_result, "nodename"), (platform.uname_result, "node")):
            setattr(kind, name, property(partial(count_and_read, getattr(kind, name).__get__)))

            def read_item(result: tuple[str, ...], index: Any, name: str = name, read: Any = kind.__getitem__) -> object:
                return getattr(result, name) if index == 1 else read(result, index)

            kind.__getitem__ = read_item  # type: ignore[method-assign, assignment, unused-ignore]

    def _load(self, spec: ModuleSpec, load: Any) -> object:
        is_standard = _is_standard(spec.name)
        is_known = self._origins.get(spec.name) == (spec.origin or "")
        if spec.name in self.left_out or not (is_known or is_standard):
            self.is_clean = False
            raise _LeftOutError(self.causes.get(spec.name, spec.name))
        before, outer, self._by_children = self._count_touches(), self._by_children, 0
        state = _read_process_state()
        self._check_paths()
        self._importing.append(spec.name)
        failure = None
        try:
            module = load(spec)
            _restore_spec(module, spec)
            self._prepare(spec.name, module)
        except ImportError as error:
            failure = error  # the importer may expect it
        except _LeftOutError as error:
            self._leave_out(spec.name, error.cause)
            raise
        except BaseException as error:  # noqa: BLE001  # each start imports it, and gets the error there
            self.reasons[spec.name] = f"raises {type(error).__name__} if it is imported before the app starts"
            self._leave_out(spec.name, spec.name)
            raise _LeftOutError(spec.name) from None
        finally:
            self._check_paths()
            if _read_process_state() != state:
                self._blame_importer("prints, or changes the environment or a signal handler")
            total = self._count_touches() - before
            self._importing.pop()
            own, self._by_children = total - self._by_children, outer + total
        has_touched = own != 0 and not spec.name.startswith(tuple(_HARMLESS))
        if not is_standard and (has_touched or spec.name in self._misled):  # `_renew_state` repairs the standard library
            action = self._misled.get(spec.name) or self._seen_touches.get(spec.name, _ANY_TOUCH)
            self.reasons[spec.name] = f"{action} when it is imported"
            self._leave_out(spec.name, spec.name)
            raise _LeftOutError(spec.name)
        if failure is not None:
            raise failure
        return module

    def _prepare(self, name: str, module: Any) -> None:
        """Keep a module that has just been loaded from touching anything when its importers call it."""
        if name == "pydantic_core":
            module.SchemaValidator({"type": "str"})  # the first one draws the seed
        elif name == "ctypes.util":
            search, known = module.find_library, self._libraries
            module.find_library = lambda name: known[name] if name in known else search(name)  # a search starts a process

    def _leave_out(self, name: str, cause: str) -> None:
        self.causes[name] = cause
        self.is_clean = False
        self.left_out[name] = None
        sys.modules.pop(name, None)

    def _is_loaded(self, name: str) -> bool:
        """Return True if a module and its packages are loaded."""
        return name in sys.modules and ("." not in name or self._is_loaded(name.rpartition(".")[0]))

    def run(self, names: Sequence[str]) -> list[str]:
        """Import the modules, and return the names of those that are loaded."""
        load, read, seed = _bootstrap._load_unlocked, type(os.environ).__getitem__, random.Random.seed
        list_names = type(os.environ).__iter__

        def note_and_read(variables: Any, name: Any) -> Any:
            for module in self._importing[-1:]:
                if name in self._variables or name in self._changed.get(module, ()):
                    self._blame_importer(f"reads the environment variable {name}")
            return read(variables, name)

        def note_and_list(variables: Any) -> Any:
            self._blame_importer("lists the environment variables")
            return list_names(variables)

        def seed_later(generator: random.Random, a: Any = None, version: int = 2) -> None:
            """Leave the entropy to `_renew_state`.  Only a number that is drawn before then is a touch."""
            is_deferred = a is None and bool(self._importing)
            seed(generator, len(self.generators) if is_deferred else a, version)
            if is_deferred:
                self.generators.append((generator, random.Random.getstate(generator)))

        hooks = [
            (_bootstrap, "_load_unlocked", lambda spec: self._load(spec, load)),
            (type(os.environ), "__getitem__", note_and_read),
            (type(os.environ), "__iter__", note_and_list),
            (random.Random, "seed", seed_later),
            (os, "urandom", self._draw_entropy),
        ]
        with ExitStack() as restore:
            for owner, attribute, hook in hooks:
                restore.callback(setattr, owner, attribute, getattr(owner, attribute))
                setattr(owner, attribute, hook)
            for name in names:
                with suppress(Exception, _LeftOutError):
                    importlib.import_module(name)
        for name in sorted(names):  # a package comes before its modules
            package = name.rpartition(".")[0]
            if package in self.causes:
                self.causes.setdefault(name, self.causes[package])
        return [name for name in names if self._is_loaded(name)]


def _compile_sources(sources: Mapping[str, str], installed: Sequence[str]) -> None:
    """Compile the modules that each start executes again.  `sources` has the real path of the user's, by the path that a host imports."""
    compiled: dict[str, CodeType | None] = {}
    for path in installed:
        with suppress(OSError, SyntaxError, ValueError):
            compiled[path] = SourceFileLoader("module", path).get_code("module")
    for path, real in sources.items():
        with suppress(OSError, SyntaxError, ValueError), open(real, "rb") as file:  # noqa: PTH123
            compiled[path] = compile(file.read(), real, "exec", dont_inherit=True)
    get_code = SourceFileLoader.get_code

    def find_code(loader: SourceFileLoader, name: str) -> CodeType | None:
        is_plain = type(loader) is SourceFileLoader  # a subclass may rewrite the code
        return compiled[loader.path] if is_plain and loader.path in compiled else get_code(loader, name)

    SourceFileLoader.get_code = find_code  # type: ignore[method-assign, assignment, unused-ignore]


def _read_entry_points() -> None:
    """Read the entry points of the installed packages once.  A program with plugins would read all of them several times in each start."""
    metadata: Any = sys.modules["importlib.metadata"]
    read = metadata.Distribution.entry_points.fget
    known = {}
    for distribution in metadata.distributions():
        with suppress(Exception):  # a host gets the error again
            known[str(distribution._path)] = read(distribution)

    def find(distribution: Any) -> object:
        found = known.get(str(distribution._path))
        return read(distribution) if found is None else found

    metadata.PathDistribution.entry_points = property(find)


def _renew_state(generators: Iterable[random.Random]) -> None:
    """Give the modules the state that they would have computed in this process."""
    modules: Mapping[str, Any] = sys.modules
    for generator in generators:
        random.Random.seed(generator)
    with suppress(KeyError, AttributeError):
        connection = modules["urllib3.util.connection"]
        connection.HAS_IPV6 = connection._has_ipv6("::1")
    if "platform" in modules:
        modules["platform"]._uname_cache = None
    for name in ("multiprocessing.process", "billiard.process"):
        if name in modules:
            modules[name].current_process().authkey = os.urandom(32)


def _run_target(target: str, loop: str) -> object:
    """Run an entry point, and return the argument for `sys.exit`."""
    if target.endswith(".py"):
        runpy.run_path(target, run_name="__main__")
        return None
    if target.startswith("/"):
        command = [target, *sys.argv[1:]] if os.access(target, os.X_OK) else ["/bin/sh", *sys.argv]
        os.execv(command[0], command)  # noqa: S606
    module, _, function = target.partition(":")
    if not function:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
        return None
    entry: Any = reduce(getattr, function.split("."), importlib.import_module(module))
    result = entry()
    if not isinstance(result, Awaitable):
        return result

    async def await_result() -> None:
        await result

    if loop == "trio":
        importlib.import_module("trio").run(await_result)
    else:
        importlib.import_module("asyncio").run(await_result())
    return None


def main() -> None:
    """Load the app, and run it in each fork."""
    with open(sys.argv[1], encoding="utf-8") as file:  # noqa: PTH123
        settings = json.load(file)
    sys.argv = settings["argv"]
    del sys.path[0]
    code = CodePaths(settings["own_paths"])
    preloader = _Preloader(settings["origins"], settings["variables"], settings["changed"], settings["libraries"], code)
    if settings["is_trial"]:
        preloader.watch_clocks()
        preloader.watch_host_name()
    loaded = preloader.run(settings["modules"])
    is_complete = preloader.is_clean and loaded == settings["modules"]
    if is_complete:
        _compile_sources(settings["sources"], settings["installed"])
    if not is_complete or settings["is_trial"]:
        os.write(1, b"\n" + json.dumps([loaded, list(preloader.left_out), preloader.causes, preloader.reasons, is_complete]).encode())
        os._exit(0)
    if "importlib.metadata" in sys.modules:
        _read_entry_points()
    commands: Any = importlib.import_module("python_command") if settings["executes_python"] else None
    sys.modules.pop("python_command", None)
    modules = frozenset(loaded)
    generators = [generator for generator, _ in preloader.generators]
    gc.collect()
    gc.freeze()  # a collection in a fork would copy every page
    is_successor = _library.lockstep_serve(commands is not None)

    if is_successor:
        command = commands.take_over(_library, settings["variables"], modules)
        _renew_state(generators)
        commands.run(command)
        return
    _renew_state(generators)
    os.environ.setdefault("HOSTNAME", os.uname().nodename)
    if settings["learns"]:
        os.environ[_hooks.LEARNS] = "1"
        _hooks.learn_imports()
    sys.path.insert(0, settings["path"])
    try:
        status: Any = _run_target(settings["target"], settings["loop"])
    except BaseException as error:
        note_uncaught(error)
        raise
    sys.exit(status)


if __name__ == "__main__":
    main()
