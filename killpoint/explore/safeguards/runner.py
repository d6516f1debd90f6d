"""Run tasks side by side.  A task is a generator that yields one job after another, and gets the ending of each."""

import time
from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from subprocess import DEVNULL
from tempfile import NamedTemporaryFile

from ..campaign.remote import LoadedCode
from ..support.workers import POLL, Worker, WorkerError, wait_for_any
from .jobs import Job, Run

__all__ = ["Ending", "Runner", "Task"]

_PATIENCE = 300.0
"""Seconds that a worker gets for one run.  The watchdog ends a host's endless loop much earlier, but not one at import time."""


@dataclass
class Ending:
    """The runs of a job, and the error that ended it early.  `loaded` identifies the job's code."""

    runs: list[Run] = field(default_factory=list)
    error: WorkerError | None = None
    loaded: LoadedCode | None = None


Task = Generator[Job, Ending]


@dataclass
class _Active:
    task: Task
    edits_path: Path
    ending: Ending = field(default_factory=Ending)
    heard_at: float = field(default_factory=time.monotonic)


@dataclass
class Runner:
    """Runs up to `size` jobs at a time until `stop` returns True.  The workers keep their edits in `folder`."""

    size: int
    folder: Path
    stop: Callable[[], bool]
    spawn: Callable[..., Worker] = Worker.spawn
    on_load: Callable[[LoadedCode], None] = lambda _loaded: None

    def run(self, tasks: Iterable[Task], on_run: Callable[[Run], None] = lambda _run: None) -> None:
        """Run the tasks to their ends, and pass each run to `on_run`.  An exception of a task ends all others."""
        waiting = iter(tasks)
        active: dict[Worker, _Active] = {}
        try:
            while not self.stop():
                while len(active) < self.size and (task := next(waiting, None)) is not None:
                    self._start(task, next(task, None), active)
                if not active:
                    return
                ready = wait_for_any(active, POLL)
                for worker, state in list(active.items()):
                    if self._is_over(worker, state, on_run, is_ready=worker in ready) and not self.stop():
                        del active[worker]
                        state.edits_path.unlink(missing_ok=True)
                        self._resume(state, active)
        finally:
            for worker, state in active.items():
                worker.kill()
                state.edits_path.unlink(missing_ok=True)

    def _start(self, task: Task, job: Job | None, active: dict[Worker, _Active]) -> None:
        if job is None:
            return
        with NamedTemporaryFile(dir=self.folder, prefix="edits-", delete=False) as file:
            path = Path(file.name)
        active[self.spawn(partial(job.execute, path), stdout=DEVNULL, stderr=DEVNULL)] = _Active(task, path)

    def _resume(self, state: _Active, active: dict[Worker, _Active]) -> None:
        try:
            job = state.task.send(state.ending)
        except StopIteration:
            return
        self._start(state.task, job, active)

    def _is_over(self, worker: Worker, state: _Active, on_run: Callable[[Run], None], *, is_ready: bool) -> bool:
        """Take a worker's message, if it has one.  Return True if the worker has ended."""
        if not is_ready:
            if time.monotonic() - state.heard_at < _PATIENCE:
                return False
            worker.kill()
            state.ending.error = WorkerError(f"a run did not end within {_PATIENCE:.0f} s")
            return True
        try:
            each = worker.receive()
        except WorkerError as error:
            state.ending.error, each = error, None
        if each is None:
            worker.join()  # it stops its servers and removes their folders
            return True
        state.heard_at = time.monotonic()
        if isinstance(each, LoadedCode):
            state.ending.loaded = each
            self.on_load(each)
        else:
            state.ending.runs.append(each)
            on_run(each)
        return False
