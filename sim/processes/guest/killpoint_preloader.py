"""Import modules in a zygote, and leave out those whose import touches anything but code.

A touch is a use of the clock, entropy, the process id, the host's name, another file, a socket or a thread, or of an environment variable
that the app has changed by then.  Output is a touch too, and so is a change of the environment or of a signal handler.  The preloaded
library counts most touches.
"""

from __future__ import annotations

import ctypes
import importlib
import os
import random
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from importlib.machinery import ModuleSpec
from types import FrameType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .killpoint_code_paths import CodePaths

library = ctypes.PyDLL(None)
_signal: Any = importlib.import_module("_signal")
_bootstrap: Any = sys.modules["_frozen_importlib"]

_HARMLESS = {
    "billiard.process": "draws a key that `zygote.py` replaces",
    "dateutil.parser._parser": "reads the current year",
    "django.tasks.backends.immediate": "draws a worker id that only labels results",
    "django_tasks.backends.immediate": "is the same backend for older versions of Django",
    "opentelemetry.": "draws keys that never leave the process",
    "pydantic_core": "seeds its hash tables",
    "rich.style": "draws the first id for links in a terminal",
    "urllib3.util.connection": "tests for IPv6, which `zygote.py` repeats",
}
"""The prefixes of modules whose counted touches cannot matter.  Popular packages import them, and would otherwise be left out with them."""
_ANY_TOUCH = "uses the clock, entropy, the process id, a file, a socket or a thread"
_TOUCHING_EVENTS = {
    "socket.__new__": "opens a socket",
    "socket.gethostname": "reads the host's name",
    "subprocess.Popen": "starts a process",
}
"""The audit events that show the kind of a counted touch."""
_RANDOM_HELPERS = ("django.utils.crypto", "django_tasks.utils")
"""Like the standard library, these modules draw only for their callers."""
_TIME_ZONE_PROBE = "UTC"
"""Libraries test whether the value of `TZ` names a file."""


class LeftOutError(BaseException):
    """Ends the import of a module that each start must import itself.  Handlers for optional imports do not catch it."""

    def __init__(self, cause: str) -> None:
        self.cause = cause


def _is_standard(module: str) -> bool:
    return module.partition(".")[0] in sys.stdlib_module_names


def _draws_for_caller(frame: FrameType) -> bool:
    module = frame.f_globals.get("__name__", "")
    return _is_standard(module) or module in _RANDOM_HELPERS


def _restore_spec(module: Any, spec: ModuleSpec) -> None:
    """Give a spec to a module that has replaced itself in `sys.modules`.  `find_spec` and `runpy` would raise for it."""
    if getattr(module, "__spec__", None) is None:
        module.__spec__ = spec


class Preloader:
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
        library.lockstep_take_paths.restype = ctypes.c_char_p
        self._urandom = os.urandom
        self._importing: list[str] = []
        self._touches_before = 0
        """The count of touches at which the current import began."""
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
        return int(library.lockstep_count_touches()) + self._correction + descriptors

    def _count_own_touches(self) -> int:
        """Return the touches of the current module so far, not counting its imports."""
        return self._count_touches() - self._touches_before - self._by_children

    def _read_process_state(self) -> object:
        """Return the state that must change at the moment at which the app imports a module, and not before."""
        return *self._read_signals_and_output(), dict(vars(os.environ)["_data"])

    def _read_signals_and_output(self) -> tuple[object, ...]:
        return list(map(_signal.getsignal, range(1, _signal.NSIG))), os.lseek(1, 0, os.SEEK_CUR)

    def _is_changed(self, variable: str) -> bool:
        """Return True if the current module may see another value of an environment variable in a host."""
        return variable in self._variables or variable in self._changed.get(self._importing[-1], ())

    def _is_repaired(self, module: str) -> bool:
        """Return True for a module of the standard library, whose touches `zygote.py` repairs."""
        return _is_standard(module)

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
        for line in os.fsdecode(library.lockstep_take_paths()).splitlines():
            kind, _, path = line.partition(" ")
            if path != _TIME_ZONE_PROBE and not self._code.covers(path, is_listed=kind == "list"):
                self._blame_importer(f"uses the path {path}")
        library.lockstep_take_paths()  # the check has used paths too

    def _draw_entropy(self, size: int) -> bytes:
        """Stand in for `os.urandom`.  A harmless module stays harmless when another one calls it during an import."""
        frame: FrameType | None = sys._getframe(1) if self._importing else None
        while frame is not None and _draws_for_caller(frame):
            frame = frame.f_back
        if frame is not None and frame.f_globals.get("__name__", "").startswith(tuple(_HARMLESS)):
            self._correction -= 1
        else:
            self._name_touch("draws a random value")
        return self._urandom(size)

    def watch_closely(self) -> None:
        """Count more touches, and record their kinds.  Modules keep the hooks, so this is only for a process that never forks."""

        def name_calls(owner: object, name: str, action: str) -> None:
            function = getattr(owner, name)

            def name_and_call(*arguments: object) -> object:
                self._name_touch(action)
                return function(*arguments)

            setattr(owner, name, name_and_call if isinstance(owner, type) else partial(name_and_call))  # a built-in is never bound

        def name_event(event: str, _arguments: object) -> None:
            if event in _TOUCHING_EVENTS:
                self._name_touch(_TOUCHING_EVENTS[event])

        name_calls(time, "time", "reads the clock")
        name_calls(os, "getpid", "reads the process id")
        name_calls(sys.modules["threading"].Thread, "start", "starts a thread")
        sys.addaudithook(name_event)
        self._watch_clocks()
        self._watch_host_name()

    def _watch_clocks(self) -> None:
        """Count the readings of the monotonic clock too."""

        def count_and_call(function: Any, *arguments: object) -> object:
            self._correction += 1
            self._name_touch("reads the clock")
            return function(*arguments)

        for name in ("monotonic", "monotonic_ns", "perf_counter", "perf_counter_ns", "clock_gettime", "clock_gettime_ns"):
            setattr(time, name, partial(count_and_call, getattr(time, name)))

    def _watch_host_name(self) -> None:
        """Count the readings of the host's name through `uname`, but not the common questions about the system."""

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
        is_standard = self._is_repaired(spec.name)
        is_known = self._origins.get(spec.name) == (spec.origin or "")
        if spec.name in self.left_out or not (is_known or is_standard):
            self.is_clean = False
            raise LeftOutError(self.causes.get(spec.name, spec.name))
        outer_before, self._touches_before = self._touches_before, self._count_touches()
        outer, self._by_children = self._by_children, 0
        state = self._read_process_state()
        self._check_paths()
        self._importing.append(spec.name)
        failure = None
        try:
            module = load(spec)
            _restore_spec(module, spec)
            self._prepare(spec.name, module)
        except ImportError as error:
            failure = error  # the importer may expect it
        except LeftOutError as error:
            self._leave_out(spec.name, error.cause)
            raise
        except BaseException as error:  # noqa: BLE001  # each start imports it, and gets the error there
            self._check_paths()
            action = self._misled.get(spec.name) or self._seen_touches.get(spec.name)
            raises = f"raises {type(error).__name__} if it is imported before the app starts"
            self.reasons[spec.name] = f"{action} when it is imported" if action else raises
            self._leave_out(spec.name, spec.name)
            raise LeftOutError(spec.name) from None
        finally:
            self._check_paths()
            if self._read_process_state() != state:
                self._blame_importer("prints, or changes the environment or a signal handler")
            own = self._count_own_touches()
            self._importing.pop()
            self._touches_before = outer_before
            self._by_children += outer + own
        has_touched = own != 0 and not spec.name.startswith(tuple(_HARMLESS))
        if not is_standard and (has_touched or spec.name in self._misled):
            action = self._misled.get(spec.name) or self._seen_touches.get(spec.name, _ANY_TOUCH)
            self.reasons[spec.name] = f"{action} when it is imported"
            self._leave_out(spec.name, spec.name)
            raise LeftOutError(spec.name)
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

    def _list_hooks(self) -> list[tuple[object, str, object]]:
        """Return the owner, the name and the replacement of each function that an import must not call unseen."""
        load, read, seed = _bootstrap._load_unlocked, type(os.environ).__getitem__, random.Random.seed
        list_names = type(os.environ).__iter__

        def note_and_read(variables: Any, name: Any) -> Any:
            if self._importing and isinstance(name, str | bytes) and self._is_changed(os.fsdecode(name)):
                self._blame_importer(f"reads the environment variable {os.fsdecode(name)}")
            return read(variables, name)

        def note_and_list(variables: Any) -> Any:
            self._blame_importer("lists the environment variables")
            return list_names(variables)

        def seed_later(generator: random.Random, a: Any = None, version: int = 2) -> None:
            """Leave the entropy to `zygote.py`.  Only a number that is drawn before then is a touch."""
            is_deferred = a is None and bool(self._importing)
            seed(generator, len(self.generators) if is_deferred else a, version)
            if is_deferred:
                self.generators.append((generator, random.Random.getstate(generator)))

        return [
            (_bootstrap, "_load_unlocked", lambda spec: self._load(spec, load)),
            (type(os.environ), "__getitem__", note_and_read),
            (type(os.environ), "__iter__", note_and_list),
            (random.Random, "seed", seed_later),
            (os, "urandom", self._draw_entropy),
            (random, "_urandom", self._draw_entropy),
        ]

    @contextmanager
    def _hooked(self) -> Iterator[None]:
        with ExitStack() as restore:
            for owner, attribute, hook in self._list_hooks():
                restore.callback(setattr, owner, attribute, getattr(owner, attribute))
                setattr(owner, attribute, hook)
            yield

    def run(self, names: Sequence[str]) -> list[str]:
        """Import the modules, and return the names of those that are loaded."""
        with self._hooked():
            for name in names:
                with suppress(Exception, LeftOutError):
                    importlib.import_module(name)
        for name in sorted(names):  # a package comes before its modules
            package = name.rpartition(".")[0]
            if package in self.causes:
                self.causes.setdefault(name, self.causes[package])
        return [name for name in names if self._is_loaded(name)]
