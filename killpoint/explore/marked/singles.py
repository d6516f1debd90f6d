"""List the single disturbances of a marked test, from a run without noise.

| kind | entries |
| --- | --- |
| cancellation | each iteration of the loop during a block of `killpoint.cancellable` |
| late message | each request, reply and replication message of a server |
| late job | each job, until each later step of another task.  Its function runs before that wait, or after it. |
| preemption | each place of each thread, in its first passes and its last |

The first cancellations lead, because the test has asked for them.  Then the kinds alternate.  Within a kind, a line that has had
fewer entries comes earlier, so that a long loop hides nothing.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import islice, zip_longest
from typing import NamedTuple

from msgspec.structs import replace

from ...sim.scenario import Scenario
from ...sim.schedule import DelayNoise, Override, Schedule
from ..switches.switch_plans import PASSES
from ..switches.thread_survey import Survey

__all__ = ["Disturbance", "MarkedSurvey", "interleave"]

type Disturbance = tuple[Override, ...]

_LONGEST_WAIT = 0.02
"""The seconds for which a job waits for a step.  The noise lets it take as long."""
_ROUNDING = 0.001
"""asyncio rounds its waits up to milliseconds."""
_MOST_STEPS = 1000
"""The most later steps for which one job is listed."""


class _Job(NamedTuple):
    chance: DelayNoise
    task: object
    has_run: bool
    step: int


class MarkedSurvey(Survey):
    """A survey that also notes the chances to cancel a block and to delay a job in its first run.  `lines` is whether it sees threads."""

    def __init__(self, *, lines: bool) -> None:
        super().__init__()
        self._lines = lines
        self.sees_steps = True
        self._base: Disturbance = ()
        """The overrides of the surveyed run, which each entry repeats."""
        self._steps: list[tuple[float, Collection[object]]] = []
        self._jobs: list[_Job] = []
        self._cancellations: list[DelayNoise] = []

    def on_threads(self, *, is_single_client: bool) -> bool:  # noqa: ARG002  # the observer's signature
        """Ask for the lines, if threads may be preempted."""
        return self._lines

    def on_step(self, time: float, tasks: Collection[object]) -> None:
        """Add a step."""
        self._steps.append((time, tasks))

    def on_job(self, chance: DelayNoise, task: object, *, has_run: bool) -> None:
        """Add a chance to delay a job."""
        self._jobs.append(_Job(chance, task, has_run, len(self._steps)))

    def on_cancellable(self, chance: DelayNoise) -> None:
        """Add a chance to cancel a block."""
        self._cancellations.append(chance)

    def survey_waiting_jobs(self, quiet: Schedule, scenario: type[Scenario]) -> MarkedSurvey:
        """Return the survey of a run in which each task waits for its jobs.  Cost: one run, if a task has jobs.

        A job that ends at once would hide its `await`, and the branches in which another task gets ahead.
        """
        first = next((job.chance for job in self._jobs if job.task is not None), None)
        if first is None:
            return self
        again = MarkedSurvey(lines=False)
        again._base = (DelayNoise(first.host, first.incarnation, "pool", 0.0, 0, 0.0),)
        again.observe(quiet.replace(overrides=again._base), scenario)
        return again

    def list_cancellations(self) -> list[Disturbance]:
        """Return one cancellation for each chance."""
        passes = _count_passes(chance.where for chance in self._cancellations)
        return [(*self._base, chance) for _, chance in sorted(zip(passes, self._cancellations, strict=True), key=lambda pair: pair[0])]

    def list_late_jobs(self) -> list[Disturbance]:
        """Return the delays of the first jobs that each task has submitted in each line.  The late results come first."""
        passes = _count_passes((job.task, job.chance.where, job.has_run) for job in self._jobs)
        early = [job for count, job in zip(passes, self._jobs, strict=True) if count < PASSES and job.task is not None]
        delays = [interleave([self._list_waits(job) for job in early if job.has_run is has_run]) for has_run in (True, False)]
        return [*delays[0], *delays[1]]

    def _list_waits(self, job: _Job) -> list[Disturbance]:
        waits: list[Disturbance] = []
        for steps, (time, tasks) in enumerate(islice(self._steps, job.step, job.step + _MOST_STEPS), 1):
            lag = time - job.chance.time
            if lag > _LONGEST_WAIT:
                break
            if any(task != job.task for task in tasks):
                waits.append((*self._base, replace(job.chance, seconds=round(lag + _ROUNDING, 6), steps=steps)))
        return waits


def _count_passes(keys: Iterable[object]) -> list[int]:
    """Return how often each key has occurred before."""
    seen: Counter[object] = Counter()
    passes = []
    for key in keys:
        passes.append(seen[key])
        seen[key] += 1
    return passes


def interleave(lists: Iterable[Sequence[Disturbance]]) -> list[Disturbance]:
    """Return the first entry of each list, then the second, and so on."""
    return [entry for entries in zip_longest(*lists) for entry in entries if entry is not None]
