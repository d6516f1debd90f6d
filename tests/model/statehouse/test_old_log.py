"""A directory with the old single-file log, `events.wal`, opens without loss and is converted to segments."""

from pathlib import Path

import pytest
import trio

from killpoint.model.statehouse.old_log import BLOCK, OldLog
from killpoint.model.statehouse.records import Operation, Transaction
from killpoint.model.statehouse.storage import DamageError
from killpoint.model.statehouse.storage_log import EventLog
from killpoint.model.wal.ordinary import replace_file_atomically
from killpoint.properties._support.syncing import sync_path
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.world import World

LOG = bytes.fromhex(
    "4b574c011600000000000000000000004bfe320c94b17374617465686f757365206576656e74730103c3"
    "4b574c01450000000100000000000000dcf26411929304a274349195a764656661756c74a161a178c40c7b226e756d626572223a347d"
    "049305a274359195a764656661756c74a161a178c40c7b226e756d626572223a357d05"
    "4b574c0116000000020000000000000027f3d31b919306a274369195a764656661756c74a161a178c006"
)
ARCHIVE = bytes.fromhex(
    "4b574c01230000000000000000000000ad74c16c95b27374617465686f75736520686973746f72790101039192a764656661756c74a161"
    "4b574c01130000000100000000000000412d7c0428b52ffd200a51000093a27431a27432a27433"
    "4b574c01460000000200000000000000d1824ece28b52ffd2067ed01003403939301a274319195a764656661756c74a161a178c40c7b"
    "226e756d626572223a317d019302a27432327d029303a27433337d030200c0e628b62a03"
)
"""Six events in the old single-file format.  The first three are in an archive."""


def event(number):
    value = None if number == 6 else b'{"number":%d}' % number
    return Transaction(number, f"t{number}", (Operation("default", "a", "x", value, number),))


def make(directory):
    """Create such a directory, durably."""
    (directory / "history").mkdir(parents=True)
    replace_file_atomically(directory / "history" / "0000000000000001-0000000000000003.events", ARCHIVE)
    replace_file_atomically(directory / "events.wal", LOG.ljust(BLOCK, b"\0"))
    sync_path(directory.parent)


def events(directory, committed=6, more=()):
    """Return the events that a start recovers, then append some more."""
    log = EventLog(directory)
    log.open(committed)
    found = list(log.transactions_since(0))
    log.append(more)
    log.close()
    return found


def test_its_events_are_converted_to_segments(tmp_path):
    make(tmp_path)
    assert events(tmp_path, more=[event(7)]) == [event(number) for number in range(1, 7)]
    assert sorted(path.name for path in tmp_path.iterdir()) == ["events", "events.end", "history"]
    assert events(tmp_path, committed=7) == [event(number) for number in range(1, 8)]


@pytest.mark.parametrize("name", ["notes.txt", "key.spare"])
def test_the_conversion_keeps_other_files(tmp_path, name):
    make(tmp_path)
    (tmp_path / "events").mkdir()
    (tmp_path / "events" / name).write_text("mine")
    assert len(events(tmp_path)) == 6
    assert (tmp_path / "events" / name).read_text() == "mine"


@pytest.mark.slow
def test_a_crash_at_any_disk_operation_of_the_conversion_costs_nothing():
    def crash(operation, keep):
        found = []

        async def program(_):
            if not found:
                make(Path("/data"))
                machine.arm(ArmedFault(0, "disk", None, "", operation, lambda: world.kill(machine, keep=keep)))
                found.append(None)
            found.append(events(Path("/data")))
            await trio.sleep_forever()

        world = World({"db": program}, seed=operation)
        machine = world.machines["db"]
        try:
            world.boot()
            world.advance(1)
            if len(found) == 2:
                return False
            world.restart(machine)
            world.advance(1)
            assert found[1:] == [[event(number) for number in range(1, 7)]], (operation, keep, world.event_log.history[-1])
            return True
        finally:
            world.tear_down()

    reached = 0
    while all(crash(reached + 1, keep) for keep in (None, "all", f"subset:{reached}")):
        reached += 1
    assert reached > 10


@pytest.mark.medium
def test_damage_is_refused_and_the_remains_of_a_write_are_dropped(tmp_path):
    path = tmp_path / "events.wal"
    counts = {"refused": 0, "dropped": 0}
    damaged = [LOG[:length] for length in range(len(LOG))]
    damaged += [LOG[:place] + bytes([LOG[place] ^ 4]) + LOG[place + 1 :] for place in range(len(LOG))]
    for content in damaged:
        path.write_bytes(content if len(content) < len(LOG) else content.ljust(BLOCK, b"\0"))
        try:
            old = OldLog.read(path)
        except DamageError:
            counts["refused"] += 1
        else:
            assert old.base == 3
            assert old.transactions == [event(4), event(5)]
            assert "dropped" in old.repair
            counts["dropped"] += 1
    assert counts == {"refused": 2 * len(LOG) - 42, "dropped": 42}


def test_without_the_archives_it_is_refused_and_left_as_it_is(tmp_path):
    make(tmp_path)
    next((tmp_path / "history").iterdir()).unlink()
    with pytest.raises(DamageError, match="lacks event 1"):
        events(tmp_path)
    assert (tmp_path / "events.wal").exists()
