"""A search takes its tasks in order, whatever its workers do.  A slow task neither holds up the others nor voids their outcomes."""

from math import inf
from pathlib import Path
from types import SimpleNamespace

import pytest

from killpoint import Scenario
from killpoint.explore.campaign import runner
from killpoint.explore.campaign.driver import Search, Source
from killpoint.explore.campaign.search_state import SearchState
from killpoint.explore.campaign.suspicions import Suspect, Suspicions
from killpoint.explore.campaign.tasks import Answer, Declined, Deferred, Finished, SentFailure, Stopped, Task
from killpoint.explore.support import time_limits
from killpoint.explore.support.limits import Length, Limits, Reason
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.processes import PROCESS_YIELDS

FOLDER = Path(".killpoint")
FAILING = SimpleNamespace(failure="planted")


@pytest.fixture(autouse=True)
def clock(monkeypatch, tmp_path):
    """Let time pass only while the search waits, by a second each time."""
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now, process_time=lambda: 0.0)
    monkeypatch.setattr(time_limits, "time", clock)
    monkeypatch.setattr(runner, "time", clock)
    monkeypatch.setattr("killpoint.explore.campaign.loop.gc", SimpleNamespace(collect=int))
    monkeypatch.chdir(tmp_path)
    return clock


def passed():
    return Finished(Tally(schedules=1))


def failed(number):
    return Finished(Tally(schedules=1), failure=SentFailure(number, "Durable", "lost", "a write is lost", 1, "{}"))


class Workers(runner.Runner):
    """Two workers.  A task takes one wait, or as many as `script.slow` says.  A worker answers only the first task of a message."""

    def __init__(self, script, *, in_order):
        super().__init__(2, script.state.suspicions, in_order=in_order)
        self.script, self.left, self.is_interrupted = script, {}, False

    def close(self):
        pass

    def _send(self, tasks):
        self.left[tasks[0]] = self.script.slow.get(tasks[0].number, 1)
        return tasks[0]

    def _wait(self):
        self.script.clock.now += 1
        self.script.on_wait()
        for task in self._running:
            self.left[task] -= 1
        return [task for task in self._running if self.left[task] <= 0 or self.is_interrupted]

    def _read(self, task):
        if self.left[task] > 0:
            return Answer({task.number: Stopped()})
        self.script.in_workers.append(task.number)
        outcome = passed() if task.is_last else self.script.outcomes.pop(task.number, passed())
        suspects = [Suspect(task.number, "NoHang", "a stall")] if task.number in self.script.suspected and not task.is_last else []
        return Answer({task.number: outcome}, suspects)

    def _interrupt(self):
        self.is_interrupted = True

    def _describe_loss(self, _task, error):
        return error


class Script(Source):
    """A search in which the `failing` numbers fail here, and the workers give the `outcomes`."""

    def __init__(self, clock, length, *, slow=(), outcomes=(), failing=(), suspected=(), has_workers=True, keeps_going=False):
        self.clock, self.slow, self.outcomes, self.failing, self.suspected = clock, dict(slow), dict(outcomes), failing, suspected
        self.has_workers, self.keeps_going = has_workers, keeps_going
        self.here, self.in_workers, self.counted, self.reasons = [], [], [], []
        self.on_wait = lambda: None
        self.limits = Limits(length)
        suspicions = Suspicions(Scenario, "it", FOLDER, "seed 0", print, limit=self.limits.time)
        self.state = SearchState(Scenario, Tally(), 0, suspicions)
        self.search = Search(self, self.state, self.limits, keeps_going=keeps_going)

    def run(self, task):
        self.here.append(task.number)
        return Finished(Tally(schedules=1), failing=FAILING if task.number in self.failing else None)

    def count(self, task, _finished):
        self.counted.append(task.number)

    def open_runner(self, _limits):
        return Workers(self, in_order=not self.keeps_going) if self.has_workers else None

    def decline(self, reason):
        self.reasons.append(reason)


def test_workers_run_ahead_of_a_slow_task(clock):
    script = Script(clock, Length(most=50), slow={0: 100})
    assert script.search.run() is None
    assert (script.counted, script.in_workers[-1], script.here) == (list(range(50)), 0, [])
    assert script.limits.reason is Reason.COMPLETE


def test_the_outcomes_that_wait_are_bounded(clock, monkeypatch):
    monkeypatch.setattr(runner, "_MOST_HELD", 10)
    script = Script(clock, Length(most=50), slow={0: 100})
    script.search.run()
    assert (script.counted, script.in_workers.index(0)) == (list(range(50)), 19)


def test_tasks_that_a_worker_leaves_go_to_the_others(clock, monkeypatch):
    monkeypatch.setattr(runner, "_MESSAGE_SECONDS", 5.0)
    script = Script(clock, Length(most=50))
    script.search.run()
    assert script.counted == sorted(script.in_workers) == list(range(50))


def test_a_search_whose_time_is_up_completes_the_tasks_that_have_begun(clock):
    script = Script(clock, Length(limit=20.0), slow={0: 25})
    script.search.run()
    assert script.counted == list(range(21))
    assert (script.search.next, script.limits.reason) == (21, Reason.OUT_OF_TIME)


def test_a_worker_that_never_answers_leaves_no_gap_in_the_counted_numbers(clock):
    script = Script(clock, Length(limit=20.0), slow={3: inf})
    script.search.run()
    assert (script.counted, script.search.next, script.state.unfinished) == ([0, 1, 2], 3, {3})


def test_a_failure_behind_a_slow_task_is_repeated_after_the_time_is_up(clock):
    script = Script(clock, Length(limit=20.0), slow={0: 100}, outcomes={5: failed(5)}, failing=[5])
    assert script.search.run() is FAILING
    assert (script.counted, script.here, max(script.in_workers)) == (list(range(6)), [5], 5)


def test_the_earliest_failure_is_reported_although_a_later_one_arrives_first(clock):
    script = Script(clock, Length(most=50), slow={1: 10}, outcomes={1: failed(1), 3: failed(3)}, failing=[1, 3])
    script.search.run()
    assert (script.search.current, script.limits.reason) == (1, Reason.FAILED)


def test_a_failure_that_only_a_worker_has_seen_is_unknown_and_keeps_its_file(clock):
    script = Script(clock, Length(most=50), outcomes={2: failed(2)})
    assert script.search.run() is None
    [doubt] = script.state.suspicions.close()
    assert (script.limits.reason, doubt.severity, doubt.subject) == (Reason.NOT_REPEATED, "unknown", "Durable")
    assert len(list(FOLDER.glob("*.unshrunk.json"))) == 1


def test_ctrl_c_does_not_wait_for_a_slow_task_and_saves_a_later_failure(clock):
    script = Script(clock, Length(most=50), slow={1: 100}, outcomes={4: failed(4)})
    script.on_wait = lambda: clock.now == 10 and script.limits.interrupt()
    script.search.run()
    [doubt] = script.state.suspicions.close(is_interrupted=True)
    [file] = FOLDER.glob("*.unshrunk.json")
    assert (script.counted, script.search.next, script.limits.reason) == ([0], 1, Reason.INTERRUPTED)
    assert doubt.replay.endswith(str(file))
    assert clock.now < 15


@pytest.mark.parametrize(("reason", "here"), [("", [2]), ("it has effects", [2, 3, 4, 5])])
def test_the_tasks_after_a_declined_one_run_again(clock, reason, here):
    script = Script(clock, Length(most=6), slow={2: 5}, outcomes={2: Declined(reason), 3: failed(3)})
    assert script.search.run() is None
    assert (script.counted, script.here, script.state.suspicions.close()) == (list(range(6)), here, [])


def test_a_campaign_counts_failures_as_they_arrive_and_continues(clock):
    script = Script(clock, Length(), slow={1: 10}, outcomes={4: failed(4), 6: Deferred()}, keeps_going=True)
    assert script.search.run([1, 4, 6, 9]) is None
    assert (script.counted, script.here) == ([4, 9, 1, 6], [])


def test_only_the_first_suspect_of_a_timed_search_is_decided_at_once(clock):
    script = Script(clock, Length(most=8, limit=60.0), outcomes={1: Deferred(), 3: Deferred(), 5: Deferred()}, suspected=[3, 5])
    script.search.run()
    assert (script.counted, script.here) == ([0, 2, 3, 4, 6, 7, 5, 1], [3])


@pytest.mark.parametrize(("seconds", "failing", "turns"), [(0, [], [2]), (3600, [], [2, 1]), (3600, [2], [2])])
def test_last_turns_begin_with_the_suspects_and_end_at_a_failure_or_the_time_limit(clock, seconds, failing, turns):
    script = Script(clock, Length(limit=seconds), failing=failing, has_workers=False)
    script.state.deferred |= {number: Task(number) for number in (1, 2, 3)}
    script.state.suspicions.adopt([Suspect(2, "NoHang", "a stall"), Suspect(3, "NoHang", "a stall", is_given_up=True)])
    assert (script.search.run([]), script.here) == (FAILING if failing else None, turns)


@pytest.mark.parametrize(("limit", "runs"), [(60.0, 5), (inf, 20)])
def test_a_timed_search_ends_if_no_run_can_be_simulated(clock, limit, runs):
    script = Script(clock, Length(most=20, limit=limit), has_workers=False)
    script.run = lambda _task: Finished(Tally(schedules=1, properties={PROCESS_YIELDS: {"unknown": 1}}))
    script.search.run()
    assert len(script.counted) == runs
