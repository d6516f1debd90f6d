"""Process pools that run batches, on this machine or on a dask.distributed cluster.

Both use `concurrent.futures.Executor`.  A simulation replaces the clocks and files of its whole interpreter, so each thread of a dask
worker runs its batches in a child process.  A child serves only one campaign, because it keeps the modules that it has imported.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial
from importlib import import_module
from multiprocessing import get_context, parent_process
from pathlib import Path
from subprocess import PIPE, Popen
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from ...properties._support.interruption import check_watcher
from ...sim.interpose.escapes import VARIABLE as ESCAPES
from ..catalog import find_scenario
from .batch import Batch, Campaign, run_for_parent
from .sources import LocalSources, killpoint_digest

if TYPE_CHECKING:
    from collections.abc import Callable
    from multiprocessing.connection import Connection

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
    """

    executor: Executor
    size: int
    run: Callable[[Campaign, int, int], Batch]
    end: Callable[[], None] | None = None
    check: Callable[[Batch], None] | None = None


@contextmanager
def processes(number: int) -> Iterator[Pool]:
    """Start a pool of local processes.  They are spawned, so they inherit no Python state.  Cost: a second, and 80 MB per process.

    When the block ends, each process exits after its current run.
    """
    context = get_context("spawn")
    ended, end = context.Pipe(duplex=False)
    executor = ProcessPoolExecutor(number, context, _watch_parent, (ended,))
    try:
        yield Pool(executor, number, run_for_parent, end.close)
    finally:
        end.close()
        executor.shutdown(wait=True, cancel_futures=True)
        ended.close()


def _watch_parent(ended: Connection) -> None:
    """Start a thread that requests a stop when the parent closes the pipe, and that exits this process if the parent dies."""
    parent, stopped = parent_process(), threading.Event()
    check_watcher.stop = stopped.is_set

    def follow() -> None:
        ended.poll(None)
        stopped.set()
        if parent is not None:
            parent.join()
            os._exit(0)

    threading.Thread(target=follow, daemon=True).start()


# -- a cluster --------------------------------------------------------------------------------------


class _Job(NamedTuple):
    """One campaign's use of a dask cluster.

    Attributes:
        token: A unique identifier of this use.
        killpoint: The digest of Killpoint's source files on the calling machine.
        escapes: The caller's `--escapes` setting.
    """

    token: str
    folder: str
    killpoint: str
    escapes: str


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
    code = find_scenario(campaign.scenario).mutant(campaign.mutant).code_digest()
    check = partial(_require_same_code, LocalSources(), campaign.scenario, code)
    try:
        client = distributed.Client(address, timeout=timeout, set_as_default=False)
    except (OSError, ValueError) as error:
        raise PoolError(f"no dask scheduler answers at {address}: {error}") from None
    try:
        threads = client.nthreads()
        if not threads:
            raise PoolError(f"the dask scheduler at {address} has no workers: start some with `dask worker {address}`")
        job = _Job(client.id, str(Path.cwd()), killpoint_digest(), os.environ.get(ESCAPES, ""))
        _require_same_killpoint(client, job)
        probes = {worker: client.submit(_run_on_worker, job, campaign, 0, 0, workers=[worker], pure=False) for worker in threads}
        for worker, future in probes.items():
            try:
                batch = future.result()
            except Exception as error:  # noqa: BLE001  # importing a scenario may raise anything
                raise PoolError(f"the worker {worker} cannot take part: {error}") from None
            check(batch)
        yield Pool(client.get_executor(pure=False), sum(threads.values()), partial(_run_on_worker, job), check=check)
    finally:
        client.close()


_OTHER_KILLPOINT = "its Killpoint differs from the one here; install the same version there and restart the worker"


def _require_same_killpoint(client: Any, job: _Job) -> None:
    """Raise `PoolError` unless every worker has the same Killpoint source files as this process.

    The workers are asked before any batch is sent, because a task that cannot be unpickled fails without naming the cause.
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
    if killpoint_digest() != job.killpoint:  # a worker that joined during the campaign
        raise RuntimeError(_OTHER_KILLPOINT)
    child = _child_for(job)
    assert child.stdin is not None
    assert child.stdout is not None
    child.stdin.write(msgspec.json.encode((campaign, first, examples)) + b"\n")
    child.stdin.flush()
    answer = child.stdout.readline()
    if not answer:
        raise RuntimeError(f"the process that ran schedules {first} to {examples - 1} ended with code {child.wait()}")
    problem, batch = msgspec.json.decode(answer, type=tuple[str, Batch | None])
    if batch is None:
        raise RuntimeError(problem)
    batch.worker = import_module("distributed").get_worker().address
    return batch


def _child_for(job: _Job) -> Popen[bytes]:
    """Return this thread's child process for the job.  Start one if needed, and end the least recently used beyond `CHILDREN`."""
    children: dict[str, Popen[bytes]] = vars(_thread_state).setdefault("children", {})
    child = children.pop(job.token, None)
    if child is None or child.poll() is not None:
        command = [sys.executable, "-m", f"{__package__}.worker", job.folder]
        environment = {name: value for name, value in os.environ.items() if name != ESCAPES}
        environment |= {ESCAPES: job.escapes} if job.escapes else {}
        child = Popen(command, stdin=PIPE, stdout=PIPE, env=environment)  # noqa: S603  # a fixed command
    children[job.token] = child
    while len(children) > CHILDREN:
        with children.pop(next(iter(children))) as oldest:
            oldest.kill()
    return child
