"""Describe what a simulated thread waits for.

Only its holder can release an `RLock`, or a `Lock` that a `with` statement holds.  A `Lock` taken with `acquire()` may be a signal that a
third thread releases, as inside `Condition`.  A waiter needs the holder of such a lock only if the holder uses it as a mutex: a function on
its stack calls `release`.
"""

from collections.abc import Mapping, Sequence
from concurrent.futures import ALL_COMPLETED
from concurrent.futures.thread import _threads_queues
from math import inf
from types import FrameType
from typing import TYPE_CHECKING, Any

from ..base.frames import is_program
from ..engines.wait_cycles import calls_release, is_plain_lock
from ..engines.waits import (
    FUTURE,
    FUTURES,
    JOIN,
    RUNNABLE,
    SIMPLE_QUEUE,
    Call,
    Goal,
    Wait,
    find_call,
    has_signal_handlers,
    identify_frame,
    list_library_frames,
)
from .future_owners import FutureOwners, find_running_loop, is_in_callback

if TYPE_CHECKING:
    from .engine import ThreadEngine
    from .thread import SimThread

__all__ = ["describe_thread"]

_IDLE_WORKER = Goal("", "waits for a job of its executor")
_LOOP = Goal("", "runs an event loop")
_LOOP_UNTIL = Goal("", "runs an event loop until {blockers} ends")


def describe_thread(thread: SimThread, stacks: Mapping[SimThread, Sequence[FrameType]], owners: FutureOwners) -> Wait:
    """Return the wait of a thread.  `stacks` has the frames of all threads of its host."""
    frames, resource = stacks[thread], thread.waiting_for
    wait = Wait(thread, _name_thread(thread, frames), frames, is_timed=thread.deadline < inf)
    if not thread.parked and thread is not thread.engine.current:
        wait.goal = RUNNABLE
    elif isinstance(resource, type(thread)):
        wait.wait_for_all(JOIN, [resource])
        wait.is_certain = True
    elif _is_idle_loop(frames):
        _describe_loop(wait, owners)
    elif resource is not None and thread.public is not None and _threads_queues.get(thread.public) is resource:
        wait.goal = _IDLE_WORKER
    elif resource in thread.engine.held and not _is_notification(resource, frames):
        _describe_lock(wait, stacks)
    elif (call := find_call(frames)) is not None:
        _describe_call(wait, call, owners)
    elif resource is not None:
        wait.goal, wait.resource = SIMPLE_QUEUE, resource
    wait.is_users = wait.resource is not None and thread is not thread.engine.main
    return wait


def _name_thread(thread: SimThread, frames: Sequence[FrameType]) -> str:
    if thread.public is not None or thread is thread.engine.main:
        return f"thread {thread.name}"
    # The simulator starts an unnamed thread for each operation.
    own = (frame.f_code.co_qualname for frame in frames if is_program(frame.f_code.co_filename))
    return f"thread {next(own, thread.name)}"


def _is_idle_loop(frames: Sequence[FrameType]) -> bool:
    return find_running_loop(frames) is not None and not is_in_callback(frames)


def _describe_loop(wait: Wait, owners: FutureOwners) -> None:
    wait.goal, wait.is_timed = _LOOP, False  # the timers of a loop do not end it
    for frame in wait.frames:
        if frame.f_code.co_qualname == "BaseEventLoop.run_until_complete":
            future = frame.f_locals["future"]
            if hasattr(future, "get_coro") and owners.find(future).needs:
                wait.wait_for_all(_LOOP_UNTIL, [future])


def _is_notification(lock: object, frames: Sequence[FrameType]) -> bool:
    """Return True for the lock that `Condition.wait` has created to be woken through."""
    for frame in list_library_frames(frames):
        if identify_frame(frame) == ("threading", "Condition.wait") and frame.f_locals.get("waiter") is lock:
            return True
    return False


def _describe_lock(wait: Wait, stacks: Mapping[SimThread, Sequence[FrameType]]) -> None:
    thread: SimThread = wait.waiter
    lock = wait.resource = thread.waiting_for
    hold = thread.engine.held[lock]
    holder = hold.owner
    kind = "Lock" if is_plain_lock(lock) else "RLock"
    if holder not in stacks:
        name = holder.name.replace("{", "{{").replace("}", "}}")
        ended = "its call" if holder in thread.engine.shelved else "it"
        wait.goal = Goal(kind, f"waits for {{}}, which thread {name} did not release before {ended} ended")
        return
    wait.goal, wait.blockers = Goal(kind, "waits for {}, held by {blockers}"), [holder]
    if _is_idle_loop(stacks[holder]):  # any of the loop's tasks may be the holder
        return
    if kind == "RLock" or hold.scoped:
        wait.needs = [[holder]]
        wait.is_certain = holder is not thread or thread.entering
    elif _can_nothing_run(thread.engine) or (holder is not thread and calls_release(stacks[holder])):
        wait.needs = [[holder]]


def _can_nothing_run(engine: ThreadEngine) -> bool:
    """Return True if all threads wait for ever for locks, queues or each other, and no signal handler can release a lock."""
    is_blocked = all(each.parked and each.deadline == inf and each.waiting_for is not None for each in engine.threads)
    return is_blocked and not has_signal_handlers(engine.machine)


def _describe_call(wait: Wait, call: Call, owners: FutureOwners) -> None:
    call.apply_to(wait)
    if call.goal is FUTURE:
        owners.find(wait.resource).apply_to(wait)
    elif call.goal is FUTURES:
        variables: Mapping[str, Any] = call.frame.f_locals
        find = owners.find_all if variables.get("return_when") == ALL_COMPLETED else owners.find_any
        find(variables["fs"]).apply_to(wait)
