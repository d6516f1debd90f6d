"""A twin and a rollback copy the files that their host sees, and a twin may have its original's process id."""

import os
import time
import uuid
from pathlib import Path

import pytest

from killpoint import Call, Inject, Scenario, Schedule, faults, operation
from killpoint.explore.generate import generate
from killpoint.explore.shrink.simplify import simpler_faults
from killpoint.faults import DiskRollback, PowerLoss, Twin
from killpoint.sim.session import run


def count(host):
    """Hand out numbers from a file that is never synced, and whose size never changes."""
    file = Path("counter")
    if not file.exists():
        file.write_text("000")
    while True:
        message = host.receive()
        number = int(file.read_text())
        file.write_text(f"{number + 1:03}")
        message.reply(number)


class Counter(Scenario):
    hosts = dict.fromkeys("a", count)
    faults = faults.twins() | faults.disk_rollbacks()

    @operation()
    def take(self, client):
        return client.request("a", "take", timeout=0.2)


def play(scenario, *actions):
    return run(Schedule("test", 1, tuple(sorted(actions, key=lambda action: action.at)), budget="unlimited"), scenario, trace=True)


def take(*times):
    return [Call(at, "c1", "take") for at in times]


def list_results(record):
    return [call.result for call in record.history.operations]


@pytest.mark.parametrize(("durable_only", "restored"), [(False, 1), (True, 0)])
def test_a_rollback_of_an_unsynced_file_of_the_same_size_is_effective(durable_only, restored):
    record = play(Counter, *take(0.1, 0.3, 0.9), Inject(0.2, DiskRollback("a", duration=0.3, durable_only=durable_only)))
    assert list_results(record) == [0, 1, restored]
    assert record.strikes[0].effective


def test_a_rollback_of_an_unchanged_unsynced_file_is_not_effective():
    [strike] = play(Counter, *take(0.1), Inject(0.2, DiskRollback("a", duration=0.3))).strikes
    assert (strike.struck, strike.effective) == (True, False)


def test_a_restored_file_survives_a_power_loss():
    injected = Inject(0.2, DiskRollback("a", duration=0.1)), Inject(0.4, PowerLoss("a", keep="none", duration=0.1))
    assert list_results(play(Counter, *take(0.1, 0.9), *injected)) == [0, 1]


def test_each_twin_has_the_process_id_that_its_fault_asks_for():
    def report(host):
        host.observe(pid=os.getpid(), token=uuid.uuid4().hex)
        time.sleep(100)

    scenario = type("Pids", (Scenario,), {"hosts": {"a": report}, "run_for": 2})
    record = play(scenario, Inject(0.1, Twin("a", same_pid=True, duration=0.1)), Inject(0.5, Twin("a", duration=0.1)))
    original, same, other = (event.detail for event in record.trace if event.kind == "observe")
    assert original["pid"] == same["pid"] != other["pid"]
    assert original["token"] != same["token"]


@pytest.mark.medium
def test_a_search_draws_each_kind_of_copy_and_usually_the_visible_files():
    drawn = [action.fault for number in range(60) for action in generate(Counter, 1, number).actions if isinstance(action, Inject)]
    for kind in (Twin, DiskRollback):
        choices = [fault.durable_only for fault in drawn if isinstance(fault, kind)]
        assert 0 < sum(choices) < len(choices) / 2
    assert {fault.same_pid for fault in drawn if isinstance(fault, Twin)} == {False, True}


def test_the_shrinker_tries_the_usual_copy():
    assert DiskRollback("a") in simpler_faults(DiskRollback("a", durable_only=True))
    assert {Twin("a", same_pid=True), Twin("a", durable_only=True)} <= {*simpler_faults(Twin("a", same_pid=True, durable_only=True))}
