"""A slow batch neither holds up the other workers nor voids their results."""

from concurrent.futures import Future

import pytest

from killpoint.cli import batches
from killpoint.cli.batches import BATCH_SIZE
from killpoint.explore.campaign.batch import Batch, CampaignFailure
from killpoint.explore.campaign.executors import Pool
from killpoint.report.campaigns.stats import Tally


class SlowStart:
    """An executor whose first batch takes `waits` waits, or ends after one schedule if it is stopped.  Other batches take no time."""

    def __init__(self, waits, failing=None):
        self.waits = waits
        self.failing = failing
        self.submitted = 0
        self.submitted_meanwhile = None
        self.slow = Future()
        self.slow.set_running_or_notify_cancel()

    def submit(self, _run, _campaign, first, end):
        self.submitted += 1
        if first == 0:
            return self.slow
        failures = [CampaignFailure(first, "Durable", "lost", "", 1, "")] if first == self.failing else []
        future = Future()
        future.set_result(Batch(first, [Tally()] * (end - first), failures))
        return future

    def pass_time(self):
        self.waits -= 1
        if self.waits == 0:
            self.finish(BATCH_SIZE)

    def finish(self, schedules=1):
        if not self.slow.done():
            self.submitted_meanwhile = self.submitted
            self.slow.set_result(Batch(0, [Tally()] * schedules))


@pytest.fixture
def search(monkeypatch):
    """Return a function that gives the counted schedules of two workers, and whether the next one must be rerun."""
    real_wait = batches.wait

    def run(executor, examples, stop=lambda: False):
        def wait(futures, *_):
            executor.pass_time()
            return real_wait(futures, 0)

        monkeypatch.setattr(batches, "wait", wait)
        monkeypatch.setattr(batches, "LAST_WORD", 1e9)
        tallies = batches.tallies_of(Pool(executor, 2, None, executor.finish), None, 0, examples, stop)
        numbers = []
        while True:
            try:
                numbers.append(next(tallies)[0])
            except StopIteration as ended:
                return numbers, ended.value

    return run


def test_workers_run_ahead_of_a_slow_batch(search):
    executor = SlowStart(waits=100)
    assert search(executor, 400) == (list(range(400)), False)
    assert executor.submitted_meanwhile == 400 // BATCH_SIZE


def test_the_results_that_wait_are_bounded(search, monkeypatch):
    monkeypatch.setattr(batches, "_MOST_HELD", 10)
    executor = SlowStart(waits=100)
    assert search(executor, 400) == (list(range(400)), False)
    assert executor.submitted_meanwhile == 20


def test_a_stopped_search_completes_a_batch_that_was_overtaken(search):
    executor = SlowStart(waits=10)
    numbers, _ = search(executor, 10**6, lambda: executor.waits <= 5)
    assert executor.submitted > 10
    assert numbers == list(range(executor.submitted * BATCH_SIZE))


def test_a_failure_behind_a_slow_batch_is_reported_after_the_time_is_up(search):
    executor = SlowStart(waits=100, failing=40)
    assert search(executor, 10**6, lambda: executor.waits <= 50) == (list(range(40)), True)
    assert executor.submitted < 20


@pytest.mark.parametrize("failing", [None, 40])
def test_ctrl_c_does_not_wait_for_a_slow_batch(search, monkeypatch, failing):
    executor = SlowStart(waits=100, failing=failing)
    monkeypatch.setattr(batches, "is_interrupted", lambda: executor.waits <= 90)
    assert search(executor, 10**6, batches.is_interrupted) == ([0], False)
