"""A host with a twin or an old disk may stop, but no exception of it passes unnoticed."""

import os
import sys
from functools import partial
from pathlib import Path

import pytest
import trio

from killpoint import Inject, Scenario, Schedule, app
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


def test_an_exit_is_a_doubt_unless_it_is_declared():
    fault, stop = Twin("a", duration=0.3), partial(sys.exit, "duplicate")
    assert list_codes(play(fault, stop)) == ["raised-after-fork"]
    assert list_codes(play(fault, stop, tolerated_errors=(SystemExit,))) == []


@pytest.mark.parametrize(("duration", "writes"), [(2.0, True), (0.3, False)])
def test_a_rollback_excuses_nothing_until_it_has_changed_the_disk(duration, writes):
    assert play(DiskRollback("a", duration=duration), partial(sys.exit, "failed"), writes=writes).failure.name == "NoCrash"


def set_up_or_exit():
    if Path("data").is_dir():
        sys.exit("the disk is old")
    Path("data/empty").mkdir(parents=True)
    Path("current").symlink_to("first")
    os.sync()


def move_link():
    Path("current").unlink()
    Path("current").symlink_to("second")


@pytest.mark.parametrize("durable_only", [False, True])
@pytest.mark.parametrize(("change", "is_excused"), [(Path("epoch-2").mkdir, True), (move_link, True), (Path("data").stat, False)])
def test_a_rollback_of_a_directory_or_a_link_excuses_an_exit(change, is_excused, durable_only):
    async def serve(host):
        set_up_or_exit()
        await trio.sleep(0.2)
        change()
        await trio.sleep_forever()

    record = play(DiskRollback("a", duration=0.3, durable_only=durable_only), None, hosts={"a": serve})
    assert (record.failure is None) == is_excused


@pytest.mark.medium
@pytest.mark.parametrize(
    ("action", "is_excused"),
    [
        ("open('settings/mail.txt').read()", False),
        ("os.unlink('settings/mail.txt')", True),
        ("shutil.copy2('script.py', 'settings/mail.txt')", True),
        ("shutil.rmtree('settings')", True),
        ("tempfile.TemporaryFile().close()", False),
        ("print('more', file=open('settings/mail.txt', 'a'), flush=True)", True),
    ],
)
def test_the_first_use_of_a_project_file_or_a_system_folder_is_no_change(write, action, is_excused):
    write("settings/mail.txt", "hello")
    script = write("script.py", f"import os, shutil, sys, tempfile, time\ntime.sleep(0.2)\n{action}\ntime.sleep(1)\nsys.exit('failed')")
    record = play(DiskRollback("a", duration=0.3), None, hosts={"a": app(script)})
    assert (record.failure is None) == is_excused


def test_an_unsynced_directory_from_before_the_copy_excuses_nothing():
    async def serve(host):
        Path("logs").mkdir(exist_ok=True)  # noqa: ASYNC240
        await trio.sleep(1.0)
        sys.exit("failed")

    assert play(DiskRollback("a", duration=0.3, durable_only=True), None, hosts={"a": serve}).failure.name == "NoCrash"
