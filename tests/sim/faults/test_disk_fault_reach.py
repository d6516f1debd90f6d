"""Each disk fault reaches every operation and file that it names, and no other."""

import pytest
from sim_worlds import idle, open_world

from killpoint import faults
from killpoint.sim.disk import DiskImage

SLOW = faults.SlowDisk(target="n1", seconds=0.001, duration=5)


def use_disk(action, *injected):
    """Let n1 run `action` under faults, on a disk with the durable files `a` and `b`.  Return that disk."""

    async def program(host):
        await host.receive()
        await action(host.disk)
        host.observe(is_done=True)
        await idle(host)

    with open_world(program) as world:
        disk = world.machines["n1"].disk
        for name in "ab":
            disk.write(name, 0, bytes(2))
        disk.sync_all()
        assert all(fault.strike(world).effect == "struck" for fault in injected)
        world.tell("n1", "go")
        world.advance(1)
        assert world.machines["n1"].observed["is_done"]
        return disk


async def save(disk):
    await disk.write("a", b"xy")
    await disk.fsync("a")
    await disk.rename("b", "c")
    await disk.fsync_directory()


@pytest.mark.parametrize("others", [(), (SLOW,)])
def test_a_lost_fsync_keeps_neither_data_nor_names(others):
    assert use_disk(save, *others).durable() == {"a": b"xy", "c": bytes(2)}
    assert use_disk(save, faults.LostFsync(target="n1", duration=5), *others).durable() == {"a": bytes(2), "b": bytes(2)}


@pytest.mark.parametrize("others", [(), (SLOW,)])
def test_a_misdirected_write_or_append_lands_one_sector_later(others):
    async def write(disk):
        await disk.write("a", b"x", 1)
        await disk.append("b", b"y")

    disk = use_disk(write, faults.MisdirectedWrite(target="n1", duration=5), *others)
    assert (disk.read("a"), disk.read("b")) == (bytes(513) + b"x", bytes(514) + b"y")


@pytest.mark.parametrize(
    ("fault", "a", "b"),
    [
        (faults.BitRot(target="n1", place=15), b"\0\x80", b"\0\0"),
        (faults.BitRot(target="n1", place=16), b"\0\0", b"\1\0"),
        (faults.BitRot(target="n1", place=-1), b"\0\0", b"\0\x80"),
        (faults.BitRot(target="n1", place=1, file="b"), b"\0\0", b"\2\0"),
        (faults.TruncatedFile(target="n1", place=1), b"\0\0", b"\0"),
        (faults.TruncatedFile(target="n1", file="b"), b"\0\0", b"\0"),
    ],
)
def test_damage_hits_the_chosen_place_in_the_cache_and_on_the_disk(fault, a, b):
    disk = use_disk(lambda disk: disk.exists("a"), fault)
    assert {name: disk.read(name) for name in "ab"} == disk.durable() == {"a": a, "b": b}


def test_a_swapped_disk_has_only_the_durable_data_of_the_other_host():
    with open_world(idle, idle) as world:
        other = world.machines["n2"].disk
        other.write("log", 0, b"synced")
        other.sync_all()
        other.write("log", None, b", cached")
        faults.DiskSwap(target="n1", other="n2", duration=1).strike(world)
        assert (world.machines["n1"].disk.read("log"), other.read("log")) == (b"synced", b"synced, cached")


def make_disk(content):
    disk = DiskImage()
    disk.write("a", 0, content)
    disk.sync_all()
    return disk


@pytest.mark.parametrize(("keep", "written"), [("units:0", b"xx\0\0"), ("units:1", b"\0\0xx"), ("prefix:2", b"xxxx")])
def test_a_power_loss_tears_a_write_at_the_edge_of_a_sector(keep, written):
    disk = make_disk(bytes(1024))
    disk.write("a", 510, b"xxxx")
    disk.power_loss(keep)
    assert disk.read("a")[510:514] == written


@pytest.mark.parametrize(("offset", "first"), [(511, b"x"), (512, b"\0")])
def test_a_surviving_write_takes_along_the_earlier_ones_of_its_sector(offset, first):
    disk = make_disk(bytes(1024))
    disk.write("a", 0, b"x")
    disk.write("a", offset, b"y")
    disk.power_loss("units:1")
    assert disk.read("a")[:1] == first


@pytest.mark.parametrize(("keep", "content"), [("none", b"old"), ("units:0", b""), ("units:1", b"x")])
def test_a_surviving_write_takes_along_the_truncation_before_it(keep, content):
    disk = make_disk(b"old")
    disk.truncate("a", 0)
    disk.write("a", 0, b"x")
    disk.power_loss(keep)
    assert disk.read("a") == content
