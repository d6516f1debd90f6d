"""The description of an app of either kind: its command, its environment and its files."""

import hashlib
import os
import re
import shutil
import site
import sys
import sysconfig
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from importlib import metadata
from importlib.machinery import PathFinder
from importlib.util import find_spec
from pathlib import Path
from typing import Literal

from ..base.restart_policy import NEVER, RestartPolicy
from ..interpose.filesystem.project_files import ProjectFiles, find_project, is_hidden
from ..processes.errors import ServerError
from ..processes.guest.killpoint_edits import VARIABLE as EDITS
from ..processes.protocol import HOME
from ..processes.read_cache import ReadCache
from .output_patterns import OutputPatterns
from .sources import find_start_folder, find_target_folder

__all__ = ["COMMAND_NAME", "GUEST", "Command"]

COMMAND_NAME = r"\w[\w.+-]*"
GUEST = Path(__file__).resolve().parents[1] / "processes" / "guest"

_DEFAULTS = {"HOME": "/", "LANG": "C.UTF-8", "PATH": "/usr/local/bin:/usr/bin:/bin"}
_DAEMON_PATH = "/usr/local/sbin:/usr/sbin:/sbin"
"""Distributions install servers here, and leave these folders out of an ordinary user's `PATH`."""
_INHERITED = ("KILLPOINT_", "PYTHONBREAKPOINT")
"""The prefixes of the real variables that every app gets."""
_OF_THE_SEARCH = {f"KILLPOINT_{name}" for name in ("VERBOSE", "SHRINKING", "JUDGING", "WATCHDOG", "SHOW_SECRETS")}
"""The variables that may differ between a search and its replay."""
_INHERITED_BY_PROCESSES = ("PYTHONPYCACHEPREFIX", "PYTHONHOME")
_LEFTOVERS = (".killpoint", ".pytest_cache", ".hypothesis", "__pycache__", ".mypy_cache", ".ruff_cache")
"""Entries of the project that come and go, so that a host must not see them."""
_ABOVE_HOME = str(Path(HOME).parent)
_ABOVE_PROJECT = (".git", ".env", "compose.yaml", "compose.yml", "docker-compose.yml")
"""The names that mark a repository in which the project is one folder.  Its settings often refer to `..`."""


@dataclass(frozen=True, eq=False)
class Command:
    """The arguments of `killpoint.app`.  `folder` has the file that called it, and a directory in `files` has None."""

    target: str | Path
    args: tuple[str, ...]
    env: Mapping[str, str]
    files: Mapping[str, bytes | None]
    reload: frozenset[str]
    folder: Path
    hide: tuple[str, ...]
    preload: bool | Literal["all"] = True
    restart: RestartPolicy = NEVER
    env_files: tuple[Path, ...] = ()
    """The files whose variables `env` includes."""
    prepare: tuple[str | Path, tuple[str, ...]] | None = None
    """The target and the arguments of the command that prepares the files."""
    start_folder: str | None = None
    """The folder in which the command starts, if its target does not decide that."""
    patterns: OutputPatterns = OutputPatterns()  # noqa: RUF009  # it is immutable
    prepares: str | Path | None = None
    """The target of the app whose files this command prepares."""

    @cached_property
    def digest(self) -> str:
        """Identifies the command."""
        fields = str(self.target), self.args, sorted(self.env.items()), sorted(self.files.items()), sorted(self.reload), self.hide
        return hashlib.sha256(ascii((fields, self.folders + self._target_folders, self.prepare)).encode()).hexdigest()

    @cached_property
    def folders(self) -> tuple[str, ...]:
        """The real folders whose entries the working directory shows: the one in which the app starts, and the top of its project."""
        start = self._find_start_folder()
        return tuple(dict.fromkeys([start, find_project(start)]))

    @cached_property
    def _target_folders(self) -> tuple[str, ...]:
        """The folder of `pip install --target` that has the app, and the top of its project.  They supply the entries that `folders` lack."""
        folder = find_target_folder(self.prepares or self.target)
        return () if folder is None else (folder, find_project(folder))

    def identify(self) -> Hashable:
        """Return a value that is equal for commands that can share a zygote.  It includes the inherited environment variables."""
        return self.digest, self.preload, self.restart, tuple(self.merge_environment({}).items())

    @cached_property
    def preparation(self) -> Command | None:
        """The command in `prepare`, with this one's environment, files and working directory."""
        if self.prepare is None:
            return None
        target, args = self.prepare
        command = replace(self, target=target, args=args, prepare=None, preload=False, restart=NEVER)
        return replace(command, start_folder=self.folders[0], prepares=self.target)

    def _find_start_folder(self) -> str:
        if self.start_folder is not None:
            return self.start_folder
        is_executable = isinstance(self.target, Path) and self.target.suffix not in (".py", ".sh")
        start = None if is_executable else find_start_folder(self.target)
        return start or str(self.folder)

    @property
    def argv(self) -> tuple[str, ...]:
        """The initial `sys.argv`."""
        return str(self.target).partition(":")[0], *self.args

    @cached_property
    def entry_point(self) -> str:
        """The target, with a console script replaced by its function and an executable by its path.  A module that can be run comes first.

        Raises:
            ServerError: The target is neither a module nor a command.
        """
        target = str(self.target)
        is_submodule = "." in target and all(part.isidentifier() for part in target.split("."))
        if is_submodule or not re.fullmatch(COMMAND_NAME, target):
            return target
        spec = None if "." in target else PathFinder.find_spec(target, [*self.folders, *sys.path])
        places = None if spec is None else spec.submodule_search_locations
        if spec is not None and (places is None or PathFinder.find_spec("__main__", list(places))):
            return target
        scripts = metadata.entry_points(group="console_scripts", name=target)
        for script in scripts:
            return f"{script.module}:{script.attr}"
        folders = self.build_environment()["PATH"].split(":")
        if "PATH" not in self.env:
            folders += os.get_exec_path()
        searched = ":".join(dict.fromkeys(folders))
        executable = shutil.which(target, path=searched)
        if executable is not None:
            return str(Path(executable).absolute())
        if spec is None and self._may_import(target):
            return target
        advice = "install it, give its path, or set PATH in `env`"
        raise ServerError(f"app(): {target!r} is neither a module that can be run nor a command in {searched}; {advice}")

    def _may_import(self, name: str) -> bool:
        """Return True if a host may find a module that is not on `sys.path`: in `files`, on `PYTHONPATH` or through an import hook."""
        if "." in name:
            return False
        if any(f"/{path}".endswith((f"/{name}.py", f"/{name}/__main__.py")) for path in self.files):
            return True
        return name in sys.modules or bool(PathFinder.find_spec(name, self.module_path) or find_spec(name))

    @cached_property
    def module_path(self) -> tuple[str, ...]:
        """The folders of the user's modules.  pytest and the command line usually give the same ones, so that runs replay exactly."""
        given = [str(Path(self.folders[0], entry)) for entry in self.env.get("PYTHONPATH", "").split(":") if entry]
        standard = {*site.getsitepackages(), str(Path(sys.executable).parent), sysconfig.get_path("scripts")}
        library = str(Path(os.__file__).parent)
        inherited = [str(Path(entry).absolute()) for entry in sys.path if entry not in standard and not entry.startswith(library)]
        own = [self.folders[0], str(self.folder), *self.folders[1:]]
        return tuple(entry for entry in dict.fromkeys([*given, *own, *inherited]) if Path(entry).exists())

    def merge_environment(self, of_host: Mapping[str, str]) -> dict[str, str]:
        """Return the environment variables, given those that depend on the host.  The app's `env` overrides all others."""
        inherited = {name: os.environ[name] for name in sorted(os.environ) if name.startswith(_INHERITED)}
        return {**_DEFAULTS, **of_host, **inherited, **self.env}

    def build_environment(self) -> dict[str, str]:
        """Return the environment variables of a process host.  Each host adds its `HOSTNAME`."""
        env = {"HOME": HOME, "TZ": "UTC", "PATH": f"{Path(sys.executable).parent}:{_DEFAULTS['PATH']}:{_DAEMON_PATH}"}
        env |= {"TMPDIR": "/var/tmp", "PYTHONHASHSEED": "0", "PYTHONUNBUFFERED": "1"}  # noqa: S108  # the host's own
        env |= {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1"}  # their pools start at import, and wait in busy loops
        env |= {"GRPC_DNS_RESOLVER": "native"}  # the default resolver would ask a name server
        env |= {name: os.environ[name] for name in _INHERITED_BY_PROCESSES if name in os.environ}
        env = {name: value for name, value in self.merge_environment(env).items() if name in self.env or name not in _OF_THE_SEARCH}
        inherited = [name for name in env if name.startswith(_INHERITED)]
        inherited += [*_INHERITED_BY_PROCESSES, "PYTHONPATH", "LD_LIBRARY_PATH"]
        hidden = [name for name in inherited if name not in self.env]
        env["LOCKSTEP_INHERITED"] = f"={'='.join(hidden)}="  # see `processes/library/variables.c`
        return env | {"PYTHONDONTWRITEBYTECODE": "1", "PYTHONPATH": ":".join([str(GUEST), *self.module_path])}

    def create_project(self) -> ProjectFiles:
        """Return the real files that one start of an in-process app sees."""
        project = ProjectFiles(self.hide)
        project.add_working(self._find_start_folder())
        if self._target_folders:
            project.add_working(self._target_folders[0])
        return project

    def list_visible(self) -> dict[str, Path]:
        """Return the real entries that the working directory and its parent show to a process host, by relative path."""
        found: dict[str, Path] = {}
        above = Path(self.folders[-1]).parent
        if any((above / name).exists() for name in _ABOVE_PROJECT):
            found = {f"../{entry.name}": entry for entry in sorted(above.iterdir()) if entry.name != Path(HOME).name}
        for folder in self.folders + self._target_folders:
            for entry in sorted(Path(folder).iterdir()):
                found.setdefault(entry.name, entry)
        return {name: entry for name, entry in found.items() if entry.name not in _LEFTOVERS and not is_hidden(f"/{entry.name}", self.hide)}

    def list_real_paths(self, path: str) -> Iterator[str]:
        """Yield the real paths that a path of the host may stand for."""
        if f"{path}/".startswith(f"{HOME}/"):
            yield from (folder + path.removeprefix(HOME) for folder in self.folders + self._target_folders)
        elif f"{path}/".startswith(f"{_ABOVE_HOME}/"):
            yield str(Path(self.folders[-1]).parent) + path.removeprefix(_ABOVE_HOME)
            yield path
        elif not path.startswith(("/proc/", "/dev/", "/sys/")):
            yield path

    def open_cache(self, key: object) -> ReadCache:
        """Return the stored results of this command from any checkout.  `key` has JSON values for their other inputs."""
        files = hashlib.sha256(ascii(sorted(self.files.items())).encode()).hexdigest()
        options = str(self.target), self.args, files, sorted(self.reload), self.hide, self.preload == "all"
        places = self.entry_point, self.folders + self._target_folders, any(name.startswith("../") for name in self.list_visible())
        env = self.build_environment()
        if EDITS in env:  # all removals of `killpoint safeguards` share the results of its first search, and no other command gets them
            env[EDITS] = ""
        return ReadCache((key, options, places, sorted(env.items())), self.folders[-1], self.module_path)

    def list_dependencies(self, notes: Mapping[tuple[str, str], None]) -> list[tuple[str, bool]]:
        """Return each real path that the notes of a run name, and whether it was listed."""
        used = [(text, kind == "list") for kind, text in notes if kind in ("path", "list", "program")]
        used += [(folder, True) for folder in site.getsitepackages()]  # the interpreter has read these before the host began
        return [(real, is_listed) for path, is_listed in used for real in self.list_real_paths(path)]
