"""Run the tasks of a campaign in new processes, on this machine or on a dask.distributed cluster.

A simulation replaces the clocks and files of its whole interpreter, so each thread of a dask worker runs its tasks in a child process.
A child serves only one campaign, because it keeps the modules that it has imported.
"""

import os
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Executor, Future, wait
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from importlib import import_module
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple

from ...report.formatting import clean
from ...sim.interpose.escapes import VARIABLE as ESCAPES
from ...sim.scenario.hash_seed import OWN_SEED
from ..catalog import find_scenario
from ..support.sources import LocalSources, killpoint_digest
from ..support.workers import POLL, Job, Worker, WorkerDiedError, WorkerError, answer_calls, wait_for_any
from .remote import Campaign, LoadedCode, Reply, run_for_parent
from .runner import LocalRunner, Runner
from .suspicions import Suspicions
from .tasks import Answer, Declined, Finished, Stopped, Task

__all__ = ["DaskRunner", "Pool", "PoolError", "SpawnRunner", "cluster"]

_LAST_CALL = 0.2
"""The seconds for which closing waits for busy workers.  One that exits by itself stops its servers and removes their folders."""

_AHEAD = 3
"""The messages that each thread of a cluster has at a time, so that it never waits for the network."""


class PoolError(ValueError):
    """A pool cannot be started, or one of its workers cannot take part in the campaign."""


def _unpack(reply: Reply, samples: Counter[str]) -> Answer:
    """Return the answer of a reply, in which each finished task has the worker's code as its details."""
    samples.update(reply.samples)
    for outcome in reply.answer.outcomes.values():
        if isinstance(outcome, Finished):
            outcome.details = reply.loaded
    return reply.answer


def _decline(error: WorkerError) -> Declined:
    cause = f"its process {error}" if isinstance(error, WorkerDiedError) else str(error)
    return Declined(f"a worker failed: {clean(cause, 1000)}")


class SpawnRunner(LocalRunner):
    """Local workers that inherit no Python state.  They add their profiles to `samples`.  Cost: a second, and 80 MB per process."""

    def __init__(self, size: int, campaign: Campaign, suspicions: Suspicions, samples: Counter[str], *, in_order: bool) -> None:
        super().__init__(size, suspicions, in_order=in_order)
        self._campaign = campaign
        self._samples = samples

    def close(self) -> None:
        """End the workers."""
        for worker in list(self._running):
            if wait_for_any([worker], _LAST_CALL / self.size):
                del self._running[worker]
        super().close()

    def _send(self, tasks: Sequence[Task]) -> Worker:
        worker = self._find_idle()
        if worker is None:
            self._workers.append(worker := Worker.spawn(answer_calls))
        worker.send(partial(run_for_parent, self._campaign, tasks))
        return worker

    def _read(self, handle: Worker) -> Answer:
        return _unpack(handle.receive(), self._samples)

    def _describe_loss(self, task: Task, error: WorkerError) -> Declined:  # noqa: ARG002
        return _decline(error)


# -- a cluster --------------------------------------------------------------------------------------


class Pool(NamedTuple):
    """The workers of a cluster.

    Attributes:
        executor: Accepts the functions to run.
        size: The number of functions that can run at once.
        run: The function to submit in place of `run_for_parent`.
        check: Raises `PoolError` if a worker has other code.  Call it on every reply.
        spawn: `Worker.spawn`, for the functions that the executor runs.  The new process has the caller's folder and settings.
    """

    executor: Executor
    size: int
    run: Callable[[Campaign, Sequence[Task]], Reply]
    check: Callable[[LoadedCode], None]
    spawn: Callable[..., Worker]


class DaskRunner(Runner[Future[Reply]]):
    """The workers of the dask scheduler at `address`.  Creating it raises as `cluster` does."""

    def __init__(self, address: str, campaign: Campaign, suspicions: Suspicions, samples: Counter[str], *, in_order: bool) -> None:
        self._exits = ExitStack()
        self._pool = self._exits.enter_context(cluster(address, campaign))
        super().__init__(self._pool.size, suspicions, in_order=in_order)
        self._campaign = campaign
        self._samples = samples

    def close(self) -> None:
        """Cancel the tasks, and leave the cluster."""
        self._interrupt()
        self._exits.close()

    def _count_slots(self) -> int:
        return _AHEAD * self.size

    def _send(self, tasks: Sequence[Task]) -> Future[Reply]:
        return self._pool.executor.submit(self._pool.run, self._campaign, tasks)

    def _wait(self) -> Iterable[Future[Reply]]:
        return wait(self._running, POLL, FIRST_COMPLETED).done

    def _read(self, handle: Future[Reply]) -> Answer:
        if (error := handle.exception()) is not None:
            raise WorkerError(str(error))
        self._pool.check(handle.result().loaded)
        return _unpack(handle.result(), self._samples)

    def _interrupt(self) -> None:
        for future in [each for each in self._running if not each.done()]:  # a cluster cannot stop a run
            future.cancel()
            self._outcomes[self._running.pop(future).tasks[0].number] = Stopped()

    def _describe_loss(self, task: Task, error: WorkerError) -> Declined:  # noqa: ARG002
        return _decline(error)


class _Job(NamedTuple):
    """One campaign's use of a dask cluster.

    Attributes:
        token: A unique identifier of this use.
        killpoint: The digest of Killpoint's source files on the calling machine.
        escapes: The caller's `--escapes` setting.
        hash_seed: The scenario's `hash_seed`, or else the caller's.  dask gives its workers its own seed.
    """

    token: str
    folder: str
    killpoint: str
    escapes: str
    hash_seed: int | None


@contextmanager
def cluster(address: str, campaign: Campaign, timeout: float = 5.0) -> Iterator[Pool]:
    """Use the workers of the dask.distributed scheduler at `address`.  The tasks of a killed worker are run again by another.

    Each call gets new child processes on the workers, so the code is imported afresh.

    Raises:
        PoolError: dask is not installed, the scheduler does not answer or has no workers, or a worker cannot load the scenario or has
            different code.
        UnknownScenarioError: this process cannot load the scenario.
    """
    try:
        distributed: Any = import_module("distributed")  # an optional dependency without type annotations
    except ImportError:
        raise PoolError("a cluster needs dask.distributed, which is not installed: pip install 'killpoint[dask]'") from None
    scenario = find_scenario(campaign.scenario).mutant(campaign.mutant)
    check = partial(_require_same_code, LocalSources(), campaign.scenario, scenario._kp_private_hooks().digest_shared_code())
    try:
        client = distributed.Client(address, timeout=timeout, set_as_default=False)
    except (OSError, ValueError) as error:
        raise PoolError(f"no dask scheduler answers at {address}: {error}") from None
    try:
        threads = client.nthreads()
        if not threads:
            raise PoolError(f"the dask scheduler at {address} has no workers: start some with `dask worker {address}`")
        hash_seed = OWN_SEED if scenario.hash_seed is None else scenario.hash_seed
        job = _Job(client.id, str(Path.cwd()), killpoint_digest(), os.environ.get(ESCAPES, ""), hash_seed)
        _require_same_killpoint(client, job)
        probes = {worker: client.submit(_run_on_worker, job, campaign, (), workers=[worker], pure=False) for worker in threads}
        for worker, future in probes.items():
            try:
                reply = future.result()
            except Exception as error:  # noqa: BLE001  # importing a scenario may raise anything
                raise PoolError(f"the worker {worker} cannot take part: {error}") from None
            check(reply.loaded)
        executor = client.get_executor(pure=False)
        yield Pool(executor, sum(threads.values()), partial(_run_on_worker, job), check, partial(_spawn_child, job))
    finally:
        client.close()


_OTHER_KILLPOINT = "its Killpoint differs from the one here; install the same version there and restart the worker"


def _require_same_killpoint(client: Any, job: _Job) -> None:
    """Raise `PoolError` unless every worker has the same Killpoint source files as this process.

    The check runs before any task is sent, because a task that cannot be unpickled fails without naming the cause.
    """
    for worker, digest in client.run(killpoint_digest, on_error="return").items():
        if digest != job.killpoint:
            raise PoolError(f"the worker {worker} cannot take part: {_OTHER_KILLPOINT}")


def _require_same_code(local: LocalSources, scenario: str, code: str, loaded: LoadedCode) -> None:
    """Raise `PoolError` if a worker has code that differs from the local code.

    Every reply is checked, because workers can join and simulated hosts can import modules at any time.
    """
    different = local.first_difference(loaded.sources) or (scenario if loaded.code != code else None)
    if different is not None:
        raise PoolError(
            f"the worker {loaded.worker} cannot take part: its copy of {different} differs from the one here; "
            "give it the same code, and run the command again"
        )


# -- on a worker of a cluster -----------------------------------------------------------------------

CHILDREN = 2
"""Child processes that each thread of a worker keeps, so that two campaigns can share a cluster without restarting each other's."""

_thread_state = threading.local()


def _run_on_worker(job: _Job, campaign: Campaign, tasks: Sequence[Task]) -> Reply:
    """Run tasks in this thread's child process for the job."""
    try:
        reply = _child_for(job).call(partial(run_for_parent, campaign, tasks))
    except WorkerDiedError as error:
        raise RuntimeError(f"its process {error}") from None
    reply.loaded.worker = import_module("distributed").get_worker().address
    return reply


def _child_for(job: _Job) -> Worker:
    """Return this thread's child process for the job.  Start one if needed, and end the least recently used beyond `CHILDREN`."""
    children: dict[str, Worker] = vars(_thread_state).setdefault("children", {})
    child = children.pop(job.token, None)
    if child is None or child.has_died():
        child = _spawn_child(job, answer_calls)
    children[job.token] = child
    while len(children) > CHILDREN:
        children.pop(next(iter(children))).kill()
    return child


def _spawn_child(job: _Job, work: Job, **streams: Any) -> Worker:
    """Start `work` in a child process that has the caller's folder and settings."""
    if killpoint_digest() != job.killpoint:  # a worker that joined during the campaign
        raise RuntimeError(_OTHER_KILLPOINT)
    environment = {name: value for name, value in os.environ.items() if name != ESCAPES}
    if job.escapes:
        environment[ESCAPES] = job.escapes
    if job.hash_seed is not None:
        environment["PYTHONHASHSEED"] = str(job.hash_seed)
    return Worker.spawn(partial(_work_in_folder, job.folder, work), env=environment, **streams)


def _work_in_folder(folder: str, work: Job, parent: Connection) -> None:
    enter_folder(folder)
    work(parent)


def enter_folder(folder: str) -> None:
    """Work in the caller's folder, and import from it.  If this machine lacks it, the scenario is looked for in the worker's folder."""
    with suppress(OSError):
        os.chdir(folder)
        if not sys.path[0]:  # the working folder comes last, as in the caller, so that its files hide no library
            del sys.path[0]
    sys.path.append(folder)
