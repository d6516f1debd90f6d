"""The fork server of an app: import its installed modules once, and then run its entry point in each fork.

The argument is the path of a JSON file that `apps/zygotes.py` has written.

A module is imported before the fork only if its import touches nothing but code (`killpoint_preloader.py`).  With `preload="all"`, the
app's own modules follow (`killpoint_own_imports.py`).

If a module touches something, or fails, or needs one that is left out, this process prints the names of the others and ends.  The caller
then tries again with them.  This process is confined like a host, so such an attempt changes nothing.
"""

from __future__ import annotations

import gc
import importlib
import io
import json
import os
import random
import runpy
import sys
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import reduce
from importlib.machinery import SourceFileLoader
from types import CodeType
from typing import TYPE_CHECKING, Any, NoReturn

if TYPE_CHECKING or __package__:
    from .killpoint_code_paths import CodePaths
    from .killpoint_errors import note_uncaught
    from .killpoint_own_imports import OwnPreloader
    from .killpoint_preloader import Preloader, library
else:
    from killpoint_code_paths import CodePaths
    from killpoint_errors import note_uncaught
    from killpoint_own_imports import OwnPreloader
    from killpoint_preloader import Preloader, library

_hooks: Any = sys.modules.get("sitecustomize")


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


def _renew_streams() -> None:
    """Give the standard streams new buffers, because the old ones remember that the zygote's files could seek.

    The streams stay the same objects, since preloaded modules refer to them.
    """
    stream: Any
    for stream in (sys.__stdin__, sys.__stdout__, sys.__stderr__):
        try:
            old = stream.buffer
            new: Any = open(old.fileno(), old.mode, 0 if type(old) is io.FileIO else -1, closefd=False)  # noqa: SIM115
        except (AttributeError, OSError, ValueError):  # it is closed or detached
            continue
        getattr(new, "raw", new).name = old.name
        stream.__init__(new, stream.encoding, stream.errors, "\n", stream.line_buffering, stream.write_through)
        stream.mode = old.mode.replace("b", "")


def _renew_state(generators: Iterable[random.Random]) -> None:
    """Give the modules the state that they would have computed in this process."""
    modules: Mapping[str, Any] = sys.modules
    _renew_streams()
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
        signals: Any = importlib.import_module("_signal")
        for number in (signals.SIGPIPE, signals.SIGXFSZ):  # Python ignores them, and the program would inherit that
            signals.signal(number, signals.SIG_DFL)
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


def _report(result: object) -> NoReturn:
    os.write(1, b"\n" + json.dumps(result).encode())
    os._exit(0)


def _import_installed(settings: Mapping[str, Any]) -> Preloader:
    """Import the installed modules.  Report and end if some are left out, or if this is their trial."""
    code = CodePaths(settings["own_paths"])
    preloader = Preloader(settings["origins"], settings["variables"], settings["changed"], settings["libraries"], code)
    is_trial = settings["is_trial"] and settings["own"] is None
    if is_trial:
        preloader.watch_closely()
    loaded = preloader.run(settings["modules"])
    is_complete = preloader.is_clean and loaded == settings["modules"]
    if not is_complete or is_trial:
        _report([loaded, list(preloader.left_out), preloader.causes, preloader.reasons, is_complete])
    _compile_sources(settings["sources"], settings["installed"])
    if "importlib.metadata" in sys.modules:
        _read_entry_points()
    return preloader


def _import_own(settings: Mapping[str, Any], installed: Preloader) -> Preloader:
    """Import the app's own modules.  Report and end if some are left out, or if this is their trial."""
    preloader = OwnPreloader(settings, installed.generators)
    if settings["is_trial"]:
        preloader.watch_closely()
    loaded = preloader.run(settings["own"]["modules"])
    if preloader.obstacle or settings["is_trial"]:
        _report({"modules": loaded, "obstacle": preloader.obstacle, "inputs": preloader.list_inputs(), "loaded": list(sys.modules)})
    return preloader


def main() -> None:
    """Load the app, and run it in each fork."""
    with open(sys.argv[1], encoding="utf-8") as file:  # noqa: PTH123
        settings = json.load(file)
    sys.argv = settings["argv"]
    del sys.path[0]
    preloader = _import_installed(settings)
    if settings["own"] is not None:
        preloader = _import_own(settings, preloader)
    commands: Any = importlib.import_module("python_command") if settings["executes_python"] else None
    sys.modules.pop("python_command", None)
    modules = frozenset(settings["modules"] + (settings["own"]["modules"] if settings["own"] else []))
    generators = [generator for generator, _ in preloader.generators]
    gc.collect()
    gc.freeze()  # a collection in a fork would copy every page
    is_successor = library.lockstep_serve(commands is not None)

    if is_successor:
        if settings["own"] is not None and settings["path"] in sys.path:
            sys.path.remove(settings["path"])
        command = commands.take_over(library, settings["variables"], modules)
        _renew_state(generators)
        _hooks.trace_if_asked()
        commands.run(command)
        return
    _renew_state(generators)
    os.environ.setdefault("HOSTNAME", os.uname().nodename)
    if settings["learns"]:
        os.environ[_hooks.LEARNS] = settings["learns"]
        _hooks.learn_imports()
    if settings["own"] is None:  # or else the app's modules have already seen it, and may have added others
        sys.path.insert(0, settings["path"])
    _hooks.trace_if_asked()
    try:
        status: Any = _run_target(settings["target"], settings["loop"])
    except BaseException as error:
        note_uncaught(error)
        raise
    sys.exit(status)


if __name__ == "__main__":
    main()
