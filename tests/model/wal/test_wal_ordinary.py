"""Files that are replaced whole, and names that must survive a power loss."""

from pathlib import Path

import pytest
import trio

from killpoint.model.wal import HEADER_SIZE
from killpoint.model.wal.ordinary import make_directory, replace_file_atomically
from killpoint.model.wal.segmented import SegmentedLog
from killpoint.sim.disk.errors import DiskEffect
from killpoint.sim.disk.states import crash_states
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.world import World

PATH = Path("/log/events.wal")
RECORDS = (b"first", b"", b"third\0\0", b"fourth")
USED = sum(map(len, RECORDS)) + len(RECORDS) * HEADER_SIZE


def on_a_host(act):
    """Run a function on a simulated host, with control over its disk faults."""
    done = []

    async def program(host):
        PATH.parent.mkdir()
        act(world.machines["n1"].disk_troubles)
        done.append(True)
        await trio.sleep_forever()

    world = World({"n1": program})
    try:
        world.boot()
        world.advance(1)
        assert done, world.event_log.history[-1]
    finally:
        world.tear_down()


def test_a_file_is_replaced_whole_or_not_at_all():
    def act(troubles):
        replace_file_atomically(PATH, b"old")
        trouble = DiskEffect(fails="fsync")
        troubles.add(trouble)
        with pytest.raises(OSError, match="Input/output"):
            replace_file_atomically(PATH, b"new")
        assert PATH.read_bytes() == b"old"
        assert [path.name for path in PATH.parent.iterdir()] == [PATH.name]
        troubles.remove(trouble)
        replace_file_atomically(PATH, b"new")
        assert PATH.read_bytes() == b"new"

    on_a_host(act)


@pytest.mark.parametrize("left_by_a_killed_process", [".", "a", "a/b"])
def test_a_new_directory_and_its_parents_survive_a_power_loss(left_by_a_killed_process):
    async def program(host):
        make_directory(Path(left_by_a_killed_process).parent)
        Path(left_by_a_killed_process).mkdir(exist_ok=True)
        make_directory(Path("a/b"))

    world = World({"n1": program})
    world.boot()
    world.advance(1)
    world.machines["n1"].disk.power_loss("none")
    assert list(world.machines["n1"].disk.directories) == ["a", "a/b"]


def test_a_power_loss_while_segments_are_removed_leaves_no_gap():
    gaps = []

    async def program(host):
        with SegmentedLog.open(Path("log"), segment_size=512) as log:
            for _ in range(5):
                log.append([bytes(300)])
            log.sync()
            machine.arm(ArmedFault(0, "disk", None, "", 1, look))
            log.truncate_before(5)

    def look():
        for keep in crash_states(machine.disk, 100).keeps.values():
            disk = machine.disk.copy()
            disk.power_loss(keep)
            epochs = [int(name[:10]) for name in disk.list("log") if name.endswith(".kwl")]
            gaps.append(epochs[-1] + 1 - epochs[0] - len(epochs))
        machine.arm(ArmedFault(0, "disk", None, "", 1, look))

    world = World({"n1": program})
    machine = world.machines["n1"]
    world.boot()
    world.advance(1)
    assert len(gaps) > 8
    assert not any(gaps)
