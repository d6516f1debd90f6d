"""Run the tasks of a test in forked workers, because fixtures and local classes cannot be sent to a new interpreter.

A worker only spares the test a task that passes and leaves nothing behind.  The test runs every other task itself.  So its first failure,
its exceptions, its debugger and its variables are the same as with one job.
"""

import gc
import os
import pickle
import sys
import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from multiprocessing.connection import Connection
from typing import NamedTuple
from unittest import SkipTest

from ...explore.campaign.abandon import RunAbandoned, abandon_at_sigterm
from ...explore.campaign.runner import LocalRunner
from ...explore.campaign.sampling_timer import resume_sampling
from ...explore.campaign.search_state import SearchState
from ...explore.campaign.tasks import Answer, Declined, Finished, Outcome, SentFailure, Stopped, Task, answer_tasks
from ...explore.support.options import ExploreOptions
from ...explore.support.workers import ForkError, Worker, WorkerError
from ...properties._secrets.masking import list_labels, mask, note_labels
from ...report.campaigns.stats import Tally
from ...report.formatting import clean
from ...sim.base.user_errors import describe_user_error
from ...sim.recovery import AllowanceSpent
from ...sim.state import is_user_module
from ..errors import NotDeterministicError
from .obstacles import LastingState, find_fixture_obstacle, find_process_obstacle, intercept_effects

__all__ = ["DeclinedError", "ForkRunner", "make_unrepeated_error", "open_fork_runner"]

__tracebackhide__ = True  # pytest shows the user's frames only

_PICKLE_ERRORS = pickle.PicklingError, AttributeError, TypeError

type _Warned = list[tuple[str, type[Warning], str, int]]


class DeclinedError(BaseException):
    """A worker leaves its tasks to the test.  The message is the `reason` of `Declined`."""


class LostWorkerError(WorkerError):
    """A worker has ended without an answer, so its schedules are unchecked."""

    in_its_own_words = True


class _Reply(NamedTuple):
    answer: Answer
    warned: _Warned = []  # noqa: RUF012
    labels: Sequence[tuple[str, str]] = ()


def open_fork_runner(
    options: ExploreOptions, roots: Sequence[object], state: SearchState, run: Callable[[Task], Finished]
) -> ForkRunner | Declined:
    """Return the workers of a test, or the reason why it has none.  `roots` are the user's classes and functions that `run` calls."""
    if options.jobs == 1:
        return Declined()
    if reason := find_process_obstacle() or find_fixture_obstacle(options.fixtures):
        return Declined(reason)
    lasting = LastingState(roots)
    if reason := lasting.find_handle():
        return Declined(reason)
    runner = ForkRunner(options.jobs, state.suspicions)
    try:
        runner.start(partial(_serve, state, run, lasting))
    except (ForkError, OSError) as error:
        runner.close()
        return Declined(f"a worker cannot be started ({error})")
    return runner


def make_unrepeated_error(state: SearchState, what: str) -> NotDeterministicError:
    """End a search in which the test has not repeated a worker's failure in `what`, and return the error."""
    suspect = next(each for each in state.suspicions.open.values() if each.is_unrepeated)
    replays = [f"    Replay: {doubt.replay}" for doubt in state.suspicions.close() if doubt.subject == suspect.check and doubt.replay]
    heading = f"A worker failed in {what}, but the test's own process did not: {suspect.check}: {clean(suspect.sign, 1000)}"
    advice = "Look for state that outlives a run, real time or randomness, or use --killpoint-jobs=1."
    return NotDeterministicError("\n".join([heading, *replays, advice]))


def _show_warning(text: str, category: type[Warning], file: str, line: int) -> None:
    """Show a warning that has passed a worker's filters.  Filtering it again would need the name of its module."""
    message: Warning | str = text
    with suppress(Exception):  # the class may need other arguments
        if str(rebuilt := category(text)) == text:
            message = rebuilt
    warnings.showwarning(message, category, file, line)


class ForkRunner(LocalRunner):
    """The forked workers of one test."""

    patience = inf  # one job would finish these runs too, and they may fail

    def start(self, job: Callable[[Connection], None]) -> None:
        """Fork all workers."""
        self._warned: dict[int, _Warned] = {}
        self._labels: Sequence[tuple[str, str]] = ()
        for _ in range(self.size):
            self._workers.append(Worker.fork(job))

    def take(self) -> tuple[Task, Outcome] | None:
        """Return the next task with its outcome, and show its warnings."""
        taken = super().take()
        if taken is not None:
            for warning in self._warned.pop(taken[0].number, ()):
                _show_warning(*warning)
        return taken

    def close(self) -> None:
        """Kill the workers.  Each holds copies of the others' connections, so closing those would end none."""
        for worker in self._workers:
            worker.send_kill()
        super().close()
        note_labels(self._labels)  # the captured output may have them

    def _submit(self, tasks: Sequence[Task]) -> None:
        try:
            super()._submit(tasks)
        except _PICKLE_ERRORS as error:  # a plan may hold a fault of a local class
            self._keep(tasks[:1], Answer({tasks[0].number: Declined(f"a worker cannot get its task ({error})")}))

    def _send(self, tasks: Sequence[Task]) -> Worker:
        worker = self._find_idle()
        assert worker is not None
        worker.send(tasks)
        return worker

    def _read(self, handle: Worker) -> Answer:
        reply: _Reply = handle.receive()
        self._warned[next(iter(reply.answer.outcomes))] = reply.warned
        self._labels = reply.labels
        if reply.labels:  # keeping the secrets of every run would slow all masking down
            content = pickle.dumps((reply.answer, reply.warned))
            note_labels([(secret, label) for secret, label in reply.labels if secret.encode(errors="surrogatepass") in content])
        return reply.answer

    def _describe_loss(self, task: Task, error: WorkerError) -> LostWorkerError:
        problem = f"the worker for schedule {task.number + 1} {error}, so the test is incomplete"
        return LostWorkerError(f"{problem}; use --killpoint-jobs=1 to see the cause")


# -- in a worker ------------------------------------------------------------------------------------


def _serve(state: SearchState, run: Callable[[Task], Finished], lasting: LastingState, parent: Connection) -> None:
    tasks: Sequence[Task] = ()

    def give_up(reason: str) -> None:
        parent.send(_Reply(Answer({tasks[0].number: Declined(reason)})))
        os._exit(0)  # the user's code could catch an exception

    gc.freeze()  # collecting the parent's garbage would run its finalizers twice
    intercept_effects(give_up)
    lasting.accept_fork()  # afterwards, because intercepting changes the logging handlers
    resume_sampling()
    state.suspicions.show_progress = lambda: None
    with abandon_at_sigterm():
        while True:
            tasks = parent.recv()
            try:
                reply = _answer(state, run, tasks, lasting)
            except DeclinedError as declined:
                give_up(str(declined))
            try:
                parent.send(reply)
            except _PICKLE_ERRORS as error:
                give_up(f"a worker cannot send its result ({error})")


def _answer(state: SearchState, run: Callable[[Task], Finished], tasks: Sequence[Task], lasting: LastingState) -> _Reply:
    modules = set(sys.modules)
    unraisable: list[object] = []
    sys.unraisablehook = unraisable.append
    with warnings.catch_warnings(record=True) as caught:
        answer = answer_tasks(state, partial(_run_and_catch, run), tasks)
    first = answer.outcomes[tasks[0].number]
    if isinstance(first, Stopped) or (isinstance(first, Finished) and first.failure is not None):
        return _Reply(answer)
    if unraisable:
        raise DeclinedError("pytest must see the exception of a finalizer")
    if reason := lasting.find_change():
        raise DeclinedError(reason)
    if any(map(is_user_module, sys.modules.keys() - modules)):  # it may have state, and Hypothesis draws its constants from now on
        raise DeclinedError
    return _Reply(answer, [(str(each.message), each.category, each.filename, each.lineno) for each in caught], list_labels())


def _run_and_catch(run: Callable[[Task], Finished], task: Task) -> Finished:
    """Run a task.  Return an exception of the test as a failure, which the test raises when it repeats the task."""
    try:
        return run(task)
    except AllowanceSpent, RunAbandoned, DeclinedError:
        raise
    except BaseException as error:  # noqa: BLE001
        if _is_skip(error):
            raise DeclinedError from None
        reason = mask(describe_user_error(error)) if isinstance(error, Exception) else type(error).__name__
        return Finished(Tally(), failure=SentFailure(task.number, "the test", "", f"it raises {reason}"))


def _is_skip(error: BaseException) -> bool:
    """Return True for an exception that ends a test without failing it."""
    pytest = sys.modules.get("pytest")
    if pytest is not None and isinstance(error, pytest.skip.Exception | pytest.xfail.Exception):
        return True
    return isinstance(error, SkipTest)
