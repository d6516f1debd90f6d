"""Run a campaign on several processes, with the same result as on one.

Schedule n depends only on the seed and on n.  Each worker runs a batch of consecutive schedules and returns their counts
(`explore/campaign/batch.py`), locally or in a cluster (`explore/campaign/executors.py`).

A campaign that stops at the first failure consumes the results in schedule order.  The caller reruns a schedule that failed or raised in
its own process.  The same failure is therefore found with any number of workers.

One schedule can cost as much as hundreds of others.  So only the results wait for their turn, and the other workers run ahead meanwhile.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from itertools import count, islice

from ..explore.campaign.batch import Batch, Campaign
from ..explore.campaign.executors import Pool
from ..explore.support.time_limits import TimeLimit
from ..explore.support.workers import WorkerAuthorError, WorkerError
from ..report.campaigns.stats import Tally
from ..report.formatting import clean
from .console import tell, tell_progress
from .interrupt import is_interrupted

__all__ = ["BATCH_SIZE", "Campaign", "batches", "run_last_turns", "tallies_of"]

BATCH_SIZE = 4
"""The number of schedules in a batch."""

PATIENCE = 5.0
"""Seconds without a result before the workers' progress is reported.  Later reports come at twice this interval."""

LOOK_EVERY = 0.1
"""Seconds between checks for a stop request."""

LAST_WORD, LAST_WORD_IF_INTERRUPTED = 5.0, 0.3
"""Seconds that workers get to finish their current run when the time is up, and after Ctrl-C.  They are judgements of a user's patience."""

_ABANDONING = 1.5
"""Further seconds in which workers can send their unfinished and their suspected schedules.  A worker notices within 0.2 s."""

_CLOSING_SHARE = 0.8
"""The share of `LAST_WORD` in which a batch may run to its end, so that the finished batches after it count."""

AHEAD = 3
"""The number of unfinished batches per worker."""

_MOST_HELD = 250
"""The number of batches per worker that may wait for an earlier one.  It bounds the memory of their results."""

type _Row = "tuple[int, int, Future[Batch]]"
"""A submitted batch: its first schedule, its exclusive end, and its future."""


def tallies_of(
    pool: Pool,
    campaign: Campaign,
    first: int,
    examples: int,
    stop: Callable[[], bool] = lambda: False,
    found: Counter[str] | None = None,
    *,
    has_results: bool = False,
    defer: Callable[[int], None] = lambda _number: None,
    note: Callable[[Batch], None] = lambda _batch: None,
) -> Generator[tuple[int, Tally], None, bool]:
    """Run schedules `first` to `examples - 1` in the pool, and yield (schedule number, tally) in order.

    End early at a failure or when `stop` returns True.  Add the workers' profile samples to `found`.  A run whose check was interrupted
    is yielded only if it is the campaign's first, which it is not if the campaign `has_results`.  A deferred schedule is passed
    to `defer` instead.  `note` is passed to `batches`.

    Returns:
        True if a schedule failed or a batch raised.  The caller must then rerun from the first schedule that was not yielded.
    """
    rows = ((start, min(start + BATCH_SIZE, examples)) for start in range(first, examples, BATCH_SIZE))
    for due, (start, batch) in zip(count(first, BATCH_SIZE), batches(pool, campaign, rows, stop, in_order=True, note=note)):
        if start != due:  # an earlier batch was stopped without a result, and a resumed campaign must not skip it
            return False
        # The caller's own run raises and reports this error too, unless the worker is on a cluster and has another environment.
        if isinstance(batch, WorkerAuthorError) and pool.check is None:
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
            if number in batch.deferred:
                defer(number)
            else:
                yield number, tally
        if start + len(batch.tallies) < min(start + BATCH_SIZE, examples):  # it was stopped
            return False
    return False


def batches(
    pool: Pool,
    campaign: Campaign,
    rows: Iterable[tuple[int, int]],
    stop: Callable[[], bool],
    *,
    in_order: bool,
    note: Callable[[Batch], None] = lambda _batch: None,
) -> Iterator[tuple[int, Batch | BaseException]]:
    """Run a batch for each (first, end) in `rows`.  Yield its first schedule number and its result or exception.

    Results come in submission order if `in_order`, and otherwise as they finish.  After `stop` returns True, partial batches are yielded
    too.  While a failure waits for its turn, no further batch is submitted, and only Ctrl-C ends the wait.  `note` gets each batch that
    has arrived, even if the caller stops before its turn.
    """
    waiting = iter(rows)
    submitted: list[_Row] = []
    watch = _Watch(pool.size)
    try:
        while True:
            holds_failure = in_order and any(_has_failure(future) for _start, _end, future in submitted)
            should_stop = is_interrupted if holds_failure else stop
            if should_stop():
                break
            if not holds_failure:
                new = islice(waiting, _count_room(pool, submitted))
                submitted.extend((*row, pool.executor.submit(pool.run, campaign, *row)) for row in new)
            if not submitted:
                return
            unfinished = _list_unfinished(submitted)
            ready = [row for row in (submitted[:1] if in_order else submitted) if row[2] not in unfinished]
            if not ready:
                watch.report_if_due(submitted)
                wait(unfinished, LOOK_EVERY, FIRST_COMPLETED)
                continue
            start, _end, future = ready[0]
            error = future.exception()
            if error is None and future.result().is_abandoned:
                if is_interrupted():
                    break
                error = WorkerError("its process received SIGTERM")  # a short batch would pass for the end of the search
            submitted.remove(ready[0])
            if error is None and pool.check is not None:
                pool.check(future.result())
            if error is None:
                note(future.result())
            yield start, future.result() if error is None else error
            watch.note_result()
        yield from _collect_partial(pool, submitted, note, in_order=in_order)
    finally:
        for _start, _end, future in submitted:
            future.cancel()


def run_last_turns(
    pool: Pool,
    campaign: Campaign,
    numbers: Sequence[int],
    stop: Callable[[], bool],
    *,
    limit: TimeLimit,
    in_order: bool,
    note: Callable[[Batch], None],
) -> Iterator[tuple[int, Batch | BaseException]]:
    """Run deferred schedules as `batches` does, until the limit is reached.  One always gets its whole turn."""
    has_run_one = False

    def is_over() -> bool:
        return stop() or (has_run_one and limit.is_reached())

    rows = [(number, number + 1) for number in numbers]
    for result in batches(pool, campaign._replace(is_last=True), rows, is_over, in_order=in_order, note=note):
        has_run_one = True
        yield result


def _has_failure(future: Future[Batch]) -> bool:
    return future.done() and future.exception() is None and bool(future.result().failures)


def _list_unfinished(rows: Sequence[_Row]) -> list[Future[Batch]]:
    return [future for _start, _end, future in rows if not future.done()]


def _count_room(pool: Pool, submitted: Sequence[_Row]) -> int:
    """Return the number of batches to submit now."""
    return min(AHEAD * pool.size - len(_list_unfinished(submitted)), _MOST_HELD * pool.size - len(submitted))


def _collect_partial(pool: Pool, submitted: list[_Row], note: Callable[[Batch], None], *, in_order: bool) -> Iterator[tuple[int, Batch]]:
    """Stop the workers and yield their partial batches in order."""
    if pool.end is None:
        for _start, _end, future in submitted:
            if future.done() and future.exception() is None:
                note(future.result())
        return
    began = time.monotonic()
    overtaken = _list_overtaken(submitted) if in_order else []
    for _start, _end, future in submitted:
        if future not in overtaken:
            future.cancel()  # has no effect on a running batch
    _wait_until(overtaken, began + _CLOSING_SHARE * LAST_WORD)  # stopping one would leave a gap, and void all results after it
    pool.end()
    begun = [(start, future) for start, _end, future in submitted if not future.cancelled()]
    futures = [future for _start, future in begun]
    wait(futures, LAST_WORD_IF_INTERRUPTED)
    _wait_until(futures, began + LAST_WORD)
    if pool.abandon is not None:  # a worker may be in the middle of a confirmation
        pool.abandon()
        wait(futures, _ABANDONING)
    ended = [(start, future.result()) for start, future in begun if future.done() and future.exception() is None]
    for start, future in begun:
        if not future.done():  # its worker does not answer, and is about to be killed
            note(Batch(start, is_abandoned=True))
    for _start, batch in ended:
        note(batch)
        if batch.unfinished is not None and is_interrupted():
            pool.unfinished.append(batch.unfinished)
    for start, batch in ended:
        if batch.tallies:
            yield start, batch


def _list_overtaken(submitted: Sequence[_Row]) -> list[Future[Batch]]:
    """Return the unfinished batches that come before a finished one."""
    finished = [place for place, (_start, _end, future) in enumerate(submitted) if future.done()]
    return _list_unfinished(submitted[: max(finished, default=0)])


def _wait_until(futures: Sequence[Future[Batch]], due: float) -> None:
    """Wait for all `futures`, but not beyond the monotonic time `due` or Ctrl-C."""
    while not is_interrupted() and time.monotonic() < due:
        if not wait(futures, LOOK_EVERY).not_done:
            return


class _Watch:
    """A reporter of the workers' progress while a result is overdue."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._since: dict[int, float] = {}
        self.note_result()

    def note_result(self) -> None:
        """Begin the wait for the next result."""
        self._due = time.monotonic() + PATIENCE

    def report_if_due(self, submitted: Sequence[_Row]) -> None:
        """Report what each worker runs, if the next result is overdue."""
        self._record_starts(submitted)
        if time.monotonic() >= self._due:
            tell_progress("; ".join(self._describe_workers(submitted)))
            self._due += 2 * PATIENCE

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
