"""Free the frames and garbage of dead programs.

Freeing a killed program's frames would run its cleanup code, so they are kept until the run ends.  They are then freed with all handles
fenced and all output and exceptions discarded.  `finalizers.py` handles the remaining garbage.
"""

import atexit
import gc
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING
from weakref import WeakSet

from ..engines import finalizers
from ..engines.process_state import forget_state
from ..engines.watchdog import NeverYieldsError, watchdog
from ..interpose import current as running
from ..interpose.process import logs
from ..machine import Machine, MachineWorld

if TYPE_CHECKING:
    from ..engines.engine import Engine

__all__ = ["collect", "open_worlds", "tear_down_programs"]

open_worlds: WeakSet[MachineWorld] = WeakSet()
"""The worlds that have not been torn down."""


def tear_down_programs(world: MachineWorld, dead: list[tuple[Machine, Engine]]) -> None:
    """Tear down the programs in `dead`.  The list is emptied, because the last references must be dropped while everything is fenced."""
    if dead:
        with world.drive:
            with _silenced():
                for machine, engine in dead:
                    _tear_down(world, machine, engine)
            with _fenced(world):
                del machine, engine
                dead.clear()
                for machine in world.machines.values():
                    machine.forget()
                    forget_state(machine)
                world.finalizers.settle()
    logs.forget(world)
    open_worlds.discard(world)


def collect(world: MachineWorld) -> None:
    """Collect garbage during a run.  Finalizers run fenced, as code of a dead host."""
    with _fenced(world):
        gc.collect()


@contextmanager
def _silenced() -> Iterator[None]:
    """Suppress warnings and unraisable exceptions inside the block."""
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
def _fenced(world: MachineWorld) -> Iterator[None]:
    """Run the block as a dead placeholder machine, so that its code has no effect and no output."""
    placeholder = Machine(world, "nobody", -1, "outsider", _nothing)
    before, world.running = world.running, placeholder
    unraisable, sys.unraisablehook = sys.unraisablehook, lambda _: None
    try:
        yield
    finally:
        world.running, sys.unraisablehook = before, unraisable
        placeholder.dissolve()


async def _nothing(_host: object) -> None:
    """Do nothing.  This is the placeholder machine's program."""


def _tear_down(world: MachineWorld, machine: Machine, engine: Engine) -> None:
    # Run the cleanup code as the dead host, so that its output is discarded.
    world.running = machine
    world.slices += 1
    try:
        engine.tear_down()
    except NeverYieldsError:
        pass  # a late exception from the watchdog
    finally:
        world.running = None
    if watchdog.alarmed:
        world.drive.check()


def _on_collection(phase: str, _info: object) -> None:
    """Track and protect the hosts' objects around every garbage collection."""
    driven = running.driven()
    for world in list(open_worlds):
        if phase == "stop":
            world.finalizers.unmark()
        elif driven or not gc.isenabled():
            world.finalizers.note()
        if phase == "start" and not driven:
            world.finalizers.mark()


gc.callbacks.append(_on_collection)


def _tear_down_all() -> None:
    """Tear down the worlds that are still open at interpreter exit."""
    for world in list(open_worlds):
        world.tear_down()


# atexit runs hooks in reverse order, so this makes teardown run before the `weakref.finalize` callbacks.
finalizers.run_at_exit()
atexit.register(_tear_down_all)
