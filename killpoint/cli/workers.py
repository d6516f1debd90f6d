"""A campaign on several processes, with the same outcome as on one.

The n-th schedule depends on the seed and on n only, so processes run a few in a row each and say what they counted
(`explore/campaign/batch.py`), on this machine or in a cluster (`explore/campaign/executors.py`).  For a campaign that ends with the first
failure, results are
taken in the order of the schedules.  One that fails, or that ends in an error, is not told at all: whoever asked runs it again, as a single
process would have, and so it is the first failure that is found, however many processes there are.
"""

from __future__ import annotations

import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from typing import TypeAlias

from ..explore.campaign.batch import Batch, Campaign
from ..explore.campaign.executors import Pool, processes
from ..report.stats import Tally
from .console import tell

__all__ = ["ROW", "Campaign", "batches", "tallies", "tallies_of"]

ROW = 4
"""Schedules that a process runs before it says what it counted."""

PATIENCE = 5.0
"""Seconds without a result after which it is told what the processes are at; then again, each time after twice as many."""

LOOK_EVERY = 0.2
"""Seconds between two looks whether to stop."""

LAST_WORD = 5.0
"""Seconds that processes have to end the run that they are at when they are stopped."""

AHEAD = 3
"""Batches that are given out for each process."""

_Row: TypeAlias = "tuple[int, int, Future[Batch]]"
"""First schedule, end, and what comes of them."""


def tallies(
    campaign: Campaign, first: int, examples: int, number: int, stop: Callable[[], bool] = lambda: False
) -> Iterator[tuple[int, Tally]]:
    """`tallies_of` with so many processes of this machine, which are gone when this ends."""
    with processes(min(number, -(-(examples - first) // ROW))) as pool:
        yield from tallies_of(pool, campaign, first, examples, stop)


def tallies_of(
    pool: Pool,
    campaign: Campaign,
    first: int,
    examples: int,
    stop: Callable[[], bool] = lambda: False,
    found: Counter[str] | None = None,
) -> Generator[tuple[int, Tally], None, bool]:
    """The counts of schedules `first` to `examples - 1`, one after another; returns whether the next one has to be run again here.

    It ends when `stop` says so.  Where the time of the processes went is added to `found`.
    """
    rows = ((start, min(start + ROW, examples)) for start in range(first, examples, ROW))
    for start, batch in batches(pool, campaign, rows, stop, in_order=True):
        if isinstance(batch, BaseException):
            return True
        if found is not None:
            found.update(batch.found)
        failed = batch.failures[0].number if batch.failures else None
        if batch.stopped and start + len(batch.tallies) > first + 1:  # else there would be nothing to tell
            batch.tallies.pop()
        for number, tally in enumerate(batch.tallies, start):
            if number == failed:
                return True
            yield number, tally
        if start + len(batch.tallies) < min(start + ROW, examples):  # it was stopped
            return False
    return False


def batches(
    pool: Pool, campaign: Campaign, rows: Iterable[tuple[int, int]], stop: Callable[[], bool], *, in_order: bool
) -> Iterator[tuple[int, Batch | BaseException]]:
    """Have batches run: for each (first, end) of `rows` the first and what came of it, which may be an error.

    Either `in_order`, or each as soon as it is there.  When `stop` says so, what the processes have done by then comes as well, so that the
    last batches may be incomplete.
    """
    waiting = iter(rows)
    given: list[_Row] = []
    watch = _Watch(pool.size)
    try:
        while not stop():
            with _uninterrupted():
                while len(given) < AHEAD * pool.size and (row := next(waiting, None)) is not None:
                    given.append((*row, pool.executor.submit(pool.run, campaign, *row)))
            if not given:
                return
            if not watch.wait_for(given[:1] if in_order else given, given, stop):
                break
            place = next(place for place, (_, _, future) in enumerate(given) if future.done())
            start, _end, future = given.pop(place)
            error = future.exception()
            if error is None and pool.check is not None:
                pool.check(future.result())
            yield start, future.result() if error is None else error
        yield from _left(pool, given)
    finally:
        for _start, _end, future in given:
            future.cancel()


def _left(pool: Pool, given: list[_Row]) -> Iterator[tuple[int, Batch]]:
    """What the processes have done when they are stopped, in order."""
    if pool.end is None:
        return
    for _start, _end, future in given:
        future.cancel()  # unless it has begun
    pool.end()
    begun = [(start, future) for start, _end, future in given if not future.cancelled()]
    wait([future for _start, future in begun], LAST_WORD)
    for start, future in begun:
        if future.done() and future.exception() is None and future.result().tallies:
            yield start, future.result()


class _Watch:
    """Tells what the processes are at when the next result is long in coming."""

    def __init__(self, size: int, clock: Callable[[], float] = time.monotonic) -> None:
        self._size = size
        self._clock = clock
        self._since: dict[int, float] = {}

    def wait_for(self, wanted: Sequence[_Row], given: Sequence[_Row], stop: Callable[[], bool]) -> bool:
        """Return True when one of those that are wanted is there, or False when `stop` says so."""
        self._note(given)
        due = self._clock() + PATIENCE
        while not wait([future for _, _, future in wanted], LOOK_EVERY, FIRST_COMPLETED).done:
            if stop():
                return False
            if self._clock() >= due:
                self._note(given)
                tell("; ".join(self._states(given)))
                due += 2 * PATIENCE
        return True

    def _note(self, given: Sequence[_Row]) -> None:
        """Batches are worked at in their order, so as many as there are processes are being run."""
        being_run = [start for start, _end, future in given if not future.done()][: self._size]
        now = self._clock()
        self._since = {start: self._since.get(start, now) for start in being_run}

    def _states(self, given: Sequence[_Row]) -> Iterator[str]:
        now = self._clock()
        ends = {start: end for start, end, _ in given}
        for number, (start, since) in enumerate(self._since.items(), 1):
            yield f"process {number}: schedules {start} to {ends[start] - 1} for {now - since:.0f} s"
        ready = sum(end - start for start, end, future in given if future.done())
        if ready:
            yield f"{ready} later ones are done"


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Processes that are started meanwhile ignore Ctrl-C, which goes to all of a terminal, and is for the one that asked."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)
