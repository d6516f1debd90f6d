"""Count the starts and the deaths of threads, executor jobs and asyncio tasks.  In this module, "thread" means all three.

`recovery/dead_threads.py` decides with further runs whether a death matters.  The counts select the few runs that need them.
Counting changes neither the history nor the digest, and keeps none of the program's objects alive.
"""

import threading
import traceback
import weakref
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from types import CodeType, FunctionType, MethodType
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from ...base.frames import is_program, select_frames
from ...engines.error_log import read_message
from ...engines.host_errors import unwrap_group
from ...threaded.engine import ThreadEngine

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["Group", "Life", "Lifetimes", "Role", "identify_code", "note_task_end"]

Role = tuple[tuple[str, int, str], ...]
"""The file, line and name of a thread's function, and of each function among its arguments.  It is the same in every run."""

_FRAMES = 5
"""The frames of a traceback that are kept."""

_MOST_DESCRIBED = 100
"""The deaths of a group whose tracebacks are read.  A stream raises one exception again and again, and its traceback grows each time."""


class Death(NamedTuple):
    """An exception that has ended a thread.  `places` is its traceback, the outermost frame first."""

    error: str
    message: str
    places: tuple[str, ...]


@dataclass(eq=False, slots=True)
class Group:
    """The threads of one incarnation that have the same role.  `missing` counts the deaths that no start has followed."""

    host: str
    role: Role
    noun: str
    started: int = 0
    died: int = 0
    missing: int = 0
    death: Death | None = None
    latest_task: weakref.ref[Any] | None = None


class Life(msgspec.Struct, eq=False, gc=False):  # without `gc`, the search for lost tasks does not follow it
    """One thread, with the virtual time of its start and the number of connections that its host had had by then."""

    group: Group
    started_at: float
    connections: int
    has_died: bool = False

    def record_death(self, error: BaseException) -> None:
        """Count the exception that has ended the thread, once."""
        if self.has_died:
            return
        self.has_died = True
        self.group.died += 1
        self.group.missing += 1
        if self.group.died <= _MOST_DESCRIBED:
            self.group.death = _describe_death(unwrap_group(error))


class Lifetimes:
    """The threads of one run."""

    def __init__(self) -> None:
        self._groups: dict[tuple[str, int], dict[Role, Group]] = {}
        self._threads: dict[Life, int] = {}
        """The incarnation of each `threading.Thread` or job that has not ended."""
        self._final: list[Group] | None = None

    def add_thread(self, machine: Machine, public: threading.Thread) -> Life | None:
        """Count the start of a thread.  Return None for the handler of a connection."""
        if _has_just_accepted(machine):
            return None
        life = _begin_life(machine, self._find_group(machine, _identify_thread(public), "thread"))
        self._threads[life] = machine.incarnation
        return life

    def remove_thread(self, life: Life) -> None:
        """Record that a thread has ended."""
        del self._threads[life]

    def watch_job(self, machine: Machine, function: Callable[..., Any]) -> Callable[..., Any]:
        """Return `function` so that it is counted while an executor runs it, unless it is the handler of a connection."""
        role = tuple(map(identify_code, _list_codes([function])))
        if not role or _has_just_accepted(machine):
            return function
        return partial(self._run_job, weakref.ref(machine), self._find_group(machine, role, "job"), function)

    def _run_job(self, host: Callable[[], Any], group: Group, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        __tracebackhide__ = True
        life = _begin_life(host(), group)
        self._threads[life] = host().incarnation
        try:
            return function(*args, **kwargs)
        except Exception as error:
            life.record_death(error)
            raise
        finally:
            self.remove_thread(life)

    def add_task(self, machine: Machine, task: object, coroutine: object) -> Life | None:
        """Count the start of a task.  Return None for the handler of a connection, and for a task without Python code."""
        code = getattr(coroutine, "cr_code", None)
        if type(code) is not CodeType or _has_just_accepted(machine):
            return None
        group = self._find_group(machine, (identify_code(code),), "task")
        if group.latest_task is not None:  # a supervisor may replace a task without a look at its exception
            note_task_end(group.latest_task())
        group.latest_task = weakref.ref(task)
        return _begin_life(machine, group)

    def _find_group(self, machine: Machine, role: Role, noun: str) -> Group:
        groups = self._groups.setdefault((machine.name, machine.incarnation), {})
        group = groups.get(role)
        if group is None:
            group = groups[role] = Group(machine.name, role, noun)
        return group

    def list_living(self, machine: Machine) -> Iterator[Life]:
        """Yield the threads that a host is running."""
        if not machine.alive:
            return
        for life, incarnation in self._threads.items():
            if life.group.host == machine.name and incarnation == machine.incarnation:
                yield life
        for task in _list_tasks(machine):
            if task._killpoint_life is not None and not task.done():
                yield task._killpoint_life

    def list_depleted(self, machines: Iterable[Machine]) -> list[Group]:
        """Return the groups of live hosts that lack a successor, and whose threads have never ended without an exception."""
        if self._final is not None:
            return self._final
        depleted = []
        for machine in machines:
            groups = self._groups.get((machine.name, machine.incarnation))
            if groups is None or not machine.alive:
                continue
            for task in _list_tasks(machine):
                note_task_end(task)
            if lacking := [group for group in groups.values() if group.missing]:
                living = Counter(life.group for life in self.list_living(machine))
                depleted += [group for group in lacking if group.started == group.died + living[group]]
        return depleted

    def close(self, machines: Iterable[Machine]) -> None:
        """Keep the result of `list_depleted`, before teardown ends all threads."""
        self._final = self.list_depleted(machines)


def identify_code(code: CodeType) -> tuple[str, int, str]:
    """Return the entry of a function in a `Role`."""
    return code.co_filename, code.co_firstlineno, code.co_qualname


def note_task_end(task: Any) -> None:
    """Count a task's exception, if it has one, without retrieving it.  A done callback would add an iteration to the program's loop."""
    life = getattr(task, "_killpoint_life", None)
    if life is not None and task.done() and task._exception is not None:
        life.record_death(task._exception)


def _begin_life(machine: Machine, group: Group) -> Life:
    group.started += 1
    if group.missing:
        group.missing -= 1
    return Life(group, machine.world.now, 0 if machine.stack is None else machine.stack.created)


def _has_just_accepted(machine: Machine) -> bool:
    return machine.stack is not None and machine.stack.accepted_in == machine.slices


def _list_tasks(machine: Machine) -> list[Any]:
    return list(machine.engine.asyncio_tasks.values()) if isinstance(machine.engine, ThreadEngine) else []


def _identify_thread(public: threading.Thread) -> Role:
    members = vars(public)
    target = members.get("function" if isinstance(public, threading.Timer) else "_target")
    arguments = members.get("_args")
    codes = _list_codes([target]) or _list_codes([type(target).__call__, type(public).run])[:1]
    if type(arguments) in (list, tuple):
        codes += _list_codes(members["_args"])
    return tuple(map(identify_code, codes))


def _list_codes(values: Iterable[object]) -> list[CodeType]:
    """Return the code of the functions among `values`.  Only exact types are tested, so that none of the program's code runs."""
    codes = []
    for value in values:
        if type(value) is partial:
            codes += _list_codes([value.func, *value.args])
        elif type(value) is MethodType:
            codes += _list_codes([value.__func__])
        elif type(value) is FunctionType:
            codes += _list_codes([vars(value).get("__wrapped__")]) or [value.__code__]
    return codes


def _describe_death(error: BaseException) -> Death:
    frames = [(frame.f_code, line) for frame, line in traceback.walk_tb(error.__traceback__) if is_program(frame.f_code.co_filename)]
    frames.reverse()
    shown = [frames[place] for place in select_frames([code.co_filename for code, _ in frames], _FRAMES)]
    places = tuple(f"{code.co_filename}:{line} in {code.co_name}" for code, line in reversed(shown))
    return Death(type(error).__name__, read_message(error), places)
