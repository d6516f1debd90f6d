"""A host with a twin or an old disk may stop, but no exception of it passes unnoticed."""

import sys
from functools import partial

import pytest
import trio

from killpoint import Inject, Scenario, Schedule
from killpoint.faults import DiskRollback, Twin
from killpoint.sim.session import run


async def stop_later(host, stop, *, writes):
    if writes:
        await trio.sleep(0.2)
        await host.disk.write("file", b"x")
    await trio.sleep(1.0)
    stop()


def play(fault, stop, *, writes=True, **members):
    hosts = {"a": partial(stop_later, stop=stop, writes=writes)}
    scenario = type("Stops", (Scenario,), {"hosts": hosts, "run_for": 3.0, **members})
    return run(Schedule("test", 1, (Inject(0.1, fault),), budget="unlimited"), scenario)


def list_codes(record):
    assert record.failure is None
    return [doubt.code for doubt in record.doubts if doubt.prevents_pass(strict=True)]


@pytest.mark.parametrize("fault", [Twin("a", duration=0.3), DiskRollback("a", duration=0.3)])
@pytest.mark.parametrize(("stop", "kind"), [(lambda: 1 / 0, ZeroDivisionError), (lambda: {}["slot"], KeyError)])
def test_an_exception_is_a_doubt_unless_it_is_declared(fault, stop, kind):
    assert list_codes(play(fault, stop)) == ["raised-after-fork"]
    assert list_codes(play(fault, stop, tolerated_errors=(kind,))) == []


def test_an_exit_is_no_doubt():
    assert list_codes(play(Twin("a", duration=0.3), partial(sys.exit, "duplicate"))) == []


@pytest.mark.parametrize(("duration", "writes"), [(2.0, True), (0.3, False)])
def test_a_rollback_excuses_nothing_until_it_has_changed_the_disk(duration, writes):
    assert play(DiskRollback("a", duration=duration), partial(sys.exit, "failed"), writes=writes).failure.name == "NoCrash"
