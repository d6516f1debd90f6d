"""Freeing what dead programs have left behind.

A killed program's frames are kept as they stand, since freeing them runs its clean-up code.  When the run is over they are freed, with
every handle fenced and everything that they print or raise discarded; and so is the garbage that the run has made (`finalizers.py`).
"""

from __future__ import annotations

import atexit
import gc
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING
from weakref import WeakSet

from ..interpose import current as running
from ..interpose import logs
from ..machine import Machine
from . import finalizers
from .watchdog import NeverYieldsError, watchdog

if TYPE_CHECKING:
    from ..world import World
    from .trio_driver import Engine

__all__ = ["bury", "collect", "open_worlds"]

open_worlds: WeakSet[World] = WeakSet()
"""Worlds that have not been buried."""


def bury(world: World, dead: list[tuple[Machine, Engine]]) -> None:
    """Free programs of a world that is over; empties the list, since the last reference must go while everything is fenced."""
    if dead:
        with world.drive:
            with _unheard():
                for machine, engine in dead:
                    _bury(world, machine, engine)
            with _fenced(world):
                del machine, engine
                dead.clear()
                for machine in world.machines.values():
                    machine.forget()
                world.estate.settle()
    logs.forget(world)
    open_worlds.discard(world)


def collect(world: World) -> None:
    """Collect garbage in the midst of a run.  Its clean-up code is that of dead hosts."""
    with _fenced(world):
        gc.collect()


@contextmanager
def _unheard() -> Iterator[None]:
    """Nobody hears what is warned of here, nor of errors that cannot be raised."""
    unraisable, sys.unraisablehook = sys.unraisablehook, lambda _: None
    hooks = sys.get_asyncgen_hooks()
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            yield
    finally:
        sys.unraisablehook = unraisable
        sys.set_asyncgen_hooks(*hooks)


@contextmanager
def _fenced(world: World) -> Iterator[None]:
    """What runs here runs on a machine that is dead and never was: it touches nothing, and nobody hears of it."""
    nobody = Machine(world, "nobody", -1, "outsider", _nothing)
    before, world.running = world.running, nobody
    unraisable, sys.unraisablehook = sys.unraisablehook, lambda _: None
    try:
        yield
    finally:
        world.running, sys.unraisablehook = before, unraisable
        nobody.dissolve()


async def _nothing(_host: object) -> None:
    """The program of nobody."""


def _bury(world: World, machine: Machine, engine: Engine) -> None:
    # While it is the running one, what clean-up code prints is that of a dead host, which is nobody's.
    world.running = machine
    world.slices += 1
    try:
        engine.bury()
    except NeverYieldsError:
        pass  # it came too late to be caught where it belonged
    finally:
        world.running = None
    if watchdog.alarmed:
        world.drive.check()


def _collects(phase: str, _info: object) -> None:
    """Before and after every garbage collection of the process."""
    driven = running.driven()
    for world in list(open_worlds):
        if phase == "stop":
            world.estate.unmark()
        elif driven or not gc.isenabled():
            world.estate.note()
        if phase == "start" and not driven:
            world.estate.mark()


gc.callbacks.append(_collects)


def _bury_all() -> None:
    """Worlds that are still open when the interpreter ends are buried while there still is an interpreter."""
    for world in list(open_worlds):
        world.bury()


# After what runs the calls of `weakref.finalize`, so that it comes before that at the exit.
finalizers.run_at_exit()
atexit.register(_bury_all)
