"""Several jobs give a test the result of one job, or the test uses one job and says why."""

import hashlib
import io
import logging
import os
import queue
import random
import re
import signal
import sys
import threading
import warnings
from array import array
from concurrent.futures import Future
from configparser import ConfigParser
from datetime import date
from decimal import Decimal
from logging.handlers import BufferingHandler
from struct import Struct
from typing import ClassVar

import pytest
from hypothesis import Phase, settings, target
from hypothesis import strategies as st
from hypothesis.stateful import invariant, rule

from killpoint import ClusterMachine, Scenario, faults, machine, operation
from killpoint.explore.campaign.driver import Search, Source
from killpoint.explore.campaign.search_state import SearchState
from killpoint.explore.campaign.tasks import Finished, SentFailure
from killpoint.explore.support.limits import Length, Limits
from killpoint.explore.support.options import ExploreOptions, use
from killpoint.explore.support.workers import Worker
from killpoint.report.campaigns.stats import Tally
from killpoint.testing.doubts import open_suspicions
from killpoint.testing.errors import NotDeterministicError
from killpoint.testing.jobs.fork_runner import LostWorkerError, open_fork_runner
from killpoint.testing.jobs.obstacles import find_process_obstacle
from killpoint.testing.machines.search import config, progress

pytestmark = [pytest.mark.medium, pytest.mark.skipif(bool(find_process_obstacle()), reason="this process cannot fork workers")]


async def echo(host):
    while True:
        (await host.receive()).reply(None)


class Echo(Scenario):
    hosts: ClassVar = {"a": echo}
    faults = faults.kills()
    tolerates = 1

    @operation()
    async def ping(self, client):
        await client.request("a", None, timeout=1.0)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def explore(kind, jobs=2, examples=4, **more):
    options = ExploreOptions(seed=3, jobs=jobs, examples=examples, **more)
    kind.TestCase.settings = settings(database=None, deadline=None, phases=[Phase.generate])
    with use(options):
        kind.TestCase().runTest()
    return options.notes


def with_check(check):
    class Checked(ClusterMachine):
        scenario = Echo

        @invariant()
        def holds(self):
            check(self)

    return Checked


def with_rule(base):
    class Waiting(base):
        scenario = Echo

        @rule(tenths=st.integers(0, 9))
        def wait(self, tenths):
            self.cluster.advance(tenths / 10)

    return Waiting


def in_workers(act):
    test = os.getpid()
    return with_check(lambda _state: os.getpid() == test or act())


KINDS = {
    "plain": lambda: machine(Echo),
    "standard rules": lambda: type("Standard", (ClusterMachine,), {"scenario": Echo, "__module__": __name__}),
    "own rule": lambda: with_rule(ClusterMachine),
    "rule between actions": lambda: with_rule(machine(Echo)),
}


@pytest.mark.parametrize("name", KINDS)
def test_the_summary_does_not_depend_on_the_jobs(name):
    kind = KINDS[name]()
    assert explore(kind, 3, 12) == explore(kind, 1, 12)


def test_the_first_failure_does_not_depend_on_the_jobs():
    def check(state):
        assert len(state.cluster.history.operations) < 5 or not state.cluster.down, "planted"

    kind, found = with_rule(with_check(check)), []  # its first run is nearly empty, so a worker meets the failure
    for jobs in (1, 3):
        with pytest.raises(AssertionError, match="planted"):
            explore(kind, jobs, 40)
        found.append((kind.tally.schedules, kind.failing.digest))
    assert found[0] == found[1]
    assert kind.tally.schedules > 1


def test_a_list_in_a_closure_sees_every_run():
    def collect(jobs):
        times = []
        return times, explore(with_check(lambda state: times.append(state.cluster.now)), jobs)

    times, notes = collect(2)
    assert "<times>" in notes["jobs"]
    assert times == collect(1)[0]


def test_a_fork_handler_is_not_taken_for_a_run():
    forks = []
    os.register_at_fork(after_in_child=lambda: forks.append(1))
    assert "jobs" not in explore(with_check(lambda _state: forks))


def test_no_worker_writes_a_real_file(tmp_path):
    notes = explore(with_check(lambda _state: (tmp_path / f"{os.getpid()}.pid").write_text("")))
    assert "real files" in notes["jobs"]
    assert len(list(tmp_path.glob("*.pid"))) == 1


def test_an_open_file_is_not_shared(tmp_path):
    with (tmp_path / "log").open("w") as log:
        assert "TextIOWrapper" in explore(with_check(lambda _state: log.write(".")))["jobs"]


def test_a_breakpoint_in_a_host_is_left_to_the_test(monkeypatch):
    async def stop(host):
        breakpoint()
        await echo(host)

    class Stopping(Echo):
        hosts: ClassVar = {"a": stop}

    monkeypatch.setattr(sys, "breakpointhook", int)
    assert "breakpoint" in explore(machine(Stopping))["jobs"]


def test_a_target_needs_one_job():
    class Steered(ClusterMachine):
        scenario = Echo

        def teardown(self):
            target(1.0)

    assert "hypothesis.target" in explore(Steered)["jobs"]


def test_macos_does_not_fork(monkeypatch):
    monkeypatch.setattr(sys, "platform", "darwin")
    assert "only on Linux" in take_one(int)


def test_the_warning_of_a_worker_reaches_the_test():
    with pytest.warns(UserWarning, match="planted"):
        explore(in_workers(lambda: warnings.warn("planted", stacklevel=1)))


class Acts(Source):
    """Tasks that call `act` in a worker, and do nothing in the test."""

    def __init__(self, act, tasks, **options):
        self.act, self.options = act, ExploreOptions(jobs=2, **options)
        limits = Limits(Length(most=tasks))
        self.state = SearchState(Echo, Tally(), 0, open_suspicions(self.options, Echo, "Echo", "seed 0", limit=limits.time))
        self.search = Search(self, self.state, limits)

    def run(self, _task):
        return Finished(Tally())

    def work(self, task):
        self.act()
        return self.run(task)

    def open_runner(self, _limits):
        return open_fork_runner(self.options, [self.act], self.state, self.work)

    def decline(self, reason):
        self.options.note_one_job(reason)


def take_one(act, **options):
    source = Acts(act, 1, **options)
    source.search.run()
    return source.options.notes.get("jobs", "")


class CodedWarning(UserWarning):
    def __init__(self, text, code):
        super().__init__(f"{text} {code}")


def test_a_warning_may_have_its_own_arguments():
    with pytest.warns(CodedWarning, match="planted 7"):
        take_one(lambda: warnings.warn(CodedWarning("planted", 7), stacklevel=1))


def test_a_filter_for_one_module_applies_to_the_warning_of_a_worker():
    with warnings.catch_warnings(record=True, action="error") as caught:
        warnings.filterwarnings("always", module=__name__)
        take_one(lambda: warnings.warn("planted", stacklevel=1))
    assert [str(each.message) for each in caught] == ["planted"]


def test_a_change_outside_containers_is_left_to_the_test():
    def note():
        note.is_called = True

    event, items, generator = threading.Event(), queue.SimpleQueue(), random.Random(0)
    assert "attributes of note" in take_one(note)
    assert "Event" in take_one(event.set)
    assert "SimpleQueue" in take_one(lambda: items.put(1))
    assert "Random" in take_one(generator.random)
    assert "os.environ" in take_one(lambda: os.environ.update(PLANTED="1"))
    assert not take_one(event.is_set)


def test_a_change_in_any_standard_object_is_left_to_the_test():
    semaphore, parser, future = threading.Semaphore(), ConfigParser(), Future()
    assert "Semaphore" in take_one(semaphore.release)
    assert "ConfigParser" in take_one(lambda: parser.add_section("planted"))
    assert "Future" in take_one(lambda: future.set_result(1))
    assert not take_one(lambda: (parser.sections(), future.done()))


@pytest.mark.parametrize("held", [array("b"), hashlib.sha256(), iter([1]), (each for each in [1])], ids=lambda held: type(held).__name__)
def test_a_standard_object_with_hidden_state_needs_one_job(held):
    assert type(held).__name__ in take_one(lambda: held)


def test_values_and_locks_allow_workers(tmp_path):
    held = tmp_path / "file", date.min, Decimal(1), Struct("b"), re.compile("a"), threading.Lock(), logging.getLogger("planted")
    assert not take_one(lambda: [str(each) for each in held])


@pytest.mark.parametrize("create", [lambda: BufferingHandler(100), lambda: logging.StreamHandler(io.StringIO())])
def test_a_record_for_a_logging_handler_is_left_to_the_test(monkeypatch, create):
    handler = create()
    monkeypatch.setattr(logging.getLogger("planted"), "handlers", [handler])
    assert type(handler).__name__ in take_one(lambda: logging.getLogger("planted.part").error("planted"))
    assert not take_one(lambda: logging.getLogger("other").error("planted"))


def test_a_logging_handler_sees_every_run(monkeypatch):
    counts = []
    for jobs in (1, 2):
        handler = BufferingHandler(10**6)
        monkeypatch.setattr(logging.getLogger("planted"), "handlers", [handler])
        explore(with_check(lambda _state: logging.getLogger("planted").error("planted")), jobs)
        counts.append(len(handler.buffer))
    assert counts[0] == counts[1] > 0


def test_a_skip_in_a_worker_is_not_a_failure():
    source = Acts(lambda: pytest.skip("planted"), 2)
    assert source.search.run() is None
    assert not source.state.suspicions.close()


def test_the_exception_of_a_finalizer_is_left_to_the_test():
    class Leaking:
        def __del__(self):
            raise ValueError

    assert "finalizer" in take_one(Leaking)


def test_a_capturing_fixture_needs_one_job():
    assert "caplog" in take_one(int, fixtures=("tmp_path", "caplog"))


def test_a_dead_worker_fails_the_test():
    with pytest.raises(LostWorkerError, match="schedule 2 ended with exit code 0"):
        explore(in_workers(lambda: os._exit(0)))


def test_a_failure_that_only_a_worker_has_seen_fails_the_test(tmp_path):
    with pytest.raises(NotDeterministicError, match="ZeroDivisionError"):
        explore(in_workers(lambda: 1 / 0))
    assert len(list(tmp_path.glob(".killpoint/*.json"))) == 1


def test_ctrl_c_saves_a_later_failure_and_ends_the_workers(tmp_path):
    class Interrupted(Acts):
        def work(self, task):
            if task.number == 0:
                signal.pause()
            return Finished(Tally(), failure=SentFailure(task.number, "Durable", "lost", "planted", 1, str(os.getpid())))

        def wait(self, runner):
            if runner.holds_failure:
                raise KeyboardInterrupt

    source = Interrupted(int, 2)
    with pytest.raises(KeyboardInterrupt):
        source.search.run()
    source.state.suspicions.close(is_interrupted=True)
    with pytest.raises(ChildProcessError):
        os.waitpid(int(next(tmp_path.glob(".killpoint/*-1.unshrunk.json")).read_text()), os.WNOHANG)


@pytest.mark.parametrize("has_terminal", [False, True])
@pytest.mark.parametrize("wait", ["_QUIET", "PYTEST_INTERVAL"])
def test_a_log_and_a_terminal_show_the_progress_after_their_own_wait(monkeypatch, has_terminal, wait):
    monkeypatch.setattr(progress, "_QUIET", 3600.0)
    monkeypatch.setattr(progress, wait, 0.0)
    lines = []
    explore(machine(Echo), 1, 2, tell=lines.append, has_terminal=has_terminal)
    assert any(" of 2 schedules" in line for line in lines) == (has_terminal == (wait == "_QUIET"))


@pytest.mark.parametrize(("examples", "workers"), [(None, 2), (6, 0)], ids=["time-limit", "number"])
def test_by_default_only_a_search_with_a_time_limit_uses_all_cores(monkeypatch, examples, workers):
    forks, fork = [], Worker.fork
    monkeypatch.setattr(Worker, "fork", lambda work: forks.append(None) or fork(work))
    monkeypatch.setattr(config, "DEFAULT_MOST", 6)
    with use(ExploreOptions(seed=3, count_timed_jobs=lambda: 2)):
        machine(Echo, examples=examples).TestCase().runTest()
    assert len(forks) == workers
