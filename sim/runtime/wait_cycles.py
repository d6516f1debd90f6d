"""Find a cycle in the graph of waiting threads or tasks, and report it as a crash of the kind `Deadlock`.

`trio_deadlocks.py` and `threaded/deadlocks.py` build the graph for the two engines.
"""

from __future__ import annotations

import asyncio
import dis
from collections.abc import Iterable, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from ..base.frames import is_program

if TYPE_CHECKING:
    from .engine import EngineHost

__all__ = ["Wait", "calls_release", "find_cycle", "is_plain_lock", "report_cycle"]

_FRAMES = 8
"""The number of frames shown for each waiter."""

_ASYNC_LOCKS = {asyncio.Lock: "asyncio.Lock", trio.Lock: "trio.Lock", trio.StrictFIFOLock: "trio.StrictFIFOLock"}


class Wait(NamedTuple):
    """`waiter` cannot go on before `blocker` does.  `lock` is None for a join.  `frames` is the waiter's stack, the outermost first."""

    waiter: Any
    blocker: Any
    lock: object
    frames: Sequence[FrameType]


def find_cycle(waits: dict[Any, list[Wait]]) -> list[Wait]:
    """Return one cycle, or an empty list.  Waiters that lead to no cycle are peeled off first."""
    while True:
        left = {waiter: kept for waiter, edges in waits.items() if (kept := [wait for wait in edges if wait.blocker in waits])}
        if len(left) == len(waits):
            break
        waits = left
    path: dict[Any, Wait] = {}
    waiter = next(iter(left), None)
    while waiter is not None and waiter not in path:
        path[waiter] = left[waiter][0]
        waiter = path[waiter].blocker
    return list(path.values())[list(path).index(waiter) :] if path else []


def calls_release(frames: Iterable[FrameType]) -> bool:
    """Return True if one of the functions calls a method `release`.  Passing `lock.release` to another thread does not count."""
    steps = (step for frame in frames if is_program(frame.f_code.co_filename) for step in dis.get_instructions(frame.f_code))
    return any(step.argval == "release" and (step.opname == "LOAD_METHOD" or "self" in step.argrepr) for step in steps)


def is_plain_lock(resource: object) -> bool:
    """Return True for a lock that any thread may release.  `interpose/mutexes.py` has classes of its own, so the type does not show it."""
    return hasattr(resource, "acquire") and not hasattr(resource, "_is_owned")


def report_cycle(machine: EngineHost, cycle: Sequence[Wait]) -> None:
    """Record a crash whose message has a line for each wait, followed by the waiter's stack."""
    lines = []
    for wait in cycle:
        blocker = "itself" if wait.blocker is wait.waiter else _name_waiter(wait.blocker)
        reason = f"{blocker} to end" if wait.lock is None else f"{_name_lock(wait)}, held by {blocker}"
        lines.append(f"{_name_waiter(wait.waiter)} waits for {reason}")
        own = [frame for frame in reversed(wait.frames) if is_program(frame.f_code.co_filename)]
        lines += [f"    at {frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_name}" for frame in own[:_FRAMES]]
    machine.world.crash(machine, "Deadlock", "\n".join(lines), "", ())


def _name_waiter(waiter: Any) -> str:
    if isinstance(waiter, trio.lowlevel.Task):
        own = (frame for frame, _ in waiter.iter_await_frames() if is_program(frame.f_code.co_filename))
        named_by_us = waiter.name.startswith(("killpoint.sim.", "<"))
        return f"task {next((frame.f_code.co_qualname for frame in own), waiter.name) if named_by_us else waiter.name}"
    return f"task {waiter.get_name()}" if hasattr(waiter, "get_coro") else f"thread {waiter.name}"


def _name_lock(wait: Wait) -> str:
    """Return the type of a lock, with the name under which the waiter's code knows it."""
    kinds = (name for base, name in _ASYNC_LOCKS.items() if isinstance(wait.lock, base))
    kind = next(kinds, "Lock" if is_plain_lock(wait.lock) else "RLock")
    for frame in reversed(wait.frames):
        if is_program(frame.f_code.co_filename):
            used = frame.f_code.co_names
            variables = {name: frame.f_globals[name] for name in used if name in frame.f_globals} | dict(frame.f_locals)
            attributes = {f"{name}.{field}": _attributes(value).get(field) for name, value in variables.items() for field in used}
            for name, value in (variables | attributes).items():
                if value is wait.lock:
                    return f"{kind} `{name}`"
    return f"an unnamed {kind}"


def _attributes(value: object) -> Any:
    """Return the instance attributes of an object without calling its `__getattr__`."""
    try:
        return object.__getattribute__(value, "__dict__")
    except (AttributeError, TypeError):
        return {}
