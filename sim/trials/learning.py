"""Learn which modules the apps with `process=True` import while they serve the scenario's operations.

The **learning run** has no faults, no noise and a fixed seed.  It does not depend on the schedule that needs it, so a search and a replay
get the same zygotes.  Its result is kept on disk.  An app that it does not start learns its imports alone (`apps/process_app.py`).
"""

import sys
import time
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from ...properties.history import Value
from ..apps.app_hosts import TrialSession, list_programs, open_trial
from ..apps.command import Command
from ..apps.probe import Probe
from ..apps.process_app import ProcessApp, is_learning, learning_imports
from ..apps.sources import find_sources
from ..apps.zygotes import Preload, plan_preload
from ..processes import ProcessProgram, find_process_hosts, prepare_process_hosts
from ..processes.file_states import read_inputs
from ..processes.read_cache import Entry
from ..scenario import Scenario, Unique
from ..scenario.argument_pools import argument_pool
from ..scenario.placeholders import fill
from ..schedule import Call
from ..state.packages import is_user_module
from ..state.watch import find_module

__all__ = ["list_sources", "prepare_hosts"]

_ROUNDS = 3
"""How often each operation is called.  A call may come before its server listens, or need the effect of another operation."""
_PAUSE = 1.5
"""The virtual seconds before each round and after the last, in which hosts start and workers take their jobs."""
_LONGEST_CALL = 30.0
"""The virtual seconds after which an open call ends the learning run."""


class _Learnt(NamedTuple):
    """The preloads by `Command.identify`, and the states of their sources.  An app that was not started has no preload."""

    preloads: Mapping[Hashable, Preload | None]
    states: list[list[str]]


_learnt: WeakKeyDictionary[type[Scenario], _Learnt] = WeakKeyDictionary()


def prepare_hosts(scenario: Scenario, open_session: Callable[..., TrialSession]) -> None:
    """Prepare the process hosts for a run.  Only the first call for a scenario is slow."""
    apps = _list_apps(scenario)
    if not apps or not scenario.operations():
        prepare_process_hosts(scenario)
        return
    prepare_process_hosts(scenario, without=[program for _, program in apps])
    if is_learning():
        return
    preloads = _find_preloads(_find_declared(type(scenario)), [program.command.identify() for _, program in apps], open_session)
    for name, program in apps:
        preload = preloads[program.command.identify()]
        if preload is None:
            program.prepare_among(name, {**scenario.hosts, **scenario.outsiders, **scenario.spares}, scenario.loop)
        else:
            program.prepare_zygote(name, scenario.loop, preload)


def _list_apps(scenario: Scenario) -> list[tuple[str, ProcessApp]]:
    return [(name, each) for name, each in find_process_hosts(scenario) if isinstance(each, ProcessApp) and each.command.preload]


def _find_declared(kind: type[Scenario]) -> type[Scenario]:
    """Return the class without the changes of `Scenario.sized` and of a search's options, which a replay may not have."""
    base, *mixins = kind.__bases__
    is_variant = "mutant" in vars(kind) and kind.__qualname__ == base.__qualname__
    return _find_declared(base) if is_variant and not mixins else kind


def _find_preloads(
    kind: type[Scenario], apps: Sequence[Hashable], open_session: Callable[..., TrialSession]
) -> Mapping[Hashable, Preload | None]:
    known = _learnt.get(kind)
    if known is None or not known.preloads.keys() >= set(apps) or known.states != _read_states(known.preloads):
        preloads = dict.fromkeys(apps) | _load_or_learn(kind(), open_session)
        known = _learnt[kind] = _Learnt(preloads, _read_states(preloads))
    return known.preloads


def _read_states(preloads: Mapping[Hashable, Preload | None]) -> list[list[str]]:
    return [preload.read_states() for preload in preloads.values() if preload is not None]


def _load_or_learn(scenario: Scenario, open_session: Callable[..., TrialSession]) -> dict[Hashable, Preload | None]:
    apps = [program for _, program in _list_apps(scenario)]
    prepare_process_hosts(scenario, without=apps)  # the key describes the servers' initial files
    commands: dict[Hashable, Command] = {program.command.identify(): program.command for program in apps}
    key = _build_key(scenario)
    caches = {app: command.open_cache(key) for app, command in commands.items()}
    stored = {app: entry for app, cache in caches.items() if (entry := cache.load()) is not None}
    if len(stored) == len(caches):
        with suppress(msgspec.ValidationError):
            return {app: msgspec.convert(entry.data, Preload | None) for app, entry in stored.items()}

    began = time.time()
    with learning_imports(commands.values(), scenario.loop) as learners:
        is_complete = _run(type(scenario), open_session)
    preloads: dict[Hashable, Preload | None] = {}
    used = [(str(path), False) for path in list_sources(type(scenario))]
    for app, command in commands.items():
        notes = learners[app].notes
        preloads[app] = plan_preload(command, scenario.loop, notes) if notes else None
        used += command.list_dependencies(notes)  # one app decides which jobs another gets
    if is_complete:
        inputs = read_inputs(used)
        for app, cache in caches.items():
            cache.store(Entry(msgspec.to_builtins(preloads[app]), {}, inputs), began)
    return preloads


def _build_key(scenario: Scenario) -> object:
    """Return JSON values for the inputs of the learning run, besides the content of files."""
    kind = type(scenario)
    programs = {**scenario.hosts, **scenario.outsiders, **scenario._kp_list_set_ups()}
    hosts = [(name, _describe_program(name, program)) for name, program in programs.items()]
    operations = []
    for spec in kind.operations().values():
        choices = [ascii(values[:_ROUNDS]) for values in spec.arguments.values() if isinstance(values, Sequence)]
        operations.append((spec.name, spec.timeout, choices))
    settings = {name: ascii(values[0]) for name, values in kind.settings.items()}
    classes = list(dict.fromkeys(base.__qualname__ for base in kind.__mro__))
    return "operations/1", classes, _list_module_files(kind), hosts, operations, settings, kind.loop


def _describe_program(name: str, program: object) -> object:
    if isinstance(program, ProcessProgram):
        return program.describe_start(name)
    return getattr(program, "__qualname__", type(program).__qualname__)


def _list_module_files(kind: type[Scenario]) -> list[str]:
    """Return the user's files that define the scenario, its operations and its programs."""
    roots = [*kind.__mro__, *list_programs(kind), *(spec.function for spec in kind.operations().values())]
    modules = [sys.modules[name] for name in map(find_module, roots) if is_user_module(name)]
    files = {getattr(module, "__file__", None) or "" for module in modules}
    return sorted(str(Path(file).absolute()) for file in files if Path(file).is_file())


def list_sources(kind: type[Scenario]) -> Iterator[Path]:
    """Yield the user's files of the scenario and of its in-process programs, and those that they import."""
    for file in _list_module_files(kind):
        yield from find_sources(Path(file))
    for program in list_programs(kind):
        if not isinstance(program, ProcessProgram):
            yield from getattr(program, "source_files", tuple)()


def _run(kind: type[Scenario], open_session: Callable[..., TrialSession]) -> bool:
    """Execute the learning run.  Return False if an error has ended it."""
    with ExitStack() as stack:
        try:
            calls = _draw_rounds(kind)
            probe = Probe(frozenset())  # a caller's probe must find the same with a warm cache
            session = stack.enter_context(open_trial(kind, open_session, probe))
            _play(session, calls)
        except Exception:  # noqa: BLE001  # a run that meets the error reports it, and other runs must not fail
            return False
        return not session.world.stopped


def _draw_rounds(kind: type[Scenario]) -> list[list[Call]]:
    """Return the calls of each round, without their times.  Operations that are only final come once, at the end."""
    numbers = count(1)

    def choose(description: object, turn: int) -> Value:
        if isinstance(description, Unique):
            return description
        if isinstance(description, Sequence):
            return description[turn % len(description)]
        return argument_pool(description)[0]  # later examples depend on the constants of the loaded modules

    rounds: list[list[Call]] = [[] for _ in range(_ROUNDS)]
    for spec in sorted(kind.operations().values(), key=lambda spec: spec.final):
        if spec.weight == 0 and not spec.final:
            continue
        first = _ROUNDS - 1 if spec.weight == 0 else 0
        for turn in range(first, _ROUNDS):
            arguments = {name: fill(choose(description, turn), numbers) for name, description in spec.arguments.items()}
            rounds[turn].append(Call(0.0, kind.client_names()[0], spec.name, arguments))
    return rounds


def _play(session: TrialSession, rounds: Sequence[Sequence[Call]]) -> None:
    world = session.world
    for calls in rounds:
        world.advance(_PAUSE)
        for call in calls:
            session.apply(msgspec.structs.replace(call, at=world.now))
            if not world.run_until(partial(session.is_idle, call.client), within=_LONGEST_CALL):
                return
    world.advance(_PAUSE)
