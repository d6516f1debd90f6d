"""Run a campaign on several processes, with the same result as on one.

Schedule n depends only on the seed and on n.  Each worker runs a batch of consecutive schedules and returns their counts
(`explore/campaign/batch.py`), locally or in a cluster (`explore/campaign/executors.py`).

A campaign that stops at the first failure consumes the results in schedule order.  The caller reruns a schedule that failed or raised in
its own process.  The same failure is therefore found with any number of workers.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from itertools import count
from typing import TypeAlias

from ..explore.campaign.batch import Batch, Campaign
from ..explore.campaign.executors import Pool, processes
from ..explore.support.workers import WorkerAuthorError
from ..report.campaigns.stats import Tally
from ..report.formatting import clean
from .console import tell, tell_progress
from .interrupt import is_interrupted

__all__ = ["BATCH_SIZE", "Campaign", "batches", "tallies", "tallies_of"]

BATCH_SIZE = 4
"""The number of schedules in a batch."""

PATIENCE = 5.0
"""Seconds without a result before the workers' progress is reported.  Later reports come at twice this interval."""

LOOK_EVERY = 0.1
"""Seconds between checks for a stop request."""

LAST_WORD, LAST_WORD_IF_INTERRUPTED = 5.0, 0.3
"""Seconds that workers get to finish their current run when the time is up, and after Ctrl-C."""

AHEAD = 3
"""The number of batches that are queued per worker."""

_Row: TypeAlias = "tuple[int, int, Future[Batch]]"
"""A submitted batch: its first schedule, its exclusive end, and its future."""


def tallies(
    campaign: Campaign, first: int, examples: int, number: int, stop: Callable[[], bool] = lambda: False
) -> Iterator[tuple[int, Tally]]:
    """Call `tallies_of` with up to `number` local processes, and shut them down afterwards."""
    with processes(min(number, -(-(examples - first) // BATCH_SIZE))) as pool:
        yield from tallies_of(pool, campaign, first, examples, stop)


def tallies_of(
    pool: Pool,
    campaign: Campaign,
    first: int,
    examples: int,
    stop: Callable[[], bool] = lambda: False,
    found: Counter[str] | None = None,
    *,
    has_results: bool = False,
) -> Generator[tuple[int, Tally], None, bool]:
    """Run schedules `first` to `examples - 1` in the pool, and yield (schedule number, tally) in order.

    End early at a failure or when `stop` returns True.  Add the workers' profile samples to `found`.  A run whose check was interrupted
    is yielded only if it is the campaign's first, which it is not if the campaign `has_results`.

    Returns:
        True if a schedule failed or a batch raised.  The caller must then rerun from the first schedule that was not yielded.
    """
    rows = ((start, min(start + BATCH_SIZE, examples)) for start in range(first, examples, BATCH_SIZE))
    for due, (start, batch) in zip(count(first, BATCH_SIZE), batches(pool, campaign, rows, stop, in_order=True)):
        if start != due:  # an earlier batch was stopped without a result, and a resumed campaign must not skip it
            return False
        if isinstance(batch, WorkerAuthorError):  # the caller's own run raises and reports it
            return True
        if isinstance(batch, BaseException):
            tell(f"The search continues in one process, because a worker failed: {clean(str(batch), 300)}")
            return True
        if found is not None:
            found.update(batch.found)
        failed = batch.failures[0].number if batch.failures else None
        is_only_run = not has_results and start + len(batch.tallies) == first + 1
        if batch.stopped and batch.tallies and not is_only_run:
            batch.tallies.pop()
        for number, tally in enumerate(batch.tallies, start):
            if number == failed:
                return True
            yield number, tally
        if start + len(batch.tallies) < min(start + BATCH_SIZE, examples):  # it was stopped
            return False
    return False


def batches(
    pool: Pool, campaign: Campaign, rows: Iterable[tuple[int, int]], stop: Callable[[], bool], *, in_order: bool
) -> Iterator[tuple[int, Batch | BaseException]]:
    """Run a batch for each (first, end) in `rows`.  Yield its first schedule number and its result or exception.

    Results come in submission order if `in_order`, and otherwise as they finish.  After `stop` returns True, partial batches are yielded
    too.
    """
    waiting = iter(rows)
    submitted: list[_Row] = []
    watch = _Watch(pool.size)
    try:
        while not stop():
            while len(submitted) < AHEAD * pool.size and (row := next(waiting, None)) is not None:
                submitted.append((*row, pool.executor.submit(pool.run, campaign, *row)))
            if not submitted:
                return
            if not watch.wait_for(submitted[:1] if in_order else submitted, submitted, stop):
                break
            place = next(place for place, (_, _, future) in enumerate(submitted) if future.done())
            start, _end, future = submitted.pop(place)
            error = future.exception()
            if error is None and pool.check is not None:
                pool.check(future.result())
            yield start, future.result() if error is None else error
        yield from _collect_partial(pool, submitted)
    finally:
        for _start, _end, future in submitted:
            future.cancel()


def _collect_partial(pool: Pool, submitted: list[_Row]) -> Iterator[tuple[int, Batch]]:
    """Stop the workers and yield their partial batches in order."""
    if pool.end is None:
        return
    for _start, _end, future in submitted:
        future.cancel()  # has no effect on a running batch
    pool.end()
    begun = [(start, future) for start, _end, future in submitted if not future.cancelled()]
    due = time.monotonic() + LAST_WORD
    while wait([future for _start, future in begun], LAST_WORD_IF_INTERRUPTED).not_done:
        if is_interrupted() or time.monotonic() >= due:
            break
    for start, future in begun:
        if future.done() and future.exception() is None and future.result().tallies:
            yield start, future.result()


class _Watch:
    """A reporter of the workers' progress while a result is overdue."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._since: dict[int, float] = {}

    def wait_for(self, wanted: Sequence[_Row], submitted: Sequence[_Row], stop: Callable[[], bool]) -> bool:
        """Wait for one of the `wanted` batches.  Return True when it is done, or False if `stop` returns True first."""
        self._record_starts(submitted)
        due = time.monotonic() + PATIENCE
        while not wait([future for _, _, future in wanted], LOOK_EVERY, FIRST_COMPLETED).done:
            if stop():
                return False
            if time.monotonic() >= due:
                self._record_starts(submitted)
                tell_progress("; ".join(self._describe_workers(submitted)))
                due += 2 * PATIENCE
        return True

    def _record_starts(self, submitted: Sequence[_Row]) -> None:
        """Record the start times of running batches.  Batches start in order, so the first `size` unfinished ones are running."""
        being_run = [start for start, _end, future in submitted if not future.done()][: self._size]
        now = time.monotonic()
        self._since = {start: self._since.get(start, now) for start in being_run}

    def _describe_workers(self, submitted: Sequence[_Row]) -> Iterator[str]:
        now = time.monotonic()
        ends = {start: end for start, end, _ in submitted}
        for number, (start, since) in enumerate(self._since.items(), 1):
            yield f"process {number}: schedules {start} to {ends[start] - 1} for {now - since:.0f} s"
        ready = sum(end - start for start, end, future in submitted if future.done())
        if ready:
            yield f"{ready} later ones are done"
