"""The program that `killpoint.app(..., process=True)` returns.

Before the first run, the app reports what it imports, and its zygote then imports those modules in advance.  `trials/learning.py` has
the run for that.  Without operations, and as a spare or a later version, the app starts alone in a setup world beside the scenario's
servers.  That run has a fixed seed, so every process gets the same zygote.  Its result is kept on disk.
"""

import os
import re
import socket
import time
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from ..base.decisions import CodeUse
from ..base.opened_files import note_host_file
from ..base.read_log import active_read_log
from ..interpose.filesystem.project_files import ProjectFiles, is_hidden
from ..processes import ProcessProgram
from ..processes.engine import LockstepEngine
from ..processes.errors import ServerError
from ..processes.file_states import read_inputs
from ..processes.folders import DataFolder, Snapshot
from ..processes.fork_server import ForkServer, find_fork_server
from ..processes.guest import killpoint_ids
from ..processes.instance import Instance
from ..processes.protocol import Flag
from ..processes.read_cache import Entry, ReadCache
from ..processes.setup import open_setup_world
from ..processes.shadow import Shadow
from ..processes.shortages import has_high_descriptors
from ..processes.tracing import is_trace_complete
from .command import Command
from .initial_files import install_files
from .prepared import PreparedFiles, Tree, compare_trees, read_tree
from .sources import find_sources
from .zygotes import Preload, plan_preload, start_zygote

if TYPE_CHECKING:
    from ..machine import Machine, SimHost

__all__ = ["ProcessApp", "TracedApp", "is_learning", "learning_imports"]

_VISITOR = "killpoint-visitor"
_LEARNING_SECONDS = 6.0
_PREPARER = "killpoint-setup"
_PREPARE_LINES = 50
"""The lines of output that a failed `prepare` shows.  Installers print a page of advice after their error."""
_MOST_PREPARED = 8
"""The number of results of `prepare` that stay in memory.  Each may be a whole database."""

_learners: dict[Hashable, TracedApp] = {}
"""The programs that run in place of the apps during a learning run, by `Command.identify`."""
_prepared: dict[Hashable, tuple[PreparedFiles, ReadCache]] = {}
"""The results of `prepare` commands by `Command.identify`, the least recently used first."""


class ProcessApp(ProcessProgram):
    """An app that is a process host."""

    is_app = True
    patience = 3.0  # a new interpreter imports everything in one turn

    def __init__(self, command: Command) -> None:
        self.command = command
        self._preloads: dict[tuple[object, ...], tuple[Preload, list[str]]] = {}
        """The preload and the state of its sources, for each kind of scenario."""
        self._zygotes: dict[str, Callable[[tuple[str, ...]], ForkServer]] = {}
        self._obstacles: dict[str, list[str]] = {}
        self._prepared: PreparedFiles | None = None

    def __repr__(self) -> str:
        return f"app({str(self.command.target)!r}, process=True)"

    @property
    def restarts(self) -> bool:
        """True if the app has a restart policy."""
        return self.command.restart.on_failure

    @property
    def roles(self) -> tuple[str, ...]:
        """The roles that the app's output shows."""
        return tuple(role for role, _ in self.command.patterns.roles)

    def read_line(self, machine: Machine, level: str, line: str) -> None:
        """Record a line of the output, and the observations that it gives."""
        super().read_line(machine, level, line)
        self.command.patterns.observe(machine, line)

    def source_files(self) -> set[Path]:
        """Return the app's Python and env files, for `Scenario.code_digest`.  A server like gunicorn has the app among its arguments."""
        target = self.command.target
        found = find_sources(target if isinstance(target, Path) else re.split("[.:]", target)[0])
        for name in [re.split("[.:]", argument.rpartition("=")[2])[0] for argument in self.command.args]:
            if name.isidentifier() and any(
                Path(folder, entry).exists() for folder in self.command.folders for entry in (name, f"{name}.py")
            ):
                found |= find_sources(name)
        preparation = self.command.preparation
        if preparation is not None and str(preparation.target).endswith((".py", ".sh")):
            found |= find_sources(preparation.target)
        return found | set(self.command.env_files)

    def prepare_files(self) -> str:
        """Run the `prepare` command, unless its result is known and current.  Return the digest of its files, or "" without one.

        Raises:
            ServerError: The command failed, or did not end.
        """
        command = self.command.preparation
        if command is None:
            return ""
        known = _prepared.pop(command.identify(), None)
        if known is not None and known[0].is_current():
            files, cache = known
            cache.renew()  # a fresh process needs these very files to repeat a run, and the command may give other bytes next time
        else:
            cache = _open_prepared(command)
            files = PreparedFiles(_load_or_prepare(command, cache, f"the `prepare` command of {self}"))
        self._prepared = files
        _prepared[command.identify()] = files, cache
        if len(_prepared) > _MOST_PREPARED:
            del _prepared[next(iter(_prepared))]
        return files.digest

    def prepare_among(self, name: str, programs: Mapping[str, object], loop: str) -> None:
        """Start the app's zygote, and a new one if a module of the user's has been edited since."""
        servers = {host: program for host, program in programs.items() if isinstance(program, ProcessProgram) and not program.is_app}
        first = next((host for host, program in programs.items() if program is self), name)  # its hosts share one zygote
        command = self.command
        key = command.identify(), self.prepare_files(), first, loop, tuple(f"{host} {program}" for host, program in servers.items())
        preload, states = self._preloads.get(key, (None, []))
        if preload is None or states != preload.read_states():
            preload = self._find_preload(first, servers, loop) if command.preload else Preload()
            states = preload.read_states()
            self._preloads[key] = preload, states
        self.prepare_zygote(name, loop, preload)

    def prepare_zygote(self, name: str, loop: str, preload: Preload) -> None:
        """Give the host `name` a zygote with this preload.  Hosts and scenarios share equal zygotes."""
        self.prepare_files()
        key = self.command.identify(), loop, msgspec.json.encode(preload), *preload.read_states()
        self._zygotes[name] = partial(self._find_zygote, key, loop, preload)
        self._zygotes[name](self.prepared_ids)
        self._obstacles[name] = preload.describe_obstacles()

    def _find_zygote(self, key: Hashable, loop: str, preload: Preload, repeatable_ids: tuple[str, ...]) -> ForkServer:
        command = self.command
        if repeatable_ids:
            command = replace(command, env={**command.env, killpoint_ids.CHOSEN: " ".join(repeatable_ids)})
        return find_fork_server((key, repeatable_ids), partial(start_zygote, command, loop, preload))

    def describe_start(self, name: str) -> object:  # noqa: ARG002  # all hosts start alike
        """Return the name that the command has in any checkout."""
        patterns = [(name, pattern.pattern) for group in self.command.patterns for name, pattern in group]
        return self.command.open_cache((repr(self.command.restart), self.prepare_files(), *patterns)).name

    def create_engine(self, machine: Machine) -> LockstepEngine:
        """Return the engine for a new incarnation."""
        program = _learners.get(self.command.identify(), self) if _learners else self
        return LockstepEngine(machine, program)

    def _find_preload(self, name: str, servers: Mapping[str, Any], loop: str) -> Preload:
        others = [f"{host} {program}" for host, program in servers.items()]
        cache = self.command.open_cache(("imports/3", name, loop, others, self.prepare_files()))
        entry = cache.load()
        if entry is not None:
            with suppress(msgspec.ValidationError):
                return msgspec.convert(entry.data, Preload)
        began = time.time()
        learner = TracedApp(self.command, loop, learns=True)
        with closing(learner), open_setup_world({**servers, name: learner, _VISITOR: partial(_visit, name)}) as setup:
            setup.world.advance(_LEARNING_SECONDS)
        preload = plan_preload(self.command, loop, learner.notes)
        cache.store(Entry(msgspec.to_builtins(preload), {}, read_inputs(self.command.list_dependencies(learner.notes))), began)
        return preload

    def start(self, machine: Machine, engine: LockstepEngine) -> None:
        """Fork the first process."""
        machine.world.noise.threaded_code.add((CodeUse.PROCESSES, machine.name))
        machine.world.noise.threaded_code.update((CodeUse.SLOW_IMPORT, text) for text in self._obstacles[machine.name])
        zygote, log = self._zygotes[machine.name](machine.world.config.repeatable_ids), active_read_log()
        if zygote.unshared:
            machine.world.noise.threaded_code.add((CodeUse.UNSHARED_IMPORT, zygote.unshared))
        instance = self._launch(machine, engine, zygote, Flag.HAS_SCHEDULING_POINTS | Flag.NOTES_READS)
        if log is not None:
            instance.notes = log.notes.setdefault(self, {})

    def _launch(self, machine: Machine, engine: LockstepEngine, zygote: ForkServer, flags: Flag | None) -> Instance:
        command = self.command
        machine.world.supervisor.watch(machine, command.restart)
        if machine.instance is None:
            machine.instance = Instance("app", "", Snapshot(), command.module_path)
        instance = machine.instance
        assert isinstance(instance, Instance)
        shadow = instance.shadow = instance.shadow or Shadow(machine, instance.folder.root)
        shadow.restore()
        if command.digest not in instance.installed:
            instance.installed.add(command.digest)
            instance.stop()
            self._install(instance.folder)
            if self._prepared is not None:
                self._prepared.install(instance.folder.root, instance.prepared)
            shadow.load()
        elif not shadow.is_current:
            shadow.load()
        if self._prepared is not None and self._prepared.spin:
            engine.give_up(self._prepared.spin)
            return instance
        engine.launch(zygote, instance, flags)
        engine.notes.list_real_paths = command.list_real_paths
        engine.notes.on_read = self._note_read
        return instance

    def _note_read(self, path: str) -> None:
        if not is_hidden(path, self.command.hide):
            for real in self.command.list_real_paths(path):
                note_host_file(real)
                self._project.note_secrets(real)

    @cached_property
    def _project(self) -> ProjectFiles:
        return self.command.create_project()

    def _install(self, folder: DataFolder) -> None:
        install_files(self.command, folder)


class TracedApp(ProcessApp):
    """An app for one setup world.  It imports everything itself, and `notes` gets each path that it uses."""

    patience = 100.0
    patience_without_progress = 6.0

    def __init__(self, command: Command, loop: str, *, learns: bool = False) -> None:
        super().__init__(command)
        self.notes: dict[tuple[str, str], None] = {}
        self.is_tool = not learns
        self.prepare_files()
        self._zygote = start_zygote(command, loop, Preload(), learns=learns)

    def start(self, machine: Machine, engine: LockstepEngine) -> None:
        """Fork the first process."""
        self._launch(machine, engine, self._zygote, Flag.NOTES_READS).notes = self.notes

    def close(self) -> None:
        """End the zygote."""
        self._zygote.close()

    def check_output(self, purpose: str) -> None:
        """Raise `ServerError` if the output shows a failure that the exit status does not.  `purpose` is the subject of its message."""


class _Preparation(TracedApp):
    """One run of a `prepare` command.  `before` has the files with which it began."""

    purpose = "a `prepare` command"
    before: Tree

    def _install(self, folder: DataFolder) -> None:
        super()._install(folder)
        self.before = dict(read_tree(folder.root))


def _open_prepared(command: Command) -> ReadCache:
    # The ids decide the owners of the files.  An absolute link has the number of one of the library's descriptors.
    return command.open_cache(("prepare/2", os.geteuid(), os.getegid(), has_high_descriptors()))


def _load_or_prepare(command: Command, cache: ReadCache, purpose: str) -> Entry:
    """Run a `prepare` command alone in a setup world, unless its result is on disk and nothing that it has read has changed."""
    entry = cache.load()
    if entry is not None:
        return entry
    began = time.time()
    with closing(_Preparation(command, "asyncio")) as program, open_setup_world({_PREPARER: program}) as setup:
        machine = setup.world.machines[_PREPARER]
        try:
            setup.await_end(machine, purpose, _PREPARE_LINES)
        except ServerError:
            verdict = setup.world.event_log.inconclusive
            if verdict is None or not isinstance(machine.engine, LockstepEngine) or not machine.engine.has_spun:
                raise
            entry = compare_trees({}, {})
            entry.data["spin"] = f"{purpose} did not end: {verdict.reason}"
            # This is never stored on disk, because a higher limit may let the command end.
            return entry._replace(inputs=read_inputs(command.list_dependencies(program.notes)))
        assert isinstance(machine.instance, Instance)
        entry = compare_trees(program.before, dict(read_tree(machine.instance.folder.root)))
    entry = entry._replace(inputs=read_inputs(command.list_dependencies(program.notes)))
    if is_trace_complete(program.notes, command.list_real_paths):
        cache.store(entry, began)
    return entry


@contextmanager
def learning_imports(commands: Iterable[Command], loop: str) -> Iterator[Mapping[Hashable, TracedApp]]:
    """Let the apps with these commands report their imports inside the block.  Yield their stand-ins, by `Command.identify`."""
    with ExitStack() as stack:
        stack.callback(_learners.clear)
        for command in commands:
            learner = stack.enter_context(closing(TracedApp(command, loop, learns=True)))
            learner.patience = 2 * ProcessApp.patience  # bytecode may be missing, but an operation may also meet an endless loop
            _learners[command.identify()] = learner
        yield dict(_learners)


def is_learning() -> bool:
    """Return True inside `learning_imports`."""
    return bool(_learners)


def _visit(name: str, host: SimHost) -> None:
    """Send a request to each port of the host `name`, because frameworks import their views at the first one."""
    machine = host._machine.world.machines[name]
    for _ in range(2):
        time.sleep(1.0)
        for port in list(machine.kernel().listeners):
            with suppress(OSError), socket.create_connection((name, port), timeout=1.0) as connection:
                connection.sendall(f"GET / HTTP/1.0\r\nHost: {name}\r\n\r\n".encode())
                connection.recv(1 << 16)
