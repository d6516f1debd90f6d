"""A node reports failed writes and slow syncs while they last, and the setting that it names keeps the leader."""

import re

import pytest
import trio
from clusters import cluster
from test_runbook import Operator, issue

from killpoint.model.civictrust.command.symptoms import Symptoms

SLOW_SYNCS = """
import os, time

def fsync(descriptor, fast=os.fsync):
    time.sleep(0.2)
    fast(descriptor)

os.fsync = fsync
"""


@pytest.fixture
def clock(monkeypatch):
    times = [0.0]
    monkeypatch.setattr(trio, "current_time", lambda: times[-1])
    return times


def fail_write(symptoms):
    symptoms.begin_write("write")
    symptoms.end_write("write", "no majority")
    return [*symptoms.describe_failures()]


def test_repeated_failures_are_reported_until_a_document_is_issued_or_they_are_old(clock):
    symptoms = Symptoms(0.3)
    assert fail_write(symptoms) == []
    assert "fails to write: no majority" in fail_write(symptoms)[0]
    symptoms.record_documents(1)
    assert fail_write(symptoms) == []
    symptoms.record_documents(1)
    assert fail_write(symptoms)
    clock.append(11.0)
    assert [*symptoms.describe_failures()] == []


def test_a_write_that_waits_is_reported_unless_others_finish(clock):
    symptoms = Symptoms(0.3)
    symptoms.begin_write("write")
    clock.append(4.0)
    assert "has finished no write for 4 s" in next(symptoms.describe_failures())
    symptoms.record_documents(1)
    assert [*symptoms.describe_failures()] == []


def test_a_disk_error_outlasts_the_restart_of_the_node(clock):
    symptoms = Symptoms(0.3)
    symptoms.record_disk_error("no space")
    clock.append(1.5)
    assert "no space" in next(symptoms.describe_failures())
    clock.append(4.0)
    assert [*symptoms.describe_failures()] == []


@pytest.mark.parametrize(
    ("timeout", "syncs", "advice"), [(0.3, [0.2] * 5, "2"), (2.0, [0.2] * 5, ""), (0.3, [0.001, 0.9, 0.001, 0.9, 0.001], "")]
)
def test_only_steadily_slow_syncs_name_the_setting(clock, timeout, syncs, advice):
    symptoms = Symptoms(timeout)
    for seconds in syncs:
        clock.append(clock[-1] + seconds)
        symptoms.record_sync(clock[-2])
    assert symptoms.describe_slow_syncs().partition("--election-timeout ")[2] == advice


@pytest.mark.slow
@pytest.mark.real_time
def test_slow_disk(tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(SLOW_SYNCS)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))

    class Reading(Operator):
        def look(self, _command: str, said: str) -> None:
            if advice := re.findall(r"--election-timeout (\d+)", said):
                self.words["SECONDS"] = max(advice, key=int)

    with cluster(tmp_path / "cluster") as made:
        Reading(made, tmp_path, NODE="n1 n2 n3", ISSUER="registry").follow("SLOW DISK")
        term = made.status()["processes"][made.leader()]["term"]
        for number in range(8):
            issue(made, f"lot-{number}")
        assert made.run("verify", "lot-7").code == 0
        status = made.status()
        assert (status["problems"], status["processes"][made.leader()]["term"]) == ([], term)
