"""Fill the caches of installed packages before a run that preempts threads inside them.

Such a preemption is addressed by the number of a visit to a line.  Caches and lazy initialisation change that number: the first run in a
process takes paths that later runs skip.  So the same schedule first runs without preemptions, and the run that counts always finds the
caches full, in a long campaign as in a fresh process.

Cost: one run without line events per schedule, and only for schedules that preempt inside a package.
"""

from collections.abc import Callable

from msgspec.structs import replace

from ..base.thread_observer import observe_threads
from ..engines.debugging import ignoring_breakpoints
from ..faults.preemption import Preemption
from ..scenario import Scenario
from ..schedule import Action, CollectionNoise, Inject, PreemptNoise, Schedule

__all__ = ["warm_up"]


def warm_up(schedule: Schedule, scenario: type[Scenario], run: Callable[[Schedule, type[Scenario]], object]) -> None:
    """Call `run` with a copy of the schedule that has no preemptions, if the schedule preempts inside a package."""
    places = [override.place for override in schedule.overrides if isinstance(override, PreemptNoise | CollectionNoise)]
    places += [fault.place for fault in map(_preemption_of, schedule.actions) if fault is not None]
    if not any(place.is_in_package for place in places):
        return
    unpreempted = schedule.replace(
        noise=replace(schedule.noise, tasks=0.0, threads=0.0),
        overrides=tuple(override for override in schedule.overrides if not isinstance(override, PreemptNoise | CollectionNoise)),
        actions=tuple(action for action in schedule.actions if _preemption_of(action) is None),
    )
    with observe_threads(None), ignoring_breakpoints():
        run(unpreempted, scenario)


def _preemption_of(action: Action) -> Preemption | None:
    if isinstance(action, Inject) and isinstance(action.fault, Preemption):
        return action.fault
    return None
