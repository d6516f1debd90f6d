"""`killpoint.app`, which turns an existing entry point into the program of a host."""

import hashlib
import importlib
import inspect
import os
import re
import runpy
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial, reduce
from pathlib import Path, PurePosixPath
from typing import Any, Literal, NamedTuple, Protocol
from weakref import WeakKeyDictionary

from ...properties._secrets.masking import note_arguments, note_file, note_settings
from ..base.opened_files import OPENED
from ..base.restart_policy import parse_restart_policy
from ..interpose import current as running
from ..interpose.filesystem.host_files import files_of
from ..interpose.filesystem.project_files import ProjectFiles
from ..machine import Machine, SimHost
from ..scenario import ScenarioError
from ..threaded.context import as_real_thread
from ..threaded.engine import ThreadEngine
from .command import COMMAND_NAME, Command
from .env_file import read_env_files
from .interpreter_state import InterpreterState
from .output_patterns import compile_patterns
from .process_app import ProcessApp
from .sources import find_sources

__all__ = ["App", "AppRunner", "Launch", "app", "list_settings", "list_started_apps"]

_NAME = r"[^\W\d]\w*(?:\.[^\W\d]\w*)*"

_started: WeakKeyDictionary[Machine, float] = WeakKeyDictionary()
"""The virtual time at which a simulated machine first started an app."""


def app(
    target: str | os.PathLike[str],
    *,
    args: Sequence[str] = (),
    env: Mapping[str, str] | None = None,
    env_file: str | os.PathLike[str] | Sequence[str | os.PathLike[str]] | None = None,
    files: Mapping[str, str | bytes] | None = None,
    reload: Sequence[str] = (),
    hide: Sequence[str] = (),
    process: bool = False,
    preload: bool | Literal["all"] = True,
    restart: str = "no",
    prepare: str | Sequence[str | os.PathLike[str]] | None = None,
    roles: Mapping[str, str] | None = None,
    observations: Mapping[str, str] | None = None,
) -> App | ProcessApp:
    """Return a host program that runs an existing entry point as if it had its own process.

    Your modules are executed again at each start, so their globals do not survive a kill and are not shared between hosts.  So are the
    installed packages whose state hosts change.  The standard library and the other packages are imported once and shared.

    With `process=True` it is a process host instead: its processes run in virtual time, can fork, and share nothing with other hosts.

    Args:
        target: `"package.module:function"` to call a function without arguments, `"package.module"` to run a module like `python -m`, or
            the path of a `.py` script.  An `async def` function runs on the scenario's `loop`.  A relative path starts at the folder of the
            calling file, or else at the working directory.  With `process`, it may also be a `.sh` script, the path of an executable, or
            the name of a command.
        args: The command-line arguments, `sys.argv[1:]`.
        env: Environment variables, in addition to `HOME`, `HOSTNAME`, `LANG` and `PATH`.  Of the real environment, only
            `KILLPOINT_*` and `PYTHONBREAKPOINT` are inherited, and by a process host also `PYTHONHOME` and `PYTHONPYCACHEPREFIX`.
        env_file: One or more files of variables, in the format of Docker Compose.  They are found like a script.  Later files override
            earlier ones, and `env` overrides all.
        files: The content of initial files, by path.  They are written durably before the host first runs this app.  A path that ends with
            `/` is an empty directory.
        reload: More installed top-level packages to execute again at each start.  The package of the target always is.
        hide: Names or glob patterns of real files and folders of the project that the app must not see, such as data from a real run.
        process: Run the app as a process host.  This needs Linux with glibc, and a C compiler.
        preload: With `process`, import installed modules once for all starts.  With False, each start imports everything, which is slower.
            With `"all"`, your own modules are imported once too, before the entry point runs, unless hosts would then share a value.
        restart: When the app starts again after it has ended: `"no"`, `"on-failure"`, `"on-failure:N"`, `"always"` or `"unless-stopped"`.
            A failed assertion and a crash loop still fail the run.
        prepare: With `process`, a command that creates more initial files, such as an empty database.  It is a string for `sh -e`, or a
            list of a target and its arguments.  It runs once, with the app's `env` and `files`, and its result is cached.
        roles: A regular expression for each role, the leader first.  The host has a role from when a line of its output
            matches.  A group named `term` gives the term.
        observations: A regular expression for each name that the host observes, as with `host.observe`, whenever a line of its output
            matches.  The value is the only group, a tuple of several groups, or True.  A group that spells an integer becomes one.

    Returns:
        A program for `Scenario.hosts`, `outsiders`, `spares` or `versions`.

    Raises:
        ScenarioError: An argument or an env file is malformed, or a file does not exist.

    Example:
        >>> app("orders.server:main", args=["--port", "8000"], env={"DB": "/data/orders"})
        app('orders.server:main')
    """
    for name, strings in (("args", args), ("reload", reload), ("hide", hide)):
        is_list = isinstance(strings, Sequence) and not isinstance(strings, str)
        if not is_list or not all(isinstance(each, str) for each in strings):
            raise ScenarioError(f"app(): `{name}` must be a list of strings, not {strings!r}")
    for package in reload:
        if not package.isidentifier() or package in {*sys.stdlib_module_names, "killpoint", "trio"}:
            raise ScenarioError(f"app(): cannot reload {package!r}; name a top-level package other than trio and the standard library")
    caller = sys._getframe(1).f_globals.get("__file__")
    folder = Path(caller).resolve().parent if caller else Path.cwd()
    if type(process) is not bool:
        raise ScenarioError(f"app(): `process` must be True or False, not {process!r}")
    if type(preload) is not bool and preload != "all":
        raise ScenarioError(f'app(): `preload` must be True, False or "all", not {preload!r}')
    if not preload and not process:
        raise ScenarioError("app(): preload=False needs process=True; without it, name the packages in `reload`")
    if preload == "all" and not process:
        raise ScenarioError('app(): preload="all" needs process=True, because in-process hosts would share the globals of your modules')
    if prepare is not None and not process:
        raise ScenarioError("app(): `prepare` needs process=True; without it, give the content in `files`")
    patterns = compile_patterns(roles, observations)
    resolved, checked = _resolve_target(target, folder, process=process), _check_files(files or {})
    policy = parse_restart_policy(restart)
    if policy is None:
        raise ScenarioError(f'app(): `restart` must be "no", "on-failure", "on-failure:N", "always" or "unless-stopped", not {restart!r}')
    with as_real_thread(), running.outside():  # the caller may be a host's program
        env_files = _resolve_env_files(env_file, folder)
        variables = read_env_files(env_files, _check_env(env or {}))
        for name, value in variables.items():
            note_settings({name: value}, from_file=name not in (env or {}))
        note_arguments(args)
        for name, content in checked.items():
            note_file(name, content or b"")
        OPENED.env_files.update(env_files)
    command = Command(resolved, tuple(args), variables, checked, frozenset(reload), folder, tuple(hide), preload, policy, env_files)
    if not process:
        return App(replace(command, patterns=patterns))
    if any("/" in pattern.rstrip("/") for pattern in hide):
        raise ScenarioError("app(): with process=True, `hide` applies only to names in the working directory, so it cannot have a '/'")
    return ProcessApp(replace(command, prepare=_resolve_prepare(prepare, folder), patterns=patterns))


def list_settings(program: object) -> list[object]:
    """Return the arguments, the values of the variables and the content of the files that `app` has given a program, if any."""
    if type(program) is App:
        command = program._command
    elif type(program) is ProcessApp:
        command = program.command
    else:
        return []
    return [*command.args, *command.env.values(), *command.files.values()]


def list_started_apps(machines: Iterable[Machine]) -> dict[str, float]:
    """Return the names of the machines that have started an in-process app, each with the virtual time of its first start."""
    return {machine.name: _started[machine] for machine in machines if machine in _started}


def _resolve_target(target: object, folder: Path, *, process: bool) -> str | Path:
    """Return the absolute path of a script or an executable, or the validated name of a module, a function or a command."""
    text = os.fspath(target) if isinstance(target, os.PathLike) else target
    if isinstance(text, str) and text.endswith((".py", ".sh") if process else ".py"):
        for path in (folder / text, Path(text)):
            if path.is_file():
                return path.resolve()
        raise ScenarioError(f"app(): there is no script {text} in {folder} or in the working directory")
    if process and isinstance(text, str):
        if "/" in text or isinstance(target, os.PathLike):
            return _resolve_executable(text, folder)
        if re.fullmatch(COMMAND_NAME, text):
            return text
    if not isinstance(text, str) or not re.fullmatch(f"{_NAME}(?::{_NAME})?", text):
        raise ScenarioError(f'app(): the target must be "package.module:function", "package.module" or "script.py", not {target!r}')
    return text


def _resolve_executable(name: str, folder: Path) -> Path:
    for path in (folder / name, Path(name)):
        if os.path.isfile(path):  # noqa: PTH113  # never raises OSError
            if not os.access(path, os.X_OK):
                raise ScenarioError(f"app(): {path} is not executable; allow that with `chmod +x`")
            return path.parent.resolve() / path.name  # a program may act on the name of its link
    where = "" if name.startswith("/") else f" in {folder} or in the working directory"
    raise ScenarioError(f"app(): there is no executable {name!r}{where}; the target is only the path, and arguments belong in `args`")


def _resolve_prepare(given: object, folder: Path) -> tuple[str | Path, tuple[str, ...]] | None:
    """Return the target and the arguments of the command in `prepare`."""
    if given is None:
        return None
    if isinstance(given, str) and given.strip():
        with suppress(ValueError):  # the shell may know a syntax that `shlex` does not
            note_arguments(shlex.split(given))
        note_arguments(given.split())
        return Path("/bin/sh"), ("-ec", given)
    if not isinstance(given, list | tuple) or not given or not all(isinstance(each, str | os.PathLike) for each in given):
        raise ScenarioError(f'app(): `prepare` must be a shell command, or a list such as ["manage.py", "migrate"], not {given!r}')
    args = tuple(os.fspath(each) for each in given[1:])
    note_arguments(args)
    try:
        return _resolve_target(given[0], folder, process=True), args
    except ScenarioError as error:
        raise ScenarioError(f"{error} (the first item of `prepare`)") from None


def _resolve_env_files(given: object, folder: Path) -> tuple[Path, ...]:
    if given is None:
        return ()
    paths = []
    for name in given if isinstance(given, list | tuple) else [given]:
        if not isinstance(name, str | os.PathLike):
            raise ScenarioError(f"app(): `env_file` must be a path or a list of paths, not {given!r}")
        found = [path for path in (folder / name, Path(name)) if os.path.isfile(path)]  # noqa: PTH113  # never raises OSError
        if not found:
            raise ScenarioError(f"app(): the env_file {os.fspath(name)!r} is not a file in {folder} or in the working directory")
        paths.append(found[0].resolve())
    return tuple(paths)


def _check_env(env: object) -> dict[str, str]:
    if not isinstance(env, Mapping):
        raise ScenarioError(f"app(): `env` must map names to strings, not be {env!r}")
    for name, value in env.items():
        if not (isinstance(name, str) and isinstance(value, str)) or not name or "=" in name:
            raise ScenarioError(f"app(): `env` must map names without '=' to strings, but it maps {name!r} to {value!r}")
    return dict(env)


def _check_files(files: object) -> dict[str, bytes | None]:
    """Return the content of each file by its normalised path, which may be relative.  A directory has None."""
    if not isinstance(files, Mapping):
        raise ScenarioError(f"app(): `files` must map paths to their content, not be {files!r}")
    checked: dict[str, bytes | None] = {}
    for path, content in files.items():
        if not isinstance(path, str) or not isinstance(content, str | bytes):
            raise ScenarioError(f"app(): `files` must map strings to str or bytes, but it maps {path!r} to a {type(content).__name__}")
        name = PurePosixPath(path.lstrip("/"))
        if not name.parts or ".." in name.parts or (path.endswith("/") and content):
            raise ScenarioError(f"app(): {path!r} in `files` must name a file without '..', or a directory whose content is \"\"")
        checked[str(PurePosixPath(path))] = None if path.endswith("/") else content.encode() if isinstance(content, str) else content
    from_root = _strip_roots(checked)
    for path in from_root:
        if any(from_root.get(str(parent)) is not None for parent in PurePosixPath(path).parents):
            raise ScenarioError(f"app(): /{path} in `files` is inside another file")
    return checked


def _strip_roots(files: Mapping[str, bytes | None]) -> dict[str, bytes | None]:
    """Return the files by their paths from the root, for a host whose working directory is the root."""
    return {path.lstrip("/"): content for path, content in files.items()}


class Launch(NamedTuple):
    """The initial state of an app's process.

    Attributes:
        argv: `sys.argv`.
        env: All environment variables.
        path: The entries to put before `sys.path`.
        packages: Installed top-level packages that are re-executed, like the user's modules.
        files: The content of each initial file by its path from the root.  A directory has None.
        digest: Identifies the app across restarts, even if each start calls `app` again.
        project: The real files that the app sees.
    """

    argv: tuple[str, ...]
    env: dict[str, str]
    path: tuple[str, ...]
    packages: frozenset[str]
    files: dict[str, bytes | None]
    digest: str
    project: ProjectFiles


class AppRunner(Protocol):
    """The `app_runner` attribute through which a host that is not simulated runs an app."""

    started: bool

    def start(self, launch: Launch) -> None:
        """Give the current process this state, and set `started`."""
        ...


class App:
    """The program that `app` returns.  `folder` has the file that called `app`, and `package` has the entry point."""

    is_app = True

    def __init__(self, command: Command) -> None:
        self.folder = command.folder
        self._command = command
        target = self._target = command.target
        self._files = _strip_roots(command.files)
        self._packages = command.reload
        self.package = re.split("[.:]", target)[0] if isinstance(target, str) else None
        if self.package is not None:
            self._packages |= {self.package} - sys.stdlib_module_names
        identity = str(target), command.args, sorted(command.env.items()), sorted(self._files.items())
        self._digest = hashlib.sha256(ascii(identity).encode()).hexdigest()

    def __repr__(self) -> str:
        return f"app({str(self._target)!r})"

    @property
    def has_files(self) -> bool:
        """True if the app has initial files."""
        return bool(self._files)

    @property
    def restarts(self) -> bool:
        """True if the app has a restart policy."""
        return self._command.restart.on_failure

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that the app's output shows."""
        return tuple(role for role, _ in self._command.patterns.roles)

    def to_command(self) -> Command:
        """Return the command that runs this app as a process host, without its initial files."""
        return replace(self._command, files={})

    def source_files(self) -> set[Path]:
        """Return the app's Python and env files, for `Scenario.code_digest`."""
        found = find_sources(self._target if isinstance(self._target, Path) else re.split("[.:]", self._target)[0])
        return found | set(self._command.env_files)

    def __call__(self, host: Any) -> object:
        """Start the app on `host`.  Return the coroutine of an `async def` entry point."""
        runner: AppRunner | None = getattr(host, "app_runner", None)
        engine = host._machine.engine if isinstance(host, SimHost) else None
        if isinstance(engine, ThreadEngine) and engine.app_state is None:
            self._start_simulated(engine, self._launch(host.name))
        elif runner is not None and not runner.started:
            if self.restarts:
                raise ScenarioError(f"{self!r} has a restart policy, which works only in the simulator")
            runner.start(self._launch(host.name))
        else:
            raise ScenarioError(f"{self!r} must be the program of a host, or be called once from a plain `def main(host)`")
        return self._run()

    def _launch(self, host: str) -> Launch:
        env = self._command.merge_environment({"HOSTNAME": host})
        path = (str(self._target.parent),) if isinstance(self._target, Path) else ()
        with as_real_thread(), running.outside():
            project = self._command.create_project()
        return Launch(self._command.argv, env, path, self._packages, self._files, self._digest, project)

    def _start_simulated(self, engine: ThreadEngine, launch: Launch) -> None:
        machine = running.machine_of(engine)
        _started.setdefault(machine, machine.world.now)
        engine.may_be_trio = False
        machine.world.supervisor.watch(machine, self._command.restart)
        if any(self._command.patterns):
            machine.read_output = partial(self._command.patterns.observe, machine)
        if launch.digest not in machine.installed:
            machine.installed |= {launch.digest}
            self._write_files(machine)
        files = files_of(machine)
        files.is_app = True
        if files.project is None:  # an app that applies a schema has one already
            files.project = launch.project
        engine.app_state = InterpreterState(
            machine.world, launch.argv, launch.env, [*launch.path, *sys.path], launch.packages, files.project
        )
        engine.app_state.enter()  # the engine calls `leave` when this thread first waits

    def _write_files(self, machine: Machine) -> None:
        """Put the initial files on the disk.  This passes no injection point, as they were there before the program started."""
        disk = machine.disk
        for path, content in self._files.items():
            disk.mount()
            parts = path.split("/")
            directory = disk.root
            for name in parts if content is None else parts[:-1]:
                directory = disk.imply(directory, name)
                directory.explicit = True
            if content is not None:
                disk.write(path, 0, content)
                disk.truncate(path, len(content))  # an earlier version may have left a longer file
                disk.fsync(path)
                disk.fsync_directory("/".join(parts[:-1]))

    def _run(self) -> object:
        if isinstance(self._target, Path):
            runpy.run_path(str(self._target), run_name="__main__")
            return None
        module, _, function = self._target.partition(":")
        if not function:
            runpy.run_module(module, run_name="__main__", alter_sys=True)
            return None
        main: Any = reduce(getattr, function.split("."), importlib.import_module(module))
        result = main()
        if inspect.isawaitable(result):
            return result
        sys.exit(result)  # as the script that pip generates for an entry point does
