"""The durability of system calls, and their behaviour on a full disk, follow ext4."""

import errno
import os

import pytest
import trio
from sim_worlds import idle, open_world

from killpoint.sim.faults import DiskFull, FsyncError, LostFsync

APPENDS = os.O_CREAT | os.O_WRONLY


def left_by(write, keep="none", fault=None):
    """Run a program, cut the power, and return the surviving files."""

    async def program(_host):
        os.close(os.open("/wal", APPENDS))
        sync_directory("/")
        await trio.sleep(1)
        write()
        await trio.sleep_forever()

    with open_world(program, idle, trace=True) as world:
        world.advance(0.5)
        if fault is not None:
            fault.strike(world)
        world.advance(1)
        assert [event.detail for event in world.event_log.trace if event.kind == "crash"] == []
        machine = world.machines["n1"]
        world.kill(machine, keep=keep)
        return {path: machine.disk.read(path) for path in machine.disk.files()}


def sync_directory(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def opened_with(flag):
    return lambda: os.write(os.open("/wal", os.O_WRONLY | flag), b"record")


def written_with(flag):
    def write():
        os.pwritev(os.open("/wal", os.O_WRONLY), [b"rec", b"ord"], 0, getattr(os, flag) if flag else 0)

    # Python has these names only if its C library had them at build time.
    return write if not flag or hasattr(os, flag) else opened_with(os.O_SYNC)


def through_an_opener():
    with open("/wal", "wb", opener=lambda path, flags: os.open(path, flags | os.O_DSYNC)) as file:
        file.write(b"record")


def everything():
    with open("/wal", "wb") as file:
        file.write(b"record")
    os.sync()


@pytest.mark.parametrize(
    ("write", "durable"),
    [
        (opened_with(0), b""),
        (opened_with(os.O_SYNC), b"record"),
        (opened_with(os.O_DSYNC), b"record"),
        (written_with(""), b""),
        (written_with("RWF_SYNC"), b"record"),
        (written_with("RWF_DSYNC"), b"record"),
        (through_an_opener, b"record"),
        (everything, b"record"),
    ],
    ids=["plain", "O_SYNC", "O_DSYNC", "pwritev", "RWF_SYNC", "RWF_DSYNC", "opener", "os.sync"],
)
def test_a_synchronous_write_is_durable_when_it_returns(write, durable):
    assert left_by(write) == {"wal": durable}


def test_syncing_everything_makes_names_durable_in_every_directory():
    def write():
        os.makedirs("/a/b")
        for path in ("/a/x", "/a/b/y"):
            with open(path, "w") as file:
                file.write(path)
        os.sync()

    assert left_by(write) == {"wal": b"", "a/x": b"/a/x", "a/b/y": b"/a/b/y"}


def test_syncing_one_directory_makes_no_names_in_another_durable():
    def write():
        os.mkdir("/a")
        os.mkdir("/b")
        sync_directory("/")
        for folder in ("/a", "/b"):
            with open(f"{folder}/x", "w") as file:
                file.write("x")
                file.flush()
                os.fsync(file.fileno())
        sync_directory("/b")

    assert left_by(write) == {"wal": b"", "b/x": b"x"}


def test_a_synchronous_write_fails_as_syncing_does():
    def write():
        with pytest.raises(OSError, match="Input/output error"):
            opened_with(os.O_SYNC)()
        os.sync()  # reports no error

    assert left_by(write, fault=FsyncError(target="n1", duration=1.0)) == {"wal": b""}
    assert left_by(opened_with(os.O_SYNC), fault=LostFsync(target="n1", duration=1.0)) == {"wal": b""}


def outcome(act):
    try:
        return act()
    except OSError as error:
        return errno.errorcode[error.errno]


def test_only_operations_that_need_space_fail_on_a_full_disk():
    """A full ext4 gives the same results for these calls, except for the length of the short write."""
    found = {}

    async def program(_host):
        reserved = os.open("/reserved", os.O_CREAT | os.O_RDWR)
        os.posix_fallocate(reserved, 0, 12000)
        sparse = os.open("/sparse", os.O_CREAT | os.O_RDWR)
        os.ftruncate(sparse, 20000)
        with open("/old", "wb") as file:
            file.write(b"x" * 100)
        await trio.sleep(1)
        found.update(
            reserved=outcome(lambda: os.pwrite(reserved, bytes(12000), 0)),
            beyond=outcome(lambda: os.pwrite(reserved, bytes(12000), 6000)),
            hole=outcome(lambda: os.pwrite(sparse, b"x", 9000)),
            cut=outcome(lambda: os.ftruncate(reserved, 11999)),
            grown=outcome(lambda: os.ftruncate(reserved, 50000)),
            allocated=outcome(lambda: os.posix_fallocate(reserved, 0, 50000)),
            made=outcome(lambda: os.close(os.open("/new", APPENDS))),
            written=outcome(lambda: os.write(os.open("/new", APPENDS), b"x")),
            renamed=outcome(lambda: os.rename("/new", "/other")),
            folder=outcome(lambda: os.mkdir("/folder")),
            emptied=outcome(lambda: open("/old", "w").close()),
            removed=outcome(lambda: os.remove("/other")),
        )
        await trio.sleep_forever()

    with open_world(program, idle) as world:
        world.advance(0.5)
        DiskFull(target="n1", duration=1.0).strike(world)
        world.advance(1.0)
    full = {"hole", "allocated", "written", "folder"}
    assert 6000 < found.pop("beyond") < 12000, "the disk fills during this write"
    assert found == {**dict.fromkeys(found), **dict.fromkeys(full, "ENOSPC"), "reserved": 12000}


def test_holes_are_found_and_take_no_space():
    found = {}

    async def program(_host):
        descriptor = os.open("/sparse", os.O_CREAT | os.O_RDWR)
        os.pwrite(descriptor, b"x", 3 * 4096)
        os.ftruncate(descriptor, 6 * 4096)
        places = ((0, os.SEEK_DATA), (0, os.SEEK_HOLE), (3 * 4096 + 1, os.SEEK_HOLE), (4 * 4096, os.SEEK_DATA), (6 * 4096, os.SEEK_HOLE))
        found.update(places=[outcome(lambda place=place: os.lseek(descriptor, *place)) for place in places])
        found.update(blocks=os.fstat(descriptor).st_blocks, nonsense=outcome(lambda: os.lseek(descriptor, 0, 9)))

    with open_world(program, idle) as world:
        world.advance(1.0)
    assert found == {"places": [12288, 0, 16384, "ENXIO", "ENXIO"], "blocks": 8, "nonsense": "EINVAL"}


def test_a_write_that_does_not_fit_is_partial(monkeypatch):
    monkeypatch.setattr("killpoint.sim.disk.CAPACITY", 10_000)
    found = {}

    async def program(host):
        descriptor = os.open("/a", APPENDS)
        found["first"] = os.write(descriptor, bytes(8000))
        found["second"] = os.write(descriptor, bytes(8000))
        found["third"] = outcome(lambda: os.write(descriptor, bytes(8000)))
        os.ftruncate(descriptor, 9000)
        found["appended"] = await outcome_of(host.disk.append("b", bytes(8000)))
        found["sizes"] = host.world.machines["n1"].disk.files()

    async def outcome_of(awaitable):
        try:
            await awaitable
        except OSError as error:
            return errno.errorcode[error.errno]

    with open_world(program, idle) as world:
        world.advance(0.5)
    assert found == {"first": 8000, "second": 2000, "third": "ENOSPC", "appended": "ENOSPC", "sizes": {"a": 9000, "b": 1000}}
