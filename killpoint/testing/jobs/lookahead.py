"""Run the next tasks of a test in forked workers, and hand their results over in the test's own order.

A worker only spares the test a task that passes and leaves nothing behind.  The test runs every other task itself.  So its first failure,
its exceptions, its debugger and its variables are those of one job.  The workers are forked, because fixtures and local classes cannot be
sent to a new interpreter.
"""

from __future__ import annotations

import gc
import os
import pickle
import signal
import sys
import time
import warnings
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple, Self
from unittest import SkipTest

from ...explore.campaign.abandon import SPARE, RunAbandoned, abandon_at_sigterm
from ...explore.storage.schedule_files import SAVE_ERRORS, UNSHRUNK, encode_run, file_name
from ...explore.storage.unfinished_runs import UnfinishedRun, find_unfinished, save_unfinished
from ...explore.support.options import ExploreOptions
from ...explore.support.workers import POLL, ForkError, Worker, WorkerDiedError, WorkerError, wait_for_any
from ...properties._secrets.masking import list_labels, mask, note_labels
from ...properties._support.unmasked_files import write_unmasked
from ...report.formatting import clean
from ...sim.base.user_errors import describe_user_error
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.state import is_user_module
from ..errors import NotDeterministicError
from .obstacles import LastingState, find_fixture_obstacle, find_process_obstacle, intercept_effects

__all__ = ["Declined", "Failure", "Lookahead", "describe_failure"]

__tracebackhide__ = True  # pytest shows the user's frames only


class Declined(NamedTuple):
    """The answer for a task that the test must run itself.  With a `reason`, it must run all later ones too."""

    reason: str = ""


class Failure(NamedTuple):
    """The answer for a task that has failed, with the name and the content of its schedule's file if there is one.

    `stops` is the worker's `Shortener.stops`, without which the test might draw another schedule.
    """

    reason: str
    name: str = ""
    content: str = ""
    stops: tuple[tuple[int, tuple[float, ...]], ...] = ()


class _Passed(NamedTuple):
    result: object
    warned: list[tuple[str, type[Warning], str, int]]
    labels: Sequence[tuple[str, str]]


class LostWorkerError(WorkerError):
    """A worker has ended without an answer, so its schedules are unchecked."""

    in_its_own_words = True


def describe_failure(record: Record, scenario: type[Scenario], test: str) -> Failure:
    """Return the answer for a failing run.  A record may hold objects that cannot be sent."""
    content = ""
    with suppress(*SAVE_ERRORS):
        content = encode_run(record, scenario)
    name = file_name(test, record.digest).removesuffix(".json") + UNSHRUNK
    return Failure(mask(str(record.failure)), name, content)


def _show_warning(text: str, category: type[Warning], file: str, line: int) -> None:
    """Show a warning that has passed a worker's filters.  Filtering it again would need the name of its module."""
    message: Warning | str = text
    with suppress(Exception):  # the class may need other arguments
        if str(rebuilt := category(text)) == text:
            message = rebuilt
    warnings.showwarning(message, category, file, line)


class Lookahead:
    """The workers of one test.  They start at the first `take`, and end with the `with` block.

    Args:
        options: They give the number of jobs, and get the note that says why only one is used.
        roots: The classes and functions of the user's that the tasks call.
        work: Runs a task in a worker, and returns its result, a `Failure` or `Declined`.
        on_wait: Called several times a second while the test waits.
    """

    def __init__(
        self, options: ExploreOptions, roots: Sequence[object], work: Callable[[Any], object], on_wait: Callable[[], None] = lambda: None
    ) -> None:
        self._options = options
        self._roots = roots
        self._work = work
        self._on_wait = on_wait
        self._workers: list[Worker] = []
        self._idle: list[Worker] = []
        self._busy: dict[Worker, Hashable] = {}
        self._answers: dict[Hashable, object] = {}
        self._setbacks: dict[Hashable, object] = {}
        """The answers that are not passes.  No later task starts while there is one."""
        self._upcoming: Iterator[Hashable] = iter(())
        self._labels: Sequence[tuple[str, str]] = ()
        self.is_enabled = options.jobs > 1

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        try:
            if error is not None and not isinstance(error, Exception):  # Ctrl-C or pytest-timeout
                self._save_interrupted()
        finally:
            self._end_workers()

    def use_one_job(self, reason: str) -> None:
        """Leave all further tasks to the test, and note why."""
        if self.is_enabled:
            self._options.note_one_job(reason)
        self.is_enabled = False
        self._end_workers()

    def has_begun(self, task: Hashable) -> bool:
        """Return True if a worker has begun a task.  A search whose time is up must still take it, because it may fail."""
        return task in self._answers or task in self._busy.values()

    def take(self, task: Hashable, later: Iterator[Hashable]) -> Any:
        """Return the result of a task.  None means that the test must run it, and call `confirm_pass` if it passes.

        `later` predicts the next tasks, and yields None while it cannot.  The test must take those that have begun, in order,
        or call `discard_predictions`.

        Raises:
            LostWorkerError: The task's worker has died.
        """
        if self.is_enabled and not self._workers:
            self._start_workers()
        if not self.is_enabled:
            return None
        if not self.has_begun(task):
            self._upcoming = later
            self._send(task)
        while task not in self._answers:
            self._send_upcoming()
            self._receive()
        return self._accept(task, self._answers.pop(task))

    def find_failure(self, task: Hashable) -> Failure | None:
        """Return the answer of a task that has failed in a worker."""
        answer = self._setbacks.get(task)
        return answer if isinstance(answer, Failure) else None

    def confirm_pass(self, task: Hashable) -> None:
        """Raise NotDeterministicError if a task that has passed in the test's process has failed in a worker."""
        failure = self.find_failure(task)
        if failure is not None:
            lines = [f"A worker failed in {task}, but the test's own process did not: {clean(failure.reason, 1000)}", *self._save(failure)]
            lines.append("Look for state that outlives a run, real time or randomness, or use --killpoint-jobs=1.")
            raise NotDeterministicError("\n".join(lines))

    def _accept(self, task: Hashable, answer: object) -> object:
        if isinstance(answer, _Passed):
            self._note_secrets(answer)
            for warning in answer.warned:
                _show_warning(*warning)
            return answer.result
        self._end_workers()
        if isinstance(answer, Failure):
            return None
        if not isinstance(answer, Declined):
            ending = answer if isinstance(answer, WorkerDiedError) else "was stopped"
            raise LostWorkerError(f"the worker for {task} {ending}, so the test is incomplete; use --killpoint-jobs=1 to see the cause")
        self.discard_predictions()  # the later tasks have run without the effects of this one
        if answer.reason:
            self.use_one_job(answer.reason)
        return None

    def _note_secrets(self, answer: _Passed) -> None:
        """Remember the secrets that a result quotes.  Keeping those of every run would slow all masking down."""
        self._labels = answer.labels
        if answer.labels:
            content = pickle.dumps((answer.result, answer.warned))
            note_labels([(secret, label) for secret, label in answer.labels if secret.encode(errors="surrogatepass") in content])

    def _start_workers(self) -> None:
        if reason := find_process_obstacle() or find_fixture_obstacle(self._options.fixtures):
            self.use_one_job(reason)
            return
        state = LastingState(self._roots)
        if reason := state.find_handle():
            self.use_one_job(reason)
            return
        try:
            for _ in range(self._options.jobs):
                self._workers.append(Worker.fork(partial(_serve, self._work, state)))
        except (ForkError, OSError) as error:
            self.use_one_job(f"a worker cannot be started ({error})")
        self._idle = list(self._workers)

    def _end_workers(self) -> None:
        for worker in self._workers:
            worker.send_kill()  # all first, so that they exit in parallel
        while self._workers:
            self._workers.pop().join()
        self._idle.clear()
        self._busy.clear()
        note_labels(self._labels)  # the captured output may have them

    def _send(self, task: Hashable) -> None:
        try:
            self._idle[-1].send(task)
        except (pickle.PicklingError, AttributeError, TypeError) as error:  # it may hold a fault of a local class
            self._answers[task] = self._setbacks[task] = Declined(f"a worker cannot get its task ({error})")
        else:
            self._busy[self._idle.pop()] = task

    def _send_upcoming(self) -> None:
        while self._idle and not self._setbacks:
            task = next(self._upcoming, None)
            if task is None:
                return
            self._send(task)

    def _receive(self) -> None:
        for worker in wait_for_any(self._busy, POLL):
            task = self._busy.pop(worker)
            try:
                answer = worker.receive()
            except WorkerError as error:
                answer = error
            self._answers[task] = answer
            if isinstance(answer, _Passed):
                self._idle.append(worker)
            else:
                self._setbacks[task] = answer
        self._on_wait()

    def discard_predictions(self) -> None:
        """Forget the tasks that have started, because the test will not ask for them."""
        self._end_workers()
        self._answers.clear()
        self._setbacks.clear()

    def _save_interrupted(self) -> None:
        """Save the failures that the test has not reached, and the run that it was waiting for."""
        options, oldest = self._options, next(iter(self._busy.values()), None)
        for worker in self._busy:
            worker.send_kill(signal.SIGTERM)
        deadline = time.monotonic() + SPARE
        try:
            while self._busy and time.monotonic() < deadline:
                self._receive()
        finally:  # even after a second Ctrl-C
            for task, answer in self._setbacks.items():
                if isinstance(answer, Failure):
                    options.tell("\n".join([f"A worker failed in {task}: {clean(answer.reason, 1000)}", *self._save(answer)]))
                elif isinstance(answer, UnfinishedRun) and task == oldest:
                    options.tell("\n".join(save_unfinished(answer, options.folder).describe(options.replay_command)))

    def _save(self, failure: Failure) -> list[str]:
        """Write the file of a failure, which the next test shrinks.  Return the lines for the user."""
        if not failure.content:
            return []
        path = Path(self._options.folder, failure.name)
        try:
            write_unmasked(path, [failure.content.encode()])
        except OSError as error:
            return [f"    {path} cannot be written: {error.strerror}"]
        return [f"    Replay: {self._options.replay_command(path)}"]


# -- in a worker ------------------------------------------------------------------------------------


def _serve(work: Callable[[Any], object], state: LastingState, parent: Connection) -> None:
    def give_up(reason: str) -> None:
        parent.send(Declined(reason))
        os._exit(0)  # the user's code could catch an exception

    gc.freeze()  # collecting the parent's garbage would run its finalizers twice
    intercept_effects(give_up)
    state.accept_fork()  # afterwards, because intercepting changes the logging handlers
    with abandon_at_sigterm():
        while True:
            answer = _answer(partial(work, parent.recv()), state)
            try:
                parent.send(answer)
            except (pickle.PicklingError, AttributeError, TypeError) as error:
                give_up(f"a worker cannot send its result ({error})")


def _is_skip(error: BaseException) -> bool:
    """Return True for an exception that ends a test without failing it."""
    pytest = sys.modules.get("pytest")
    if pytest is not None and isinstance(error, pytest.skip.Exception | pytest.xfail.Exception):
        return True
    return isinstance(error, SkipTest)


def _answer(work: Callable[[], object], state: LastingState) -> object:
    modules = set(sys.modules)
    unraisable: list[object] = []
    sys.unraisablehook = unraisable.append
    with warnings.catch_warnings(record=True) as caught:
        try:
            result = work()
        except RunAbandoned as interrupt:
            return find_unfinished(interrupt)
        except BaseException as error:  # noqa: BLE001  # the test raises it when it repeats the task
            if _is_skip(error):
                return Declined()
            result = Failure(mask(describe_user_error(error)) if isinstance(error, Exception) else type(error).__name__)
    if isinstance(result, Failure | Declined):
        return result
    if unraisable:
        return Declined("pytest must see the exception of a finalizer")
    if reason := state.find_change():
        return Declined(reason)
    if any(map(is_user_module, sys.modules.keys() - modules)):  # it may have state, and Hypothesis draws its constants from now on
        return Declined()
    return _Passed(result, [(str(each.message), each.category, each.filename, each.lineno) for each in caught], list_labels())
