"""Identify and name the threads and tasks of a run, without calling the program's code or keeping its tasks alive."""

import asyncio
from types import CoroutineType, FrameType

import trio

from ....sim.cpython.operands import read_slot
from ....sim.threaded import SimThread, find_host_thread, here
from ...objects.identities import Identities
from .files import is_observed
from .timeline import Actor, Timeline

__all__ = ["Actors"]


class Actors:
    """The threads and tasks of one incarnation.  Each is added to `timeline` when it is first seen."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self._identities = Identities()
        self._known: dict[int, Actor] = {}
        self._created: dict[int, tuple[Actor | None, int]] = {}

    def record_creation(self, frame: FrameType) -> None:
        """Record the actor that creates a thread or task in this frame, and when."""
        self._created[self._identities.number(read_slot(frame, 0))] = self.find_running(), len(self._timeline.visits)

    def find_running(self) -> Actor | None:
        """Return the calling task, or else the calling thread.  Return None in trio's scheduler."""
        thread = here.thread
        if thread is None:
            worker = find_host_thread()
            if worker is not None:
                return self.find(worker)
            return self.find(trio.lowlevel.current_task()) if trio.lowlevel.in_trio_task() else None
        loop = asyncio._get_running_loop()
        task = None if loop is None else asyncio.current_task(loop)
        if task is None:
            return self.find(thread)
        actor = self.find(task)
        actor.thread = actor.thread or self.find(thread)
        return actor

    def find(self, runner: object) -> Actor:
        """Return the actor of a simulated thread, a worker thread of trio, or a task of asyncio or trio."""
        number = self._identities.number(runner)
        actor = self._known.get(number)
        if actor is None:
            actor = self._known[number] = _create_actor(runner)
            actor.creator, actor.created = self._created.pop(number, (None, 0))
            self._timeline.actors.append(actor)
        return actor


def _create_actor(runner: object) -> Actor:
    if type(runner) is SimThread:
        # `Thread.name` is a property, which a subclass may override.
        name = runner.name if runner.public is None else object.__getattribute__(runner.public, "_name")
        return Actor(name, "thread")
    if type(runner) is trio.lowlevel.Task:
        return Actor(_name_trio_task(runner), "task")
    if issubclass(type(runner), asyncio.Task):
        return Actor(_name_asyncio_task(runner), "task")  # type: ignore[arg-type]  # `issubclass` does not narrow
    return Actor("worker thread", "thread")


def _name_asyncio_task(task: asyncio.Task[object]) -> str:
    """Return a name such as `Task-2 (refresh)`, in the style of the default names of threads."""
    name, function = asyncio.Task.get_name(task), _find_function(asyncio.Task.get_coro(task))
    return f"{name} ({function})" if function and name.startswith("Task-") else name


def _name_trio_task(task: trio.lowlevel.Task) -> str:
    """Return the name that the program gave to a task, or else the name of its function."""
    function = _find_function(task.coro)
    if task.name.startswith(("killpoint.", "<", "functools.partial(")):
        return function or "main task"
    return function if function and task.name.endswith(f".{function}") else task.name


def _find_function(coroutine: object) -> str:
    if type(coroutine) is CoroutineType and is_observed(coroutine.cr_code.co_filename):
        return coroutine.cr_code.co_name
    return ""
