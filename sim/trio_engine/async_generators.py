"""Route the interpreter's hooks for async generators to the runner of the host that owns each generator."""

import sys
import weakref
from collections.abc import AsyncGenerator

from trio._core import _run
from trio._core._run import GLOBAL_RUN_CONTEXT

from .clock import GeneratorHook, HostClock

__all__ = ["generator_hooks"]


class _SharedHooks:
    """Async generator hooks that serve all hosts at once.

    trio installs a pair of hooks per runner; switching them for every slice would cost more than the rest of the switch.  These
    look up the runner instead, when a generator is first iterated and when one is finalised, both of which are rare.
    """

    def __init__(self) -> None:
        self._owners: dict[int, weakref.ref[HostClock]] = {}

    def firstiter(self, generator: AsyncGenerator[object, object]) -> None:
        """Assign a generator to the host that first iterates it."""
        runner = GLOBAL_RUN_CONTEXT.runner
        clock = runner.clock
        assert isinstance(clock, HostClock)
        if clock.hooks is None:
            clock.hooks = self._hooks_of(runner)
        begin, _ = clock.hooks
        if begin is not None:
            self._owners[id(generator)] = weakref.ref(clock)
            begin(generator)

    def finalizer(self, generator: AsyncGenerator[object, object]) -> None:
        """Let the owning host close a dropped generator, unless the host is dead."""
        owner = self._owners.pop(id(generator), None)
        clock = owner() if owner is not None else None
        end = clock.hooks[1] if clock is not None and clock.hooks is not None else None
        if end is not None:
            end(generator)

    @staticmethod
    def _hooks_of(runner: _run.Runner) -> tuple[GeneratorHook | None, GeneratorHook | None]:
        """Return the hooks that trio would install for `runner`."""
        ours = sys.get_asyncgen_hooks()
        sys.set_asyncgen_hooks(None, None)  # trio passes the generators of other libraries to the earlier hooks
        runner.asyncgens.install_hooks(runner)
        # Use a plain tuple.  This is part of a cycle, and the collector does not track the object that `sys` returns.
        hooks = (*sys.get_asyncgen_hooks(),)
        sys.set_asyncgen_hooks(*ours)
        return hooks


generator_hooks = _SharedHooks()
