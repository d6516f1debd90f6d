"""Find out whether two threads or tasks of a marked test overlap.  If they never do, the test cannot show a race.

Two of them overlap if one is alive while the other is suspended in the program's code.  It does not count if a thread or task only starts
or joins those that are younger than it.

Cost: a look at each thread and task at every switch, until the first overlap.
"""

import asyncio
import inspect
import threading
from collections.abc import Iterable, Mapping, Sequence
from enum import Enum, auto
from functools import lru_cache
from itertools import count, permutations
from math import inf
from types import CodeType, FrameType
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

import trio

from ...sim.base.frames import is_module, list_frames
from ...sim.base.thread_observer import ThreadObserver
from ...sim.cpython.opcodes import find_attribute_lines
from ...sim.threaded import SimThread, classify
from ...sim.trio_engine import NURSERY_JOIN, NURSERY_MODULE

if TYPE_CHECKING:
    from ...sim.threaded import ThreadEngine

__all__ = ["OverlapWatch", "TrioTurns", "runs_loop", "select_program_frames"]

_STARTS_AND_JOINS = frozenset(("start", "join", "submit", "result", "map", "shutdown", "to_thread", "run_in_executor"))
"""The methods of threads, executors and futures."""
_JOINS = frozenset(("wait", "wait_for", "_wait_for_one", "to_thread", "__aexit__", NURSERY_JOIN, "start"))
_JOINING_MODULES = ("asyncio.tasks", "asyncio.taskgroups", "asyncio.threads", NURSERY_MODULE)
"""The functions in which a task waits for others, and their files."""
_JOINABLE = (asyncio.Task, vars(asyncio.tasks)["_GatheringFuture"])
_RUN_LOOP = asyncio.BaseEventLoop.run_forever.__code__


class _State(Enum):
    NEW = auto()
    WORKING = auto()
    JOINING = auto()


_Actor = tuple[str, int]
"""The kind and the number of a thread or task."""


class OverlapWatch(ThreadObserver):
    """An observer of any number of runs.

    Attributes:
        found: Whether two threads or tasks have overlapped.
        had_rivals: Whether two of them were ready to start together.
        had_empty_thread: Whether a thread had nothing to run.
    """

    def __init__(self) -> None:
        self.found = self.had_rivals = self.had_empty_thread = False
        self.on_return()

    def on_return(self) -> None:
        """Forget the run."""
        self._switches = 0
        self._previous: dict[_Actor, _State] = {}
        self._appeared: dict[_Actor, int] = {}
        self._started: dict[_Actor, int] = {}

    def on_threads(self, *, is_single_client: bool) -> bool:  # noqa: ARG002  # the observer's signature
        """Ask for no lines."""
        return False

    def on_switch(self, engine: ThreadEngine) -> None:
        """Look at the threads and the asyncio tasks."""
        if self.found or engine.poisoned or len(engine.threads) + len(engine.asyncio_tasks) < 2:
            return
        self.had_empty_thread |= any(_is_empty(thread) for thread in engine.threads if thread is not engine.main and not thread.frames())
        stacks = {thread: thread.frames() for thread in engine.threads if thread is not engine.current}
        states = {("thread", thread.number): _classify_thread(thread, frames) for thread, frames in stacks.items()}
        states |= {("task", number): _classify_asyncio_task(task, stacks.values()) for number, task in engine.asyncio_tasks.items()}
        self.add(states)

    def add(self, states: Mapping[_Actor, _State | None]) -> None:
        """Compare the threads and tasks that have a state at a switch.  One that has ended since the last switch still counts."""
        actors = {actor: state for actor, state in states.items() if state is not None}
        self._switches += 1
        for actor, state in actors.items():
            self._appeared.setdefault(actor, self._switches)
            if state is not _State.NEW:
                self._started.setdefault(actor, self._switches)
        recent, self._previous = self._previous | actors, actors
        suspended = [actor for actor, state in actors.items() if state is not _State.NEW]
        self.had_rivals |= len(actors) - len(suspended) > 1
        for one in suspended:
            for other in recent:
                if other != one and not any(self._joins(recent, *pair) for pair in permutations((one, other))):
                    self.found = True
                    return

    def _joins(self, actors: Mapping[_Actor, _State], parent: _Actor, child: _Actor) -> bool:
        return actors[parent] is _State.JOINING and self._appeared[child] >= self._started.get(parent, inf)


class TrioTurns(trio.abc.Instrument):
    """Shows the calling trio task and its descendants to a watch, before each turn."""

    def __init__(self, watch: OverlapWatch) -> None:
        self._watch, self._main = watch, trio.lowlevel.current_task()
        self._numbers: WeakKeyDictionary[trio.lowlevel.Task, int] = WeakKeyDictionary()
        self._count = count()

    def before_task_step(self, task: trio.lowlevel.Task) -> None:  # noqa: ARG002  # trio's signature
        """Look at the tasks."""
        if self._watch.found:
            return
        family = [self._main]
        for parent in family:
            family += [child for nursery in parent.child_nurseries for child in nursery.child_tasks]
        for member in family:
            self._numbers.setdefault(member, next(self._count))
        self._watch.add({("trio task", self._numbers[member]): _classify_coroutine(member.coro) for member in family})


def _classify_thread(thread: SimThread, frames: Sequence[FrameType]) -> _State | None:
    """Return None for a thread that is idle, that has no target, or that only runs an event loop."""
    if runs_loop(frames):
        return None
    if own := select_program_frames(frames):
        return _State.JOINING if isinstance(thread.waiting_for, SimThread) else _classify_line(own[-1])
    is_idle = thread.parked and thread.waiting_for is not None
    return None if thread is thread.engine.main or is_idle or _is_empty(thread) else _State.NEW


def _is_empty(thread: SimThread) -> bool:
    public = thread.public
    return public is not None and type(public).run is threading.Thread.run and vars(public).get("_target") is None


def _classify_line(frame: FrameType) -> _State:
    return _State.JOINING if frame.f_lineno in _list_joining_lines(frame.f_code) else _State.WORKING


@lru_cache(maxsize=1024)
def _list_joining_lines(code: CodeType) -> frozenset[int | None]:
    return find_attribute_lines(code, _STARTS_AND_JOINS)


def _classify_asyncio_task(task: Any, stacks: Iterable[Sequence[FrameType]]) -> _State | None:
    if task.done():
        return None
    coroutine = task.get_coro()
    if getattr(coroutine, "cr_running", False):  # its thread is suspended
        own = select_program_frames(next((frames for frames in stacks if coroutine.cr_frame in frames), ()))
        return _classify_line(own[-1]) if own else None
    state = _classify_coroutine(coroutine)
    if state is _State.WORKING and isinstance(task._fut_waiter, _JOINABLE):
        return _State.JOINING
    return state


def _classify_coroutine(coroutine: Any) -> _State | None:
    """Return None for a task that runs none of the program's code, such as one of `asyncio.wait_for`."""
    frames = list_frames(coroutine)
    if inspect.iscoroutine(coroutine) and inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
        return _State.NEW
    own = select_program_frames(frames)
    if not own:
        return None
    for frame in frames[frames.index(own[-1]) + 1 :]:
        if frame.f_code.co_name in _JOINS and is_module(frame.f_code.co_filename, *_JOINING_MODULES):
            return _State.JOINING
    return _State.WORKING


def runs_loop(frames: Iterable[FrameType]) -> bool:
    """Return True for the stack of a thread that runs an asyncio loop."""
    return any(frame.f_code is _RUN_LOOP for frame in frames)


def select_program_frames(frames: Iterable[FrameType]) -> list[FrameType]:
    """Return the frames of the user's files and of installed packages."""
    return [frame for frame in frames if classify(frame.f_code.co_filename).name]
