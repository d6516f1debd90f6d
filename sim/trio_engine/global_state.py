"""Swap trio's global and thread-local state while a world is driven.

The state is restored when each advance returns.  A simulation can therefore be driven from inside another event loop, even one of trio.
"""

import sys
from _thread import get_ident

import sniffio
from trio._core import _run, _thread_cache
from trio._core._run import GLOBAL_RUN_CONTEXT

from .async_generators import generator_hooks
from .batches import TaskTrap
from .thread_cache import host_threads

__all__ = ["driving"]


class driving:  # noqa: N801  # a context manager, read as a verb
    """A context manager that replaces trio's global state with the simulation's, and restores it on exit.

    It nests, so a world can be driven from a host of another world.
    """

    __slots__ = ("_saved", "_trap")

    def __init__(self, trap: TaskTrap) -> None:
        self._trap = trap

    def __enter__(self) -> None:
        context = GLOBAL_RUN_CONTEXT.__dict__
        self._saved = (
            dict(context),
            sys.get_asyncgen_hooks(),
            sniffio.thread_local.name,
            _run._r,
            _run._ALLOW_DETERMINISTIC_SCHEDULING,
            _thread_cache.THREAD_CACHE,
            (host_threads.thread, host_threads.context),
        )
        context.clear()
        outer = _run._r
        self._trap.thread = host_threads.thread = get_ident()
        host_threads.context = context
        self._trap.usual = outer.usual if isinstance(outer, TaskTrap) else outer
        sys.set_asyncgen_hooks(generator_hooks.firstiter, generator_hooks.finalizer)
        sniffio.thread_local.name = "trio"
        _run._r = self._trap  # type: ignore[assignment]  # it has the one method that is called
        _thread_cache.THREAD_CACHE = host_threads  # type: ignore[assignment]  # it has the one method that is called
        _run._ALLOW_DETERMINISTIC_SCHEDULING = True  # type: ignore[misc]  # Final, and meant to be switched

    def __exit__(self, *_: object) -> None:
        context, hooks, library, random, deterministic, threads, (host_threads.thread, host_threads.context) = self._saved
        GLOBAL_RUN_CONTEXT.__dict__.clear()
        GLOBAL_RUN_CONTEXT.__dict__.update(context)
        sys.set_asyncgen_hooks(*hooks)
        sniffio.thread_local.name = library
        _run._r = random
        _thread_cache.THREAD_CACHE = threads
        _run._ALLOW_DETERMINISTIC_SCHEDULING = deterministic  # type: ignore[misc]
