"""Find the threads and tasks that wait for each other, and report them as a crash of the kind `Deadlock`.

`trio_engine/` and `threaded/` each list their waits in a `deadlocks.py`.  A wait may need all of several waiters, as at the end of
a nursery, or any one of them, as for a job in an executor's queue.  Graph reduction (Holt, 1972) handles both: it removes each waiter that
can go on, until only those that can never go on are left.
"""

from collections.abc import Iterable, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from ..base.frames import is_program
from ..cpython.opcodes import calls_method
from .wait_text import WaitText
from .waits import Wait

if TYPE_CHECKING:
    from .engine import EngineHost

__all__ = ["calls_release", "find_deadlocked", "is_plain_lock", "report_cycle"]


def find_deadlocked(waits: Iterable[Wait]) -> list[Wait]:
    """Return the waits that can never end because of a cycle: first those of one cycle in its order, and then the others."""
    left = {wait.waiter: wait for wait in waits if wait.needs and not wait.is_timed}
    while True:
        kept = {waiter: wait for waiter, wait in left.items() if _find_blocker(wait, left) is not None}
        if len(kept) == len(left):
            break
        left = kept
    if not left:
        return []
    path: dict[Any, Wait] = {}
    waiter = next(iter(left))
    while waiter not in path:
        path[waiter] = left[waiter]
        waiter = _find_blocker(left[waiter], left)
    cycle = list(path)[list(path).index(waiter) :]
    return [left[waiter] for waiter in dict.fromkeys([*cycle, *left])]


def _find_blocker(wait: Wait, blocked: dict[Any, Wait]) -> Any:
    """Return a member of a group that `wait` needs and whose members are all blocked, or None."""
    for group in wait.needs:
        if all(waiter in blocked for waiter in group):
            return group[0]
    return None


def calls_release(frames: Iterable[FrameType]) -> bool:
    """Return True if one of the functions calls a method `release`.  Passing `lock.release` to another thread does not count."""
    return any(calls_method(frame.f_code, "release") for frame in frames if is_program(frame.f_code.co_filename))


def is_plain_lock(resource: object) -> bool:
    """Return True for a lock that any thread may release.  Hosts have lock classes of their own, so the type does not show it."""
    return hasattr(resource, "acquire") and not hasattr(resource, "_is_owned")


def report_cycle(machine: EngineHost, deadlocked: Sequence[Wait]) -> None:
    """Record a crash whose message has a line for each wait, followed by the waiter's stack."""
    assert machine.engine is not None
    text = WaitText([*machine.engine.list_waits(), *deadlocked])
    relevant = {wait.waiter for wait in text.select_relevant()}
    shown = [wait for wait in deadlocked if wait.waiter in relevant]
    machine.world.crash(machine, "Deadlock", "\n".join(text.describe(shown or deadlocked)), "", ())
