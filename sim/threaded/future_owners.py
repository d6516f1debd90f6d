"""Find the threads and asyncio tasks that would complete a future.

A job of an executor is completed by the worker that runs it, or by any worker while it is queued.  asyncio links futures through callbacks,
whose closures lead to the task or job behind `wrap_future`, `run_in_executor`, `run_coroutine_threadsafe` and `shield`.
"""

import gc
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures.thread import _threads_queues, _WorkItem
from functools import cached_property
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple

from ..engines.waits import Wait, identify_frame

if TYPE_CHECKING:
    from .thread import SimThread

__all__ = ["FutureOwners", "Owners", "find_running_loop", "is_in_callback"]

_LINKS = {"_chain_future.<locals>._call_check_cancel": "source", "shield.<locals>._outer_done_callback": "inner"}
"""The callbacks of a future that mirrors another, with the variable that holds the other."""
_BY = ", which {blockers} would complete"


class Owners(NamedTuple):
    """The waiters behind a future.  See `Wait` for the fields."""

    needs: Sequence[Sequence[Any]] = ()
    note: str = ""
    is_certain: bool = False

    def apply_to(self, wait: Wait) -> None:
        """Record that a wait needs these waiters."""
        wait.needs, wait.note, wait.is_certain = self
        wait.blockers = list(dict.fromkeys(waiter for group in self.needs for waiter in group))


class FutureOwners:
    """The futures of one host, given the stack of each of its threads."""

    def __init__(self, stacks: Mapping[SimThread, Sequence[FrameType]]) -> None:
        self._stacks = stacks

    def find(self, future: Any) -> Owners:
        """Return the waiters that a future needs.  There are none if it is done, or if any code may complete it."""
        if future.done():
            return Owners()
        if hasattr(future, "get_coro"):
            return Owners([[future]], _BY)
        if hasattr(future, "_children"):
            return self.find_all(future._children)
        source = _find_source(future)
        if source is not None:
            return self.find(source)._replace(is_certain=False)
        return self._jobs.get(future, Owners())

    def find_all(self, futures: Iterable[Any]) -> Owners:
        """Return the waiters that a wait for all of the futures needs."""
        found = [owners for owners in map(self.find, futures) if owners.needs]
        needs = sorted((group for owners in found for group in owners.needs), key=lambda group: _order_of(group[0]))
        return Owners(needs, _BY if needs else "", all(owners.is_certain for owners in found))

    def find_any(self, futures: Iterable[Any]) -> Owners:
        """Return the waiters that a wait for the first of the futures needs."""
        found = [self.find(future) for future in futures if not future.done()]
        if not found or not all(owners.needs for owners in found):
            return Owners()
        group = sorted((waiter for owners in found for waiter in owners.needs[0]), key=_order_of)
        return Owners([group], _BY, all(owners.is_certain for owners in found))

    @cached_property
    def _jobs(self) -> dict[Any, Owners]:
        """The owners of the futures of `concurrent.futures`."""
        jobs: dict[Any, Owners] = {}
        pools: dict[Any, list[SimThread]] = {}
        for thread, frames in self._stacks.items():
            if thread.public is not None and thread.public in _threads_queues:
                pools.setdefault(_threads_queues[thread.public], []).append(thread)
            for frame in frames:
                if identify_frame(frame) == ("concurrent.futures.thread", "_WorkItem.run"):
                    jobs[frame.f_locals["self"].future] = Owners([[thread]], ", whose job runs in {blockers}", is_certain=True)
            if is_in_callback(frames):
                for future in _list_submitted(find_running_loop(frames)):
                    jobs[future] = Owners([[thread]], ", whose coroutine needs the event loop that is blocked in {blockers}")
        for queue, workers in pools.items():
            for item in list_queued(queue):
                jobs[item.future] = Owners([workers], ", whose job is queued for an executor that is occupied by {blockers}")
        return jobs


def find_running_loop(frames: Sequence[FrameType]) -> Any:
    """Return the asyncio loop that a thread with this stack runs, or None."""
    for frame in reversed(frames):
        if frame.f_code.co_qualname == "BaseEventLoop.run_forever":
            return frame.f_locals["self"]
    return None


def is_in_callback(frames: Sequence[FrameType]) -> bool:
    """Return True if a thread with this stack is in a task or callback of an asyncio loop, so that the loop cannot run."""
    return any(frame.f_code.co_qualname == "Handle._run" for frame in frames)


def _order_of(waiter: Any) -> tuple[int, int]:
    """Return a key that sorts threads and tasks by age, because futures often come in sets."""
    if hasattr(waiter, "get_coro"):
        return 1, getattr(waiter, "_killpoint_number", 0)
    return 0, waiter.ident


def _read_closure(function: Any, name: str) -> Any:
    names = function.__code__.co_freevars
    return function.__closure__[names.index(name)].cell_contents if name in names else None


def _find_source(future: Any) -> Any:
    """Return the future or task whose result `future` will get, or None."""
    callbacks = [callback for callback, _context in getattr(future, "_callbacks", None) or ()]
    for callback in (*callbacks, *getattr(future, "_done_callbacks", ())):
        variable = _LINKS.get(getattr(callback, "__qualname__", ""))
        if variable is not None:
            return _read_closure(callback, variable)
    return None


def _list_submitted(loop: Any) -> Iterator[Any]:
    """Yield the futures of `run_coroutine_threadsafe` whose tasks the loop has not yet created."""
    for handle in getattr(loop, "_ready", ()):
        if getattr(handle._callback, "__qualname__", "") == "run_coroutine_threadsafe.<locals>.callback":
            yield _read_closure(handle._callback, "future")


def list_queued(queue: Any) -> Iterator[Any]:
    """Yield the jobs in an executor's queue.  A `SimpleQueue` cannot be iterated over, but the garbage collector sees its items."""
    for part in [queue._queue] if hasattr(queue, "_queue") else gc.get_referents(queue):
        items = part if isinstance(part, list | deque) else [part]
        yield from (item for item in items if isinstance(item, _WorkItem))
