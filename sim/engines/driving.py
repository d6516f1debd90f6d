"""Track which world each thread is driving, and which host's code is running.

A debugger that has stopped a host is not part of that host.  It gets the real files, clocks, sockets and streams (see `cpython/tracing.py`).
"""

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from threading import get_ident, main_thread
from types import FrameType
from typing import TYPE_CHECKING

from ..cpython.tracing import Probe

if TYPE_CHECKING:
    from .engine import EngineHost, EngineWorld

__all__ = ["begin", "current", "driven", "end", "in_debugger", "in_main_thread", "in_thread", "machine", "nested", "outside"]
__all__ += ["find_world", "stopped_by_debugger"]

_driven: list[tuple[EngineWorld | None, int, Probe]] = []
"""The open blocks of all threads.  A signal handler in the main thread can open one while a host's real thread runs."""


def begin(world: EngineWorld) -> None:
    """Mark this thread as driving `world`.  Calls may nest."""
    _driven.append((world, get_ident(), Probe()))


def end() -> None:
    """Undo the latest `begin`."""
    _driven.pop()


def driven() -> bool:
    """True if some world is being driven."""
    return bool(_driven)


def in_main_thread() -> bool:
    """True in the thread that handles signals."""
    return get_ident() == main_thread().ident


def nested() -> bool:
    """Return True if the current world is being driven from inside another world."""
    return len(_driven) > 1


def machine(own_callbacks: int = 0) -> EngineHost | None:
    """Return the machine whose program is calling, or None if the caller is not a host's program.

    An audit hook must pass `own_callbacks=1`, because CPython counts it like a debugger's callback.
    """
    if not _driven:
        return None
    try:
        world, thread, probe = _driven[-1]
    except IndexError:  # another thread has just stopped driving
        return None
    if thread != get_ident():
        found = current()
        if found is None:
            return None
        world, probe = found
    if world is None:
        return None
    if probe.depth.value != probe.idle:
        if probe.is_active(sys._getframe(), own_callbacks=own_callbacks):
            return None
        probe.reset()
    return world.running


def current() -> tuple[EngineWorld, Probe] | None:
    """Return the world that this thread works for, and the thread's probe.  Return None if there is no such world."""
    here = get_ident()
    for world, thread, probe in _driven[::-1]:
        if thread == here:
            return None if world is None else (world, probe)
    return None


def find_world() -> EngineWorld | None:
    """Return the innermost world that any thread drives.  Unlike `current`, this works in a signal handler, which runs outside it."""
    return next((world for world, _, _ in _driven[::-1] if world is not None), None)


def in_debugger() -> bool:
    """Return True if the caller is a debugger that has stopped a world in this thread."""
    try:
        _, thread, probe = _driven[-1]
    except IndexError:
        return False
    if probe.depth.value == probe.idle and thread == get_ident():
        return False
    found = current()
    return found is not None and found[1].is_active(sys._getframe())


def stopped_by_debugger(world: EngineWorld | None = None, *, own_callbacks: int = 0) -> bool:
    """Return True if a debugger is executing in a thread that works for `world`, or for any world.  Any thread may call this.

    `own_callbacks` of the calling thread are not a debugger's.
    """
    tops = []
    try:
        for owner, thread, probe in _driven[:]:
            own = own_callbacks if thread == get_ident() else 0
            if world in (None, owner) and probe.depth.value - own != probe.idle:
                tops.append((sys._current_frames().get(thread), probe, own))
        return any(probe.is_active(top, own_callbacks=own + _is_preempting(top)) for top, probe, own in tops)
    finally:
        tops.clear()  # in the calling thread it holds this frame, and that cycle would keep the host's frames and their objects alive


def _is_preempting(top: FrameType | None) -> bool:
    """Return True if the innermost frame belongs to the callback that preempts threads, which must not pass for a debugger."""
    modules = "killpoint.sim.threaded.line_events", "killpoint.sim.threaded.preemption", "killpoint.sim.noise"
    return top is not None and top.f_globals.get("__name__") in modules


@contextmanager
def in_thread(thread: int, probe: Probe) -> Iterator[None]:
    """Attribute `thread` to the current world inside the block, while the caller waits for it.  `probe` must belong to that thread."""
    found = current()
    entry = None if found is None else found[0], thread, probe
    _driven.append(entry)
    try:
        yield
    finally:
        _driven.remove(entry)


class _Outside:
    """A class, because a process host enters it for each slice and a generator would cost three times as much."""

    __slots__ = ("_entry",)

    def __enter__(self) -> None:
        self._entry = None, get_ident(), Probe()
        _driven.append(self._entry)

    def __exit__(self, *_: object) -> None:
        _driven.remove(self._entry)


def outside() -> AbstractContextManager[None]:
    """Treat the code inside the block as outside every host, so that it gets the real standard library."""
    return _Outside()
