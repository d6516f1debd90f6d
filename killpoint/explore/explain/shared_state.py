"""Check whether a failure is caused by state that separate processes would not share.

The schedule runs again with that state separated.  First the apps also reload the stateful packages, and the package that raised in a crash.
Then each start of each host gets its own content of the shared objects that runs have changed.  The state is the cause if the run passes.

Cost: no run if nothing is shared, and otherwise at most `MOST_SINGLES` + 4.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from ...properties.verdict import Status
from ...report.failures.shared_state import SharedStateCause
from ...sim.apps.shared_state import shared_state_of
from ...sim.base.run_options import BRIEF, FULL, RunOptions
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.machine import Machine
from ...sim.record import Record, is_stall
from ...sim.rerun import Observer, rerun
from ...sim.scenario import Scenario
from ...sim.state import Change, Holder
from ...sim.world import World
from ..inspection.reloading import suspect_packages

__all__ = ["explain_shared_state"]

MOST_SINGLES = 4
"""How many attributes are tried alone, to name the one that matters."""


def explain_shared_state(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> SharedStateCause | None:
    """Return the shared state without which a failing run passes, or None.  `stop` is called before each run."""
    shared = shared_state_of(scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings))
    if record.failure is None or shared is None or stop():
        return None
    passes = partial(_passes, record, scenario)
    with ignoring_breakpoints():
        changes = shared.find_changes()
        names = tuple(dict.fromkeys(change.path for change in changes))
        missing = suspect_packages(record, scenario)
        needs_reload = bool(missing) and passes((), missing)
        if not needs_reload and not (changes and passes(changes)):
            return None
        if stop() or passes(()):  # if the failure does not repeat, its absence proves nothing
            return None
        if needs_reload:
            return SharedStateCause(tuple(name for name in names if name.partition(".")[0] in missing), missing)
        for name in names[:MOST_SINGLES]:
            if len(names) > 1 and not stop() and passes([change for change in changes if change.path == name]):
                return SharedStateCause((name,))
    return SharedStateCause(names)


def _passes(record: Record, scenario: type[Scenario], changes: Sequence[Change], reload: tuple[str, ...] = ()) -> bool:
    def run_separated(options: RunOptions) -> Record:
        separation = _Separation(changes)
        try:
            return rerun(record.schedule.replace(reload=(*record.schedule.reload, *reload)), scenario, separation, options)
        finally:
            separation.restore()

    if is_stall(record) and run_separated(BRIEF).failure is not None:
        return False
    again = run_separated(FULL)
    undecided = {verdict.name for verdict in record.verdicts if verdict.status is Status.UNKNOWN}
    return again.failure is None and all(verdict.status is Status.VALID or verdict.name in undecided for verdict in again.verdicts)


class _Separation(Observer):
    """Gives each incarnation its own value of some entries, which starts as it was before the first run.  Clients share one value."""

    def __init__(self, changes: Sequence[Change]) -> None:
        holders: dict[tuple[int, str], Holder] = {}
        for change in changes:
            holders.setdefault((id(change.holder), change.path), change.isolate())
        self._holders = list(holders.values())
        self._initial = [holder.saved for holder in self._holders]
        self._original = self._read()
        self._contents: dict[object, list[list[tuple[Any, Any]]]] = {}
        self._owner: object = None

    def begin(self, world: World) -> None:
        """Switch the content around every slice of a host."""
        self._write(self._initial)
        world.intercept_slices(self._run)

    def restore(self) -> None:
        """Put back the content from before the run."""
        self._write(self._original)

    def _run(self, world: World, machine: Machine) -> None:
        if world.running is not None or machine.role == "client":
            World.run(world, machine)
            return
        before = self._owner
        self._switch((machine.name, machine.incarnation))
        try:
            World.run(world, machine)
        finally:
            self._switch(before)

    def _switch(self, owner: object) -> None:
        self._contents[self._owner] = self._read()
        self._write(self._contents.get(owner, self._initial))
        self._owner = owner

    def _read(self) -> list[list[tuple[Any, Any]]]:
        return [holder.read() for holder in self._holders]

    def _write(self, contents: list[list[tuple[Any, Any]]]) -> None:
        for holder, content in zip(self._holders, contents, strict=True):
            holder.write(content)
