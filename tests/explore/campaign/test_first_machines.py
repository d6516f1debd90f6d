"""The mistakes of a first test do not pass in silence, and its correct parts do not fail."""

import json
import threading
from dataclasses import dataclass
from enum import Enum

import pytest

from killpoint import Cluster, Recorder, Scenario, faults, operation
from killpoint.cli import main
from killpoint.properties.readers import read_history, write_history
from killpoint.properties.values import Decoder, RestoreError
from killpoint.report.campaigns.decision import decide
from killpoint.sim.base.doubts import Doubt, Severity, check_waiver
from killpoint.testing.jobs.obstacles import find_process_obstacle

pytest_plugins = ["pytester"]


async def echo(host):
    while True:
        message = await host.receive()
        message.reply(message.body)


class Echo(Scenario):
    hosts = dict.fromkeys(["db"], echo)
    faults = faults.pauses()

    @operation(value=[1])
    async def ask(self, client, value):
        return await client.request("db", value, timeout=1)


def test_a_waiver_with_a_subject_leaves_the_other_subjects():
    doubts = [Doubt("fault-ineffective", Severity.WARNING, "", "", kind) for kind in ("clock-jump", "loss")]
    assert not list(check_waiver(["fault-ineffective:clock-jump"]))
    assert decide((), doubts, waive=["fault-ineffective:clock-jump"]).doubts == doubts[1:]


def test_a_live_thread_means_one_job():
    done = threading.Event()
    thread = threading.Thread(target=lambda: done.wait())  # noqa: PLW0108  # the function must be the user's
    thread.start()
    try:
        assert find_process_obstacle()
    finally:
        done.set()
        thread.join()


def test_a_test_that_runs_beside_the_main_thread_may_still_fork():
    usual, found = find_process_obstacle(), []
    thread = threading.Thread(target=lambda: found.append(find_process_obstacle()))
    thread.start()
    thread.join()
    assert found == [usual]


def test_an_initial_value_stands_only_for_the_member_with_that_value(tmp_path):
    door = Enum("door", {"SHUT": "shut", "OPEN": "open"})
    recorder = Recorder(keep_types=True)
    with recorder.call("c1", "read") as attempt:
        attempt.result = door.OPEN
    recorder.save(tmp_path / "history.jsonl")
    command = ["check", str(tmp_path / "history.jsonl"), "--model", "register", "--option"]
    assert main([*command, "initial=shut"]) == 1
    assert main([*command, "initial=open"]) != 1


def test_a_history_keeps_a_class_s_own_equality_without_the_class(tmp_path):
    @dataclass(frozen=True)
    class Email:
        text: str

        def __eq__(self, other):
            return self.text.lower() == other.text.lower()

        def __hash__(self):
            return hash(self.text.lower())

    with Cluster(Echo) as cluster:
        for text in ("ann", "ANN", "bob"):
            cluster.call("ask", Email(text))
    path = tmp_path / "history.jsonl"
    write_history(cluster.history, path)
    path.write_text(path.read_text().replace("Email", "Gone") + "\n \n")
    first, second, third = (call.result for call in read_history(path).operations[:3])
    assert first == second != third
    assert second.text == "ANN"


MACHINE = """
import os
from unittest import mock
from hypothesis import settings, strategies as st
from hypothesis.stateful import rule, run_state_machine_as_test
from killpoint import ClusterMachine, Scenario, faults, machine, operation

async def server(host):
    total = 0
    if host.incarnation > 1 and os.path.exists("/dev/null") and FORKS:
        os.fork()
    while True:
        message = await host.receive()
        total += message.body
        message.reply(total)

FORKS = False

class Sum(Scenario):
    hosts = {"db": server}
    tolerates = 1
    message_noise = ()
    waive = ["no-faults", "no-properties"]

    @operation(amount=[1])
    async def add(self, client, amount):
        return await client.request("db", amount, timeout=1)
"""
MODEL = """
class Model(ClusterMachine):
    scenario = Sum
    total = 0
    # advice

    @rule()
    def add_one(self):
        self.total += 1
        assert self.cluster.call("add", 1) == self.total

TestModel = Model.TestCase
"""


@pytest.mark.slow
def test_the_advice_about_a_standard_call_makes_its_failure_stale(pytester):
    options = "--killpoint-seed=1", "--killpoint-examples=6", "--killpoint-jobs=1"
    pytester.makepyfile(test_sum=MACHINE + MODEL)
    pytester.runpytest_subprocess(*options).stdout.fnmatch_lines(["*add to Model: call_add = None"])
    pytester.makepyfile(test_sum=MACHINE + MODEL.replace("# advice", "call_add = None"))
    pytester.runpytest_subprocess(*options).stdout.fnmatch_lines(["*saved schedule* replayed*", "*stale-schedule*", "*1 passed*"])


@pytest.mark.slow
def test_a_regression_file_whose_run_is_unknown_fails_a_strict_test(pytester):
    pytester.makepyfile(test_sum=MACHINE.replace("FORKS = False", "FORKS = True") + "TestSum = machine(Sum).TestCase")
    saved = {"format": "killpoint.schedule/1", "scenario": "test_sum.py:Sum", "seed": 1, "persistence": "posix"}
    saved["actions"] = [{"at": 0.2, "fault": "kill", "target": "db", "duration": 0.1}]
    path = pytester.path / "tests/schedules/TestSum-00000000.json"
    path.parent.mkdir(parents=True)
    path.write_text(json.dumps(saved))
    for option in ("--killpoint-examples=3", f"--killpoint-replay={path}"):
        pytester.runpytest_subprocess("--killpoint-strict", option).stdout.fnmatch_lines(["*stale-schedule*", "*1 failed*"])


@pytest.mark.slow
def test_two_jobs_notice_the_call_of_a_patched_function(pytester):
    test = """
class Paging(ClusterMachine):
    scenario = Sum

    @rule(load=st.integers(0, 9))
    def report(self, load):
        if load >= 5:
            os.getloadavg()

def test_nobody_asks():
    with mock.patch("os.getloadavg") as ask:
        run_state_machine_as_test(Paging, settings=settings(max_examples=30, stateful_step_count=8, database=None))
    ask.assert_not_called()
"""
    pytester.makepyfile(test_sum=MACHINE + test)
    pytester.runpytest_subprocess("--killpoint-seed=1", "--killpoint-jobs=2").stdout.fnmatch_lines(["*to not have been called*"])


@pytest.mark.slow
def test_only_a_machine_with_rules_needs_the_private_names_of_hypothesis(pytester):
    hide = """
import pkgutil
resolve = pkgutil.resolve_name
pkgutil.resolve_name = lambda name: resolve(name + "_gone" if name.startswith("hypothesis.") else name)
"""
    pytester.makeconftest(hide)
    pytester.makepyfile(test_sum=MACHINE + MODEL + "TestSum = machine(Sum).TestCase")
    result = pytester.runpytest_subprocess("--killpoint-examples=3")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["*a machine with rules needs; run pip install 'hypothesis>=*"])


def test_a_signalling_nan_in_a_file_is_bad_input():
    with pytest.raises(RestoreError, match="signalling NaN"):
        Decoder().decode({"$decimal": "sNaN"})
