"""Check whether a failure depends on state that hosts share, although separate processes would not.

A failing run with shared memory is repeated with that state separated.  First the apps also reload the stateful packages, and the package
that raised in a crash.  Then each start of each host gets its own content of the objects that have changed.  The state is the cause if the
run passes.  A run with own memory is known to pass without it, so the same experiments only find the object that matters.

Cost: no run if nothing is shared, and otherwise at most `MOST_SINGLES` + 5.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial

from ...properties.verdict import Status
from ...report.failures.shared_state import SharedStateCause
from ...sim.apps.shared_state import shared_state_of
from ...sim.base.run_options import BRIEF, FULL, UNPROBED, RunOptions
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record, is_stall
from ...sim.rerun import Observer, rerun
from ...sim.scenario import Scenario
from ...sim.session import route_slices
from ...sim.state import Change, Content, Holder, Separation, Tracker
from ...sim.world import World
from ..inspection.reloading import suspect_packages

__all__ = ["explain_shared_state"]

MOST_SINGLES = 4
"""How many attributes are tried alone, to name the one that matters."""

_State = Mapping[Holder, Content | None]
"""Holders, each with the content with which hosts start.  None stands for the content before the run."""


def explain_shared_state(record: Record, scenario: type[Scenario], stop: Callable[[], bool] = lambda: False) -> SharedStateCause | None:
    """Return the shared state on which a failure depends, or None.  `stop` is called before each run."""
    if record.failure is None:
        return None
    with ignoring_breakpoints():
        if record.schedule.own_memory:
            return _explain_own_memory(record, scenario, stop)
        return None if stop() else _explain_sharing(record, scenario, stop)


def _explain_own_memory(record: Record, scenario: type[Scenario], stop: Callable[[], bool]) -> SharedStateCause | None:
    names = record.statistics.changed_memory
    passes = partial(_passes, record, scenario)
    if not names or (not stop() and not passes({})):  # shrinking has found a failure that needs no own memory
        return None
    if len(names) > 1 and not stop():
        states = _find_changed_memory(record, scenario)
        names = next(((name,) for name in list(states)[:MOST_SINGLES] if not stop() and not passes(states[name])), names)
    return SharedStateCause(names, needs_own_memory=True)


def _explain_sharing(record: Record, scenario: type[Scenario], stop: Callable[[], bool]) -> SharedStateCause | None:
    kind = scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings)
    shared = shared_state_of(kind)
    if shared is None:
        return None
    passes = partial(_passes, record, scenario)
    states = _find_changed_memory(record, scenario) | _group_changes(shared.find_changes())
    everything = {holder: content for state in states.values() for holder, content in state.items()}
    missing = suspect_packages(record, scenario)
    needs_reload = bool(missing) and passes({}, missing)
    if not needs_reload and not (states and passes(everything)):
        return None
    if stop() or passes({}):  # if the failure does not repeat, its absence proves nothing
        return None
    if needs_reload:
        return SharedStateCause(tuple(name for name in states if name.partition(".")[0] in missing), missing)
    for name in list(states)[:MOST_SINGLES]:
        if len(states) > 1 and not stop() and passes(states[name]):
            return SharedStateCause((name,))
    return SharedStateCause(tuple(states))


def _find_changed_memory(record: Record, scenario: type[Scenario]) -> dict[str, _State]:
    """Return the older objects that a run changes, by their paths.  A record has only the paths."""
    changed: dict[str, _State] = {}

    class Reader(Observer):
        def end(self, world: World) -> None:
            if (memory := world.drive.memory) is not None:
                memory.collect()
                changed.update((name, dict.fromkeys(holders)) for name, holders in memory.changed.items())

    if record.statistics.changed_memory:
        rerun(record.schedule, scenario, Reader(), UNPROBED)
    return changed


def _group_changes(changes: Iterable[Change]) -> dict[str, _State]:
    """Return the changes that runs do not undo, by their paths, each with its content before the first run."""
    holders: dict[str, dict[int, Holder]] = {}
    for change in changes:
        holders.setdefault(change.path, {}).setdefault(id(change.holder), change.isolate())
    return {path: {holder: holder.saved for holder in found.values()} for path, found in holders.items()}


def _passes(record: Record, scenario: type[Scenario], state: _State, reload: tuple[str, ...] = ()) -> bool:
    schedule = record.schedule.replace(reload=(*record.schedule.reload, *reload), own_memory=False)

    def run_separated(options: RunOptions) -> Record:
        original = {holder: holder.read() for holder, content in state.items() if content is not None}
        try:
            return rerun(schedule, scenario, _Separating(state), options)
        finally:
            for holder, content in original.items():
                holder.write(content)

    if is_stall(record) and run_separated(BRIEF).failure is not None:
        return False
    again = run_separated(FULL)
    undecided = {verdict.name for verdict in record.verdicts if verdict.status is Status.UNKNOWN}
    return again.failure is None and all(verdict.status is Status.VALID or verdict.name in undecided for verdict in again.verdicts)


class _Separating(Observer):
    """Gives each start its own content of some holders."""

    def __init__(self, state: _State) -> None:
        self._state = state

    def begin(self, world: World) -> None:
        """Switch the content around every slice of a host."""
        tracker = Tracker()
        for holder, content in self._state.items():
            tracker.write(holder, holder.read() if content is None else content)
        route_slices(world, Separation(tracker.take_edits, tracker.write).run)
