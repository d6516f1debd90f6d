"""Schedules that earlier releases saved keep their rules, and so their digests."""

import json
from pathlib import Path

import pytest

from killpoint.explore.catalog import find_scenario
from killpoint.sim import codec
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run

FOLDER = Path(__file__).with_name("released")
DIGESTS = json.loads((FOLDER / "digests.json").read_text(encoding="utf-8"))


@pytest.mark.parametrize("name", DIGESTS)
def test_a_file_without_a_persistence_model_runs_as_it_did(name):
    scenario = find_scenario(f"{FOLDER / 'spool.py'}:Spool")
    schedule = codec.read(FOLDER / name, scenario).schedule
    assert run(schedule, scenario).digest == DIGESTS[name]
    assert run(schedule.replace(persistence="posix"), scenario).digest != DIGESTS[name], "the run depends on the rules"
    assert "persistence" not in codec.encode(schedule), "saving it again keeps the rules"


def test_the_model_is_saved_and_an_unknown_one_is_refused():
    assert Schedule("x", 1).persistence == "posix"
    text = codec.encode(Schedule("x", 1, persistence="ext4"))
    assert codec.decode(text.encode(), "here").schedule.persistence == "ext4"
    with pytest.raises(codec.ScheduleError, match=r"here, line \d+: persistence 'zfs' is neither posix nor ext4"):
        codec.decode(text.replace("ext4", "zfs").encode(), "here")


def test_a_saved_preemption_still_counts_the_hits_beside_an_idle_worker():
    scenario = find_scenario(f"{FOLDER / 'gauge.py'}:Gauge")
    filed = codec.read(FOLDER / "torn-update.json", scenario)
    record = run(filed.schedule, scenario)
    assert record.failure is not None
    assert record.digest == filed.failure.digest
