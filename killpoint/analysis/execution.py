"""Execute the runs of a sample, in this process or in forked workers.

Workers are forked, not spawned.  A forked worker already has the scenario, even if it was defined in a notebook cell or in a script without
a main guard.  The parent sends run numbers through a pipe and receives table rows.
"""

import gc
import io
import os
import pickle
import sys
import traceback
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack
from functools import partial
from multiprocessing.connection import Connection

from ..explore.campaign.check_timeout import limit_checks, make_check_timer
from ..explore.support.limits import has_cut_check
from ..explore.support.workers import Worker, WorkerDiedError, WorkerError, messages
from ..properties._support.gc_control import gc_frozen
from ..sim.activation.patching import rebind_imported_names
from ..sim.base.user_errors import AuthorError
from ..sim.scenario import ScenarioError
from .plan import Plan, Rows

__all__ = ["can_fork", "execute"]


def can_fork() -> bool:
    """Return True if this platform can fork."""
    return hasattr(os, "fork")


def execute(plan: Plan, runs: int, jobs: int, stop: Callable[[], bool]) -> Generator[Rows]:
    """Yield the rows of runs 0 to `runs - 1` as they finish, until `stop` returns True.

    Raises:
        WorkerError: a worker died, or its result cannot be sent to this process.
    """
    rebind_imported_names()  # before `gc_frozen` hides the modules' objects from the collector
    gc.collect()
    with gc_frozen():
        yield from _run_in_workers(plan, runs, min(jobs, runs), stop) if jobs > 1 else _run_in_this_process(plan, runs, stop)


def _run_in_this_process(plan: Plan, runs: int, stop: Callable[[], bool]) -> Iterator[Rows]:
    with limit_checks(make_check_timer(lambda _line: None)):
        for number in range(runs):
            if stop():
                return
            rows = plan.rows(number)
            if not has_cut_check():  # else the interrupt cut a check short, so a replay would give other verdicts
                yield rows


def _run_in_workers(plan: Plan, runs: int, jobs: int, stop: Callable[[], bool]) -> Iterator[Rows]:
    numbers = iter(range(runs))
    current: dict[Worker, int | None] = {}

    def assign(worker: Worker) -> None:
        current[worker] = next(numbers, None)
        worker.send(current[worker])

    with ExitStack() as workers:
        for _ in range(jobs):
            assign(workers.enter_context(Worker.fork(partial(_answer_runs, plan))))
        try:
            for worker, rows in messages(current, stop):
                assign(worker)
                yield rows
        except WorkerDiedError as error:
            raise WorkerError(f"the worker process for run {current[error.worker]} {error}. Sample with jobs=1 to see why") from None


def _answer_runs(plan: Plan, parent: Connection) -> None:
    """Send the rows of each run whose number the parent sends, until it sends None."""
    sys.stdin = io.StringIO()  # a breakpoint must not read from the parent's terminal
    with limit_checks(make_check_timer(lambda _line: None)):
        for number in iter(parent.recv, None):
            try:
                answer: Rows | Exception = plan.rows(number)
            except Exception as error:  # noqa: BLE001  # the parent raises it
                answer = _make_portable(error, number)
            try:
                parent.send(answer)
            except (pickle.PicklingError, AttributeError, TypeError) as error:
                advice = "Define the classes of arguments and results at the top level, or sample with jobs=1"
                parent.send(WorkerError(f"the operations of run {number} cannot be sent between processes: {error}. {advice}"))


def _make_portable(error: Exception, number: int) -> Exception:
    """Return an exception that can be sent to the parent.  Errors in a scenario keep their type, and others become text."""
    if isinstance(error, AuthorError | ScenarioError):
        return error
    return WorkerError(f"run {number} raised an exception in its worker process:\n{''.join(traceback.format_exception(error))}")
