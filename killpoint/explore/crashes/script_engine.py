"""Choose the engine for a plain script, and wait for a script that runs on threads."""

import ast
from collections.abc import Callable
from typing import TYPE_CHECKING

from ...sim.threaded import calling_thread

if TYPE_CHECKING:
    from ...sim.world import World

__all__ = ["advance_while", "async_functions", "join_threads", "uses_asyncio"]

MAX_EVENTS = 10_000
"""The number of timers and deliveries for which a threaded script may outlast its phase.  It bounds a `main` that never returns."""

_FIRST_POLL, _LAST_POLL = 0.001, 60.0


def async_functions(tree: ast.Module) -> set[str]:
    """Return the names of a script's top-level `async def` functions."""
    return {node.name for node in tree.body if isinstance(node, ast.AsyncFunctionDef)}


def uses_asyncio(tree: ast.Module) -> bool:
    """Return True if a script imports asyncio or an `aio...` package, and does not import trio."""
    names = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names |= {alias.name.partition(".")[0] for alias in node.names}
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names.add((node.module or "").partition(".")[0])
    return "trio" not in names and any(name == "asyncio" or name.startswith("aio") for name in names)


def join_threads() -> None:
    """Wait for the other threads that keep the process alive, as the interpreter does before it exits."""
    thread, seconds = calling_thread(), _FIRST_POLL
    while others := [other for other in thread.engine.threads if other is not thread and thread.engine.keeps_process_alive(other)]:
        if thread not in others[0].joiners:
            others[0].joiners.append(thread)
        thread.park(thread.deadline_after(seconds))  # an executor's worker that becomes idle does not wake its joiners
        seconds = min(2 * seconds, _LAST_POLL)


def advance_while(world: World, working: Callable[[], bool]) -> None:
    """Advance from event to event while `working()` is true, at most `MAX_EVENTS` times."""
    for _ in range(MAX_EVENTS):
        if world.stopped or not world.heap or not working():
            return
        world.run_to(max(world.now, world.heap[0][0]), last=True)
