"""Process pools that run batches, on this machine or on a dask.distributed cluster.

Both use `concurrent.futures.Executor`.  A simulation replaces the clocks and files of its whole interpreter, so each thread of a dask
worker runs its batches in a child process.  A child serves only one campaign, because it keeps the modules that it has imported.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Executor
from contextlib import closing, contextmanager, suppress
from functools import partial
from importlib import import_module
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from ...sim.interpose.escapes import VARIABLE as ESCAPES
from ...sim.scenario.hash_seed import OWN_SEED
from ..catalog import find_scenario
from ..storage.unfinished_runs import UnfinishedRun
from ..support.sources import LocalSources, killpoint_digest
from ..support.workers import Job, Worker, WorkerDiedError, WorkerPool, answer_calls
from .batch import Batch, Campaign, run_for_parent

__all__ = ["Pool", "PoolError", "cluster", "processes"]


class PoolError(ValueError):
    """A pool cannot be started, or one of its workers cannot take part in the campaign."""


class Pool(msgspec.Struct):
    """An executor for batches.

    Attributes:
        executor: Accepts the batches.
        size: The number of batches that can run at once.
        run: The function to submit.  It takes the arguments of `run_batch`.
        end: Makes all batches stop after their current run.  None if the pool does not support that.
        check: Raises `PoolError` if a batch was produced by different code.  If it is set, call it on every batch.
        spawn: `Worker.spawn`, for the functions that the executor runs.  The new process has the caller's folder and settings.
        abandon: Makes all batches stop in the middle of their current run, if the pool supports that.
        unfinished: The schedules of those runs, in order.
    """

    executor: Executor
    size: int
    run: Callable[[Campaign, int, int], Batch]
    end: Callable[[], None] | None = None
    check: Callable[[Batch], None] | None = None
    spawn: Callable[..., Worker] = Worker.spawn
    abandon: Callable[[], None] | None = None
    unfinished: list[UnfinishedRun] = []


@contextmanager
def processes(number: int) -> Iterator[Pool]:
    """Start a pool of local processes.  They are spawned, so they inherit no Python state.  Cost: a second, and 80 MB per process.

    When the block ends, each process exits after its current run, or is killed if that run is slow.
    """
    with closing(WorkerPool(number)) as executor:
        yield Pool(executor, number, run_for_parent, executor.request_stop, abandon=executor.terminate_calls)


# -- a cluster --------------------------------------------------------------------------------------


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
    """Use the workers of the dask.distributed scheduler at `address`.  The batch of a killed worker is run again by another.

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
        probes = {worker: client.submit(_run_on_worker, job, campaign, 0, 0, workers=[worker], pure=False) for worker in threads}
        for worker, future in probes.items():
            try:
                batch = future.result()
            except Exception as error:  # noqa: BLE001  # importing a scenario may raise anything
                raise PoolError(f"the worker {worker} cannot take part: {error}") from None
            check(batch)
        executor = client.get_executor(pure=False)
        yield Pool(executor, sum(threads.values()), partial(_run_on_worker, job), check=check, spawn=partial(_spawn_child, job))
    finally:
        client.close()


_OTHER_KILLPOINT = "its Killpoint differs from the one here; install the same version there and restart the worker"


def _require_same_killpoint(client: Any, job: _Job) -> None:
    """Raise `PoolError` unless every worker has the same Killpoint source files as this process.

    The check runs before any batch is sent, because a task that cannot be unpickled fails without naming the cause.
    """
    for worker, digest in client.run(killpoint_digest, on_error="return").items():
        if digest != job.killpoint:
            raise PoolError(f"the worker {worker} cannot take part: {_OTHER_KILLPOINT}")


def _require_same_code(local: LocalSources, scenario: str, code: str, batch: Batch) -> None:
    """Raise `PoolError` if a worker ran a batch with code that differs from the local code.

    Every batch is checked, because workers can join and simulated hosts can import modules at any time.
    """
    different = local.first_difference(batch.sources) or (scenario if batch.code != code else None)
    if different is not None:
        raise PoolError(
            f"the worker {batch.worker} cannot take part: its copy of {different} differs from the one here; "
            "give it the same code, and run the command again"
        )


# -- on a worker of a cluster -----------------------------------------------------------------------

CHILDREN = 2
"""Child processes that each thread of a worker keeps, so that two campaigns can share a cluster without restarting each other's."""

_thread_state = threading.local()


def _run_on_worker(job: _Job, campaign: Campaign, first: int, examples: int) -> Batch:
    """Run a batch in this thread's child process for the job."""
    try:
        batch = _child_for(job).call(partial(run_for_parent, campaign, first, examples))
    except WorkerDiedError as error:
        raise RuntimeError(f"the process that ran schedules {first} to {examples - 1} {error}") from None
    batch.worker = import_module("distributed").get_worker().address
    return batch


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
