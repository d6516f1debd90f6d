"""Start the fork server of an app, with the modules that the app is known to import.  `processes/guest/zygote.py` is the other side."""

import json
import os
import sys
import tempfile
import time
import warnings
from collections import Counter
from collections.abc import Iterable, Mapping
from contextlib import ExitStack, suppress
from importlib.machinery import SourceFileLoader
from importlib.util import cache_from_source
from pathlib import Path

import msgspec

from ..processes.errors import ServerError
from ..processes.file_states import read_inputs, read_state
from ..processes.folders import Snapshot, acquire_folder
from ..processes.fork_server import ForkServer
from ..processes.protocol import HOME
from ..processes.read_cache import Entry
from ..state.packages import is_checkout_path
from .command import GUEST, Command
from .initial_files import install_files
from .own_imports import OwnImports, read_own_imports

__all__ = ["Preload", "plan_preload", "start_zygote"]

_MANY_MODULES = 50
_LARGE_SHARE = 0.1
"""A module is reported if it keeps `_MANY_MODULES` and this share of an app's installed modules out of the zygote."""


class Obstacle(msgspec.Struct, frozen=True):
    """A module that a zygote cannot import, the reason as a clause, and the number of modules that need it."""

    module: str
    reason: str
    dependents: int


class Preload(msgspec.Struct, frozen=True):
    """The steps that a zygote takes before it forks.

    Attributes:
        modules: The modules to import, in order.
        origins: The file of each module that those may import, by name.
        variables: The environment variables that differ when a Python process of a host begins.
        changed: By module, the environment variables that the app has changed before or during its import.
        libraries: The results of `ctypes.util.find_library`.
        sources: The real file of each module of the user's, by the path that a host imports.  They are only compiled.
        installed: The files of the other modules that the app imports.  Those that are not in `modules` are only compiled.
        executes_python: Whether the app starts Python by exec.  A fork of the zygote then takes such a process over.
        obstacles: The modules that keep many others out of `modules`, the worst first.
        own: With `preload="all"`, the app's own modules, which are imported after `modules`.
    """

    modules: tuple[str, ...] = ()
    origins: Mapping[str, str] = {}
    variables: tuple[str, ...] = ()
    changed: Mapping[str, tuple[str, ...]] = {}
    libraries: Mapping[str, str | None] = {}
    sources: Mapping[str, str] = {}
    installed: Mapping[str, str] = {}
    executes_python: bool = False
    obstacles: tuple[Obstacle, ...] = ()
    own: OwnImports = OwnImports()

    def read_states(self) -> list[str]:
        """Return values that change when a module of the user's is edited, or a file that a shared import has read."""
        return [read_state(path) for path in (*self.sources.values(), *self.own.inputs)]

    def describe_obstacles(self) -> list[str]:
        """Return a clause for each obstacle."""
        total = len(self.installed)
        return [
            f"{each.dependents:,} of {total:,} modules are imported again each time, because they need {each.module}, which {each.reason}"
            for each in self.obstacles
            if each.module not in self.own.loaded
        ]


def plan_preload(command: Command, loop: str, notes: Mapping[tuple[str, str], None]) -> Preload:
    """Return the preload for the notes of a run that has learnt the app's imports.

    Cost: a few imports of those modules.  The result is kept on disk, because most edits of a scenario do not change the imports.
    """
    wanted = _read_notes(command, notes)
    own = read_own_imports(command, notes, wanted.sources) if command.preload == "all" else OwnImports()
    cache = command.open_cache(("preload/1", loop, msgspec.to_builtins((wanted, own))))
    entry = cache.load()
    if entry is not None:
        with suppress(msgspec.ValidationError):
            return msgspec.convert(entry.data, Preload)
    began = time.time()
    preload = msgspec.structs.replace(_try_imports(command, loop, wanted), own=own, variables=wanted.variables)
    if own.modules:
        trial = _start(command, loop, preload, learns=False, is_trial=True)
        preload = msgspec.structs.replace(preload, own=own.limit(trial.early_output or ""))
    cache.store(Entry(msgspec.to_builtins(preload), {}, read_inputs(command.list_dependencies(notes))), began)
    return preload


def _read_notes(command: Command, notes: Mapping[tuple[str, str], None]) -> Preload:
    """Return a preload with every module that may be worth importing early."""
    installed, sources = {}, {}
    excluded = {*command.reload, "uvloop"}
    for name, _, origin in (text.partition(" ") for kind, text in notes if kind == "import"):
        if origin.startswith("/") and is_checkout_path(origin):
            excluded.add(name.partition(".")[0])  # another program of the app may import an installed package of that name
            real = next(filter(lambda path: Path(path).is_file(), command.list_real_paths(origin)), None)
            is_replaced = origin in command.files or origin.removeprefix(f"{HOME}/") in command.files
            if real is not None and origin.endswith(".py") and not is_replaced:
                sources[origin] = real
        elif not name.endswith("__main__"):
            installed[name] = origin
    late = {text.partition(" ")[0] for kind, text in notes if kind == "late-import"}
    origins = {name: origin for name, origin in installed.items() if name.partition(".")[0] not in excluded and name not in late}
    executes_python = any(kind == "inherited" for kind, _ in notes)
    changed: dict[str, tuple[str, ...]] = {}
    for name, _, variable in (text.partition(" ") for kind, text in notes if kind == "variable"):
        changed[name] = (*changed.get(name, ()), variable)
    searches = (text.rpartition(" ") for kind, text in notes if kind == "library")
    libraries = {name: found or None for name, _, found in searches}
    return Preload(tuple(origins), origins, _list_variables(command, notes), changed, libraries, sources, installed, executes_python)


def _try_imports(command: Command, loop: str, preload: Preload) -> Preload:
    """Return the preload without the modules that each start must import itself."""
    sources, installed = preload.sources, preload.installed
    causes: dict[str, str] = {}
    reasons: dict[str, str] = {}
    _cache_bytecode(installed.values())
    while True:
        output = _start(command, loop, preload, learns=False, is_trial=True).early_output or ""
        try:
            loaded, left_out, new_causes, new_reasons, is_complete = json.loads(output.rpartition("\n")[2])
        except ValueError:  # an import has ended the process
            return Preload(sources=sources, installed=installed)
        if is_complete:
            return msgspec.structs.replace(preload, obstacles=_find_obstacles(command, causes, reasons, len(installed)))
        causes |= {name: causes.get(cause, cause) for name, cause in new_causes.items()}
        reasons |= new_reasons
        if len(loaded) == len(preload.modules) and not left_out:
            return Preload(sources=sources, installed=installed)
        origins = {name: origin for name, origin in preload.origins.items() if name not in left_out}
        preload = msgspec.structs.replace(preload, modules=tuple(loaded), origins=origins)


def _find_obstacles(command: Command, causes: Mapping[str, str], reasons: Mapping[str, str], total: int) -> tuple[Obstacle, ...]:
    """Return the modules that keep many of `total` modules out.  `causes` maps each module that is left out to the one at fault."""
    obstacles = []
    for module, dependents in Counter(cause for name, cause in causes.items() if name != cause).most_common():
        if dependents < max(_MANY_MODULES, _LARGE_SHARE * total):
            break
        is_reloaded = module.partition(".")[0] in command.reload
        default = "is named in `reload`" if is_reloaded else "is not among the app's installed modules"
        obstacles.append(Obstacle(module, reasons.get(module, default), dependents))
    return tuple(obstacles)


def _list_variables(command: Command, notes: Mapping[tuple[str, str], None]) -> tuple[str, ...]:
    """Return the environment variables that the app sets before it executes Python."""
    usual = {f"{name}={value}" for name, value in command.build_environment().items()}
    names = ["HOSTNAME"]
    for kind, text in notes:
        if kind == "inherited" and text not in usual:
            names.append(text.partition("=")[0])
    return tuple(dict.fromkeys(names))


def start_zygote(command: Command, loop: str, preload: Preload, *, learns: bool = False) -> ForkServer:
    """Return a zygote that is ready to fork.  With `learns`, its hosts report their imports.

    Raises:
        ServerError: Python does not start.
    """
    _cache_bytecode([*map(str, GUEST.iterdir()), *preload.installed.values()])
    server = _start(command, loop, preload, learns=learns, is_trial=False)
    if server.early_output is None:
        server.unshared = preload.own.obstacle
        return server
    if preload.own.modules:  # the trial had another environment, such as no `repeatable_ids`
        own = preload.own.limit(server.early_output)
        return start_zygote(command, loop, msgspec.structs.replace(preload, own=own), learns=learns)
    if preload.modules:  # an import is not repeatable, so leave all to the hosts
        return start_zygote(command, loop, msgspec.structs.replace(preload, modules=()), learns=learns)
    raise ServerError(
        f"Python did not start for app({str(command.target)!r}); check its `env`.  It printed:\n{server.early_output[-1000:]}"
    )


def _cache_bytecode(files: Iterable[str]) -> None:
    """Write the missing bytecode of source files, because neither a zygote nor a host may.  This executes none of them."""
    if sys.dont_write_bytecode:
        return
    with warnings.catch_warnings(action="ignore"):
        for file in files:
            if not file.endswith(".py"):
                continue
            cached = Path(cache_from_source(file))
            with suppress(OSError, SyntaxError, ValueError):  # the host gets the error
                if not cached.exists() or cached.stat().st_mtime <= Path(file).stat().st_mtime:
                    SourceFileLoader("module", file).get_code("module")


def _start(command: Command, loop: str, preload: Preload, *, learns: bool, is_trial: bool) -> ForkServer:
    target, imported = command.target, set(preload.modules)
    settings = msgspec.to_builtins(preload) | {"target": command.entry_point, "loop": loop, "is_trial": is_trial}
    settings["learns"] = str(command.preload) if learns else ""
    settings["installed"] = [file for name, file in preload.installed.items() if name not in imported and file.endswith(".py")]
    settings["argv"] = command.argv
    settings["path"] = str(target.parent) if isinstance(target, Path) else HOME
    settings["own_paths"] = [HOME, *(path for path in command.files if path.startswith("/"))]
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="killpoint-") as file, ExitStack() as stack:
        if preload.own.modules:
            folder = acquire_folder("zygote", for_server=False)
            stack.callback(folder.release)
            folder.reset_root(command.module_path)
            folder.restore(Snapshot())
            install_files(command, folder)
            settings |= {"root": str(folder.root), "project": [os.path.realpath(path) for path in command.module_path]}
        else:
            settings["own"] = None
        json.dump(settings, file)
        file.flush()
        return ForkServer([sys.executable, str(GUEST / "zygote.py"), file.name], command.build_environment(), is_app=True)
