"""Execute the runs of a sample, in this process or in forked workers.

Workers are forked, not spawned.  A forked worker already has the scenario, even if it was defined in a notebook cell or in a script without
a main guard.  The parent sends run numbers through a pipe and receives table rows.
"""

from __future__ import annotations

import gc
import multiprocessing
import pickle
import signal
import threading
import traceback
import warnings
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection, wait
from multiprocessing.process import BaseProcess
from types import FrameType

from ..explore.campaign.check_timeout import CheckTimer, check_time_limit, monitor_checks
from ..explore.campaign.sampling_timer import sample_main_thread
from ..properties._support.gc_control import gc_frozen
from ..properties._support.interruption import check_watcher
from ..sim.base.user_errors import AuthorError
from ..sim.control.patching import rebind_imported_names
from ..sim.scenario import ScenarioError
from .plan import Plan, Rows

__all__ = ["WorkerError", "can_fork", "execute", "interruptible"]

POLL = 0.1
"""Seconds between two checks for an interrupt while the parent waits for workers."""


class WorkerError(RuntimeError):
    """A worker process died or could not return a result.  The message names the run."""


def can_fork() -> bool:
    """Return True if this platform can fork."""
    return "fork" in multiprocessing.get_all_start_methods()


@contextmanager
def interruptible() -> Iterator[Callable[[], bool]]:
    """Yield a function that returns True after the first Ctrl-C.  A second Ctrl-C raises KeyboardInterrupt.

    The first one only sets a flag, because an exception in the middle of a run would reach the code of some host.
    """
    requested = threading.Event()

    def request(_number: int, _frame: FrameType | None) -> None:
        if requested.is_set():
            raise KeyboardInterrupt
        requested.set()

    handles = threading.current_thread() is threading.main_thread() and callable(signal.getsignal(signal.SIGINT))
    handler = signal.signal(signal.SIGINT, request) if handles else None
    stop, check_watcher.stop = check_watcher.stop, requested.is_set
    try:
        yield requested.is_set
    finally:
        check_watcher.stop = stop
        if handles:
            signal.signal(signal.SIGINT, handler)


def execute(plan: Plan, runs: int, jobs: int, stop: Callable[[], bool]) -> Generator[Rows, None, None]:
    """Yield the rows of runs 0 to `runs - 1` as they finish, until `stop` returns True.

    Raises:
        WorkerError: a worker died, or its result cannot be sent to this process.
    """
    rebind_imported_names()  # before `gc_frozen` hides the modules' objects from the collector
    gc.collect()
    with gc_frozen():
        yield from _in_workers(plan, runs, min(jobs, runs), stop) if jobs > 1 else _in_this_process(plan, runs, stop)


@contextmanager
def _time_limit() -> Iterator[None]:
    """Leave a property undecided if it takes too long on one run, as `killpoint explore` does."""
    patience = CheckTimer(lambda _line: None, limit=check_time_limit())
    with monitor_checks(patience), sample_main_thread(patience.look):
        yield


def _in_this_process(plan: Plan, runs: int, stop: Callable[[], bool]) -> Iterator[Rows]:
    with _time_limit():
        for number in range(runs):
            if stop():
                return
            rows = plan.rows(number)
            if not check_watcher.stopped:  # else the interrupt cut a check short, so a replay would give other verdicts
                yield rows


def _in_workers(plan: Plan, runs: int, jobs: int, stop: Callable[[], bool]) -> Iterator[Rows]:
    numbers = iter(range(runs))
    workers: dict[Connection, BaseProcess] = {}
    busy: dict[Connection, int] = {}

    def assign(pipe: Connection) -> None:
        if (number := next(numbers, None)) is not None:
            busy[pipe] = number
            with suppress(OSError):  # the worker has died, which the next read reports
                pipe.send(number)

    try:
        for _ in range(jobs):
            pipe, process = _start(plan, [*workers])
            workers[pipe] = process
            assign(pipe)
        while busy and not stop():
            ready = wait([*busy], POLL)
            for pipe in [pipe for pipe in busy if pipe in ready]:
                rows = _receive(pipe, workers[pipe], busy.pop(pipe))
                assign(pipe)
                yield rows
    finally:
        for pipe, process in workers.items():
            pipe.close()
            if pipe in busy:
                process.kill()
        for process in workers.values():
            # An idle worker exits when its pipe closes, and flushes its output first.
            process.join(1.0)
            process.kill()
            process.join()


def _start(plan: Plan, others: list[Connection]) -> tuple[Connection, BaseProcess]:
    context = multiprocessing.get_context("fork")
    ours, theirs = context.Pipe()
    process = context.Process(target=_serve, args=(plan, theirs, [ours, *others]), daemon=True)
    with warnings.catch_warnings():
        # Python 3.12 warns about forking with threads.  The watchdog and Jupyter both have threads, and both handle a fork.
        warnings.filterwarnings("ignore", message=".*fork.*", category=DeprecationWarning)
        process.start()
    theirs.close()
    return ours, process


def _receive(pipe: Connection, process: BaseProcess, number: int) -> Rows:
    try:
        answer: Rows | Exception = pipe.recv()
    except (EOFError, ConnectionError):
        process.join(1.0)
        problem = f"the worker process for run {number} ended with exit code {process.exitcode}"
        raise WorkerError(f"{problem}. Sample with jobs=1 to see why") from None
    if isinstance(answer, Exception):
        raise answer
    return answer


def _serve(plan: Plan, pipe: Connection, inherited: list[Connection]) -> None:
    """Answer run numbers until the parent closes the pipe or dies."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches the whole process group, and the parent handles it
    check_watcher.stop = lambda: False
    for other in inherited:
        other.close()
    with suppress(EOFError, ConnectionError), _time_limit():
        while True:
            number = pipe.recv()
            try:
                answer: Rows | Exception = plan.rows(number)
            except Exception as error:  # noqa: BLE001  # the parent raises it
                answer = _portable(error, number)
            try:
                pipe.send(answer)
            except (pickle.PicklingError, AttributeError, TypeError) as error:
                advice = "Define the classes of arguments and results at the top level, or sample with jobs=1"
                pipe.send(WorkerError(f"the operations of run {number} cannot be sent between processes: {error}. {advice}"))


def _portable(error: Exception, number: int) -> Exception:
    """Return an exception that can be sent to the parent.  Errors in a scenario keep their type, and others become text."""
    if isinstance(error, AuthorError | ScenarioError):
        return error
    return WorkerError(f"run {number} raised an exception in its worker process:\n{''.join(traceback.format_exception(error))}")
