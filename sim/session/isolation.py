"""Keep a run independent of the other runs in its process.

Hosts share one interpreter with all earlier runs.  Two kinds of its state would make a run depend on them:

- Programs keep state in modules.  `sim/state/` finds and resets it.
- CPython collects garbage after a number of allocations, which includes those before the run.  Finalizers and weak references would show
  that moment to a program.  Automatic collection is therefore off during a run, and the world collects at fixed points.

Several sessions can be open at once and close in any order, so the holds on the collector are counted.
"""

from __future__ import annotations

import gc
import weakref

from ..apps.shared_state import shared_state_of
from ..scenario import Scenario
from ..state.resets import Resets

__all__ = ["Isolation"]

_holders = 0
_collecting = True


class Isolation:
    """The process-wide state that one run holds until `release`.

    Args:
        scenario: The class that runs.
        holder: An object that lives as long as the world.  If the run is dropped without `release`, collection resumes when it is freed.

    Attributes:
        shared: Watches the module state that hosts share, or is None if the scenario is not watched.
    """

    def __init__(self, scenario: type[Scenario], holder: object) -> None:
        self.shared = shared_state_of(scenario)
        self._resets = Resets()
        self._end_hold = _hold_collector(holder)

    def begin_run(self) -> None:
        """Start to watch the shared state.  Call this before any host boots."""
        if self.shared is not None:
            self.shared.begin_run()

    def release(self) -> None:
        """Restore the state of modules, and end the hold on the collector.  A second call does nothing."""
        if self._end_hold.alive:
            self._resets.restore()
            if self.shared is not None:
                self.shared.inspect()  # a run without a record has not done so
        self._end_hold()


def _hold_collector(holder: object) -> weakref.finalize[[], object]:
    """Disable automatic garbage collection while any session is open.  Return a finalizer that releases this hold."""
    global _holders, _collecting  # noqa: PLW0603  # the collector is process-wide
    if _holders == 0:
        _collecting = gc.isenabled()
        gc.disable()
    _holders += 1
    return weakref.finalize(holder, _release_collector)


def _release_collector() -> None:
    global _holders  # noqa: PLW0603
    _holders -= 1
    if _holders == 0 and _collecting:
        gc.enable()
        if gc.get_count()[1] > gc.get_threshold()[1] > 0:
            _offer_collection()


def _offer_collection() -> None:
    """Give CPython a chance to collect older generations, which hold dead worlds.

    CPython considers a collection only after many allocations with the collector enabled.  Few happen between two runs, so dead worlds
    would pile up.  This function allocates enough objects.
    """
    [set() for _ in range(gc.get_threshold()[0] + 1)]
