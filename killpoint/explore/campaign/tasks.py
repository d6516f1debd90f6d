"""The task of one schedule and its outcomes.  A search and its workers attempt a task in the same way."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import msgspec

from ...properties._secrets.masking import mask
from ...report.campaigns.stats import Tally
from ...sim.record import Record
from ...sim.recovery import AllowanceSpent
from ...sim.scenario import Scenario
from ..storage.schedule_files import SAVE_ERRORS, encode_run
from ..storage.unfinished_runs import UnfinishedRun, find_unfinished
from ..support.limits import has_cut_check
from .abandon import RunAbandoned
from .search_state import SearchState
from .suspicions import Suspect

__all__ = ["Answer", "Declined", "Deferred", "Finished", "Outcome", "SentFailure", "Stopped", "Task", "answer_tasks", "attempt"]

__tracebackhide__ = True  # pytest shows the user's frames only

_LONGEST_ANSWER = 0.5
"""The seconds after which a worker answers without the rest of its tasks, so that other workers can take them."""


class Task(NamedTuple):
    """One schedule of a search.

    Attributes:
        number: Its position.
        plan: Whatever else its source needs.  It must be picklable.
        is_last: Whether it was deferred, and now gets its last turn.
        stops: Where its live runs have stopped before.  See `Shortener`.
    """

    number: int
    plan: Any = None
    is_last: bool = False
    stops: tuple[float, ...] = ()


class SentFailure(msgspec.Struct, frozen=True):
    """A failure that a worker has seen.  `schedule` is the content of the file that replays it, or "" if there is none."""

    number: int
    property: str
    kind: str
    reason: str
    actions: int = 0
    schedule: str = ""

    def make_suspect(self) -> Suspect:
        """Return the failure as a suspect, which it remains until the search has repeated it."""
        problem = "" if self.schedule else "its worker could not put it into a file"
        return Suspect(self.number, self.property, f"a worker saw that {self.reason}", "", self.schedule, problem, has_failed=True)


@dataclass
class Finished:
    """A schedule has run to its end.

    Attributes:
        tally: The counts of only this schedule.
        details: Whatever else its source counts.
        failing: Its run, if that has failed in this process.
        failure: Its failure, if it has failed in a worker.  A record may hold objects that cannot be sent.
        is_cut: Whether the end of the search has left one of its checks undecided.
    """

    tally: Tally
    details: Any = None
    failing: Record | None = None
    failure: SentFailure | None = None
    is_cut: bool = False


@dataclass
class Deferred:
    """A schedule has spent its allowance, or the time of its confirmation."""


@dataclass
class Stopped:
    """A worker was stopped before it had decided a schedule."""

    unfinished: UnfinishedRun | None = None


@dataclass
class Declined:
    """The search must run a schedule in its own process.  With a `reason`, it must run all later ones there too."""

    reason: str = ""


type Outcome = Finished | Deferred | Stopped | Declined | Exception
"""An exception ends the search when its task's turn comes."""


@dataclass
class Answer:
    """A worker's outcomes for the first of its tasks, by number, and the suspects and the `Task.stops` that they have left."""

    outcomes: dict[int, Outcome]
    suspects: list[Suspect] = field(default_factory=list)
    stops: dict[int, tuple[float, ...]] = field(default_factory=dict)


def attempt(state: SearchState, run: Callable[[Task], Finished], task: Task, *, may_extend: bool = False) -> Finished | Deferred:
    """Run a task within its allowance and its part of the time.  `may_extend` is as for `Suspicions.watch`."""
    try:
        with state.suspicions.watch(task.number, is_last=task.is_last, may_extend=may_extend):
            finished = run(task)
    except AllowanceSpent:
        return Deferred()
    return replace(finished, is_cut=has_cut_check() and finished.failing is None)


def answer_tasks(state: SearchState, run: Callable[[Task], Finished], tasks: Sequence[Task]) -> Answer:
    """Run tasks in a worker, up to the first that does not pass."""
    answer, stops, began = Answer({}), state.suspicions.shortener.stops, time.monotonic()
    for task in tasks:
        if task.stops:
            stops[task.number] = task.stops
        outcome = answer.outcomes[task.number] = _attempt_for_parent(state, run, task)
        if not isinstance(outcome, Finished) or outcome.failure is not None or outcome.is_cut:
            answer.stops[task.number] = stops.get(task.number, ())
            break
        state.merge(outcome.tally)  # so that only the first run behind each doubt is encoded
        if time.monotonic() - began > _LONGEST_ANSWER:
            break
    answer.suspects = state.suspicions.hand_over(answer.outcomes)
    return answer


def _attempt_for_parent(state: SearchState, run: Callable[[Task], Finished], task: Task) -> Outcome:
    try:
        outcome = attempt(state, run, task)
    except RunAbandoned as interrupt:
        return Stopped(find_unfinished(interrupt))
    if isinstance(outcome, Deferred) or outcome.failing is None:
        return outcome
    return replace(outcome, failing=None, failure=_describe_failure(task.number, outcome.failing, state.scenario))


def _describe_failure(number: int, record: Record, scenario: type[Scenario]) -> SentFailure:
    verdict = record.failure
    assert verdict is not None
    try:
        content, reason = encode_run(record, scenario), verdict.reason
    except SAVE_ERRORS as error:
        content, reason = "", f"{verdict.reason} (unsaved: {error})"
    # Only this process knows the secrets that the run has named.
    return SentFailure(number, *verdict.signature, mask(reason), len(record.schedule.actions), content)
