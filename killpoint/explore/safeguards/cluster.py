"""Run the jobs of `killpoint safeguards` on a dask cluster.  A worker starts a new process for each job, and returns all its runs at once."""

from collections.abc import Callable, Iterable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import suppress
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory

from ..campaign.executors import Pool, PoolError
from ..campaign.remote import LoadedCode
from ..support.workers import POLL, Worker
from .jobs import Job, Run
from .runner import Ending, Runner, Task

__all__ = ["ClusterRunner"]


@dataclass
class ClusterRunner:
    """A `Runner` for the pool of a cluster."""

    pool: Pool
    stop: Callable[[], bool]
    on_load: Callable[[LoadedCode], None] = lambda _loaded: None

    def run(self, tasks: Iterable[Task], on_run: Callable[[Run], None]) -> None:
        """Run the tasks to their ends, and pass each run to `on_run`.

        Raises:
            PoolError: A worker cannot run a job, or has other code.
        """
        waiting = iter(tasks)
        active: dict[Future[Ending], Task] = {}
        try:
            while not self.stop():
                while len(active) < self.pool.size and (task := next(waiting, None)) is not None:
                    self._submit(task, next(task, None), active)
                if not active:
                    return
                for future in wait(active, POLL, FIRST_COMPLETED).done:
                    task, ending = active.pop(future), self._take(future)
                    for each in ending.runs:
                        on_run(each)
                    with suppress(StopIteration):
                        self._submit(task, task.send(ending), active)
        finally:
            for future in active:
                future.cancel()

    def _submit(self, task: Task, job: Job | None, active: dict[Future[Ending], Task]) -> None:
        if job is not None:
            active[self.pool.executor.submit(_run_on_worker, self.pool.spawn, job)] = task

    def _take(self, future: Future[Ending]) -> Ending:
        if (error := future.exception()) is not None:
            raise PoolError(f"a worker of the cluster failed: {error}; run the same command again to resume")
        ending = future.result()
        # An edit applies only to a file with the expected text, so a worker with other code would silently keep the safeguard.
        if ending.loaded is not None:
            self.pool.check(ending.loaded)
            self.on_load(ending.loaded)
        return ending


def _run_on_worker(spawn: Callable[..., Worker], job: Job) -> Ending:
    """Run a job in a new process.  Kill that process if the caller cancels the job or disconnects."""
    worker = import_module("distributed").get_worker()
    state = worker.state.tasks[worker.get_current_task()]
    endings = []

    def run_job() -> Task:
        endings.append((yield job))

    with TemporaryDirectory(prefix="killpoint-") as folder:
        Runner(1, Path(folder), lambda: state.state == "cancelled", spawn).run([run_job()])
    ending: Ending = endings[0] if endings else Ending()
    if ending.loaded is not None:
        ending.loaded.worker = worker.address
    return ending
