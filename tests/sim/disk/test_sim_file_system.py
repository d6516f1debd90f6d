"""System calls under each persistence model, with power losses and disk faults."""

import contextlib
import errno
import fcntl
import mmap
import os
import shutil
import struct
from pathlib import Path

import pytest
import trio
from sim_worlds import at_boundary, idle, open_world

from killpoint.sim.disk import BLOCK, SECTOR, Inode
from killpoint.sim.disk.states import crash_states
from killpoint.sim.faults import DiskFull, DiskSwap, FsyncError
from killpoint.sim.fs.nodes import Symlink, walk
from killpoint.sim.fs.power_loss import Dropped


def write(path, data, mode="wb"):
    with open(path, mode) as file:
        file.write(data)


def sync(path, call="fsync"):
    descriptor = os.open(path, os.O_RDONLY)
    getattr(os, call)(descriptor)
    os.close(descriptor)


@contextlib.contextmanager
def having_run(act, **options):
    """Yield a world whose host n1 has run `act` on a disk with the durable file `f`."""

    async def program(host):
        if host.incarnation == 1:
            write("f", b"old")
            os.sync()
            kept = act()
            await (kept(host) if callable(kept) else trio.sleep(0))
            host.observe(done=True)
        await trio.sleep_forever()

    with open_world(program, idle, trace=True, **options) as world:
        world.advance(1)
        assert world.machines["n1"].observed, world.event_log.history[-1]
        yield world


def shown(disk):
    """Return the files and links of a disk as `name=content` words."""
    words = [f"{path}={bytes(node.data[:]).decode()}" for path, node in walk(disk.root) if isinstance(node, Inode)]
    words += [f"{path}->{node.target}" for path, node in walk(disk.root) if isinstance(node, Symlink)]
    return " ".join(sorted([*words, *(f"{path}/" for path in disk.directories)]))


def states(act, persistence, show=shown):
    with having_run(act, persistence=persistence) as world:
        disk = world.machines["n1"].disk
        found = crash_states(disk, 1000)
        assert found.complete
        twins = {keep: disk.copy() for keep in found.keeps.values()}
        return {twin.power_loss(keep) and show(twin) for keep, twin in twins.items()}


ZEROS = "\0\0\0"
PROTOCOLS = {
    "replace by rename": (
        lambda: (write("t", b"new"), os.rename("t", "f")),
        {"f=old", "f=old t=", "f=old t=new", "f=new"},
        {"f=", f"f={ZEROS}"},
    ),
    "rename to a new name": (
        lambda: (write("t", b"new"), os.rename("t", "g"), sync(".")),
        {"f=old g=", "f=old g=new"},
        {f"f=old g={ZEROS}"},
    ),
    "replace by truncation": (lambda: write("f", b"new"), {"f=old", "f=", "f=new"}, {f"f={ZEROS}"}),
    "replace by truncation, then commit": (lambda: (write("f", b"new"), sync(".")), {"f=new"}, {"f=old", "f=", f"f={ZEROS}"}),
    "append": (lambda: write("f", b"new", "ab"), {"f=old", "f=oldnew"}, {f"f=old{ZEROS}"}),
    "new file, synced": (lambda: (write("g", b"x"), sync("g")), {"f=old g=x"}, {"f=old"}),
    "new directory, synced": (lambda: (os.mkdir("d"), write("d/g", b""), sync("d")), {"d/ d/g= f=old"}, {"f=old"}),
    "two names": (lambda: (write("a", b""), write("b", b"")), {"f=old", "a= f=old", "a= b= f=old"}, {"b= f=old"}),
    "link, then unlink": (lambda: (os.link("f", "g"), os.unlink("f")), {"f=old", "f=old g=old", "g=old"}, {""}),
    "switch a symbolic link": (lambda: (os.symlink("f", "t"), os.rename("t", "s")), {"f=old", "f=old t->f", "f=old s->f"}, set()),
    "rename a directory": (
        lambda: (os.mkdir("t"), write("t/g", b"x"), sync("t/g"), os.rename("t", "d"), sync(".")),
        {"d/ d/g=x f=old"},
        {"d/ f=old"},
    ),
    "remove a tree": (lambda: (os.mkdir("d"), write("d/g", b"x"), os.sync(), shutil.rmtree("d"), sync(".")), {"f=old"}, set()),
    "sync of an unchanged file": (lambda: (write("a", b""), sync("f")), {"f=old", "a= f=old"}, set()),
    "fsync of an overwrite": (lambda: (write("a", b""), write("f", b"N", "r+b"), sync("f")), {"a= f=Nld"}, {"f=Nld"}),
    "fdatasync of an overwrite": (lambda: (write("a", b""), write("f", b"N", "r+b"), sync("f", "fdatasync")), {"a= f=Nld", "f=Nld"}, set()),
    "temporary folders": (
        lambda: (write("run/p", b""), os.mkdir("tmp/d"), write("var/tmp/g", b""), write("tmp/h", b""), os.rename("tmp/h", "h"), os.sync()),
        {"f=old h= tmp/ var/tmp/g="},
        set(),
    ),
}


@pytest.mark.parametrize(("act", "on_ext4", "only_posix"), PROTOCOLS.values(), ids=PROTOCOLS)
def test_each_model_allows_exactly_its_states(act, on_ext4, only_posix):
    assert states(act, "ext4") == on_ext4
    assert states(act, "posix") == on_ext4 | only_posix


def test_ext4_tears_an_append_between_blocks_and_an_overwrite_between_sectors():
    assert states(lambda: write("f", b"x" * 2 * BLOCK, "ab"), "ext4", lambda disk: disk.size("f")) == {3, BLOCK, 2 * BLOCK, 2 * BLOCK + 3}

    def overwrite():
        write("f", b"a" * 2 * SECTOR)
        os.sync()
        write("f", b"b" * 2 * SECTOR, "r+b")

    assert states(overwrite, "ext4", lambda disk: disk.read("f")[::SECTOR]) == {b"aa", b"ab", b"ba", b"bb"}


@pytest.mark.parametrize("persistence", ["posix", "ext4"])
@pytest.mark.parametrize(("call", "modes"), [("fsync", {0o600}), ("fdatasync", {0o600, 0o644})])
def test_a_mode_needs_an_fsync(persistence, call, modes):
    assert states(lambda: (os.chmod("f", 0o600), sync("f", call)), persistence, lambda disk: disk.file("f").mode) == modes


def test_hard_links_are_recounted_after_a_power_loss():
    assert states(lambda: os.link("f", "g"), "posix", lambda disk: (len(disk.files()), disk.file("f").links)) == {(1, 1), (2, 2)}


def test_the_rules_of_host_disk_hold_beside_system_calls():
    async def store(host):
        os.mkdir("made")
        for folder in ("made", "implied", "tmp"):
            await host.disk.write(f"{folder}/g", b"")
            await host.disk.fsync_directory(folder)
        await host.disk.write("a", b"")
        await host.disk.write("b", b"")

    safe = {"f", "made/g", "implied/g", "tmp/g"}
    assert states(lambda: store, "posix", lambda disk: " ".join(sorted(disk.files().keys() ^ safe))) == {"", "a", "a b"}


def test_a_power_loss_lists_the_operations_that_it_dropped():
    def act():
        write("t", b"x" * 600)
        os.rename("t", "f")
        os.mkdir("d")
        write("run/pid", b"")

    with having_run(act) as world:
        world.kill(world.machines["n1"], keep="units:0,1,3,5")
        (dropped,) = world.machines["n1"].disk.dropped
        assert dropped == [Dropped("write", "f", 5, size=600, lost=88), Dropped("mkdir", "d", 7), Dropped("reboot", "run/pid", 0)]
        calls = {
            each.detail["boundary"]: (each.detail["operation"], each.detail["path"])
            for each in world.event_log.trace
            if each.kind == "disk"
        }
        assert [calls[5], calls[7]] == [("write", "t"), ("mkdir", "d")]


def test_a_kill_keeps_temporary_folders_and_resets_the_working_directory():
    with having_run(lambda: (write("run/pid", b"1"), os.chdir("run"))) as world:
        machine = world.machines["n1"]
        world.kill(machine)

        async def look(host):
            host.observe(pid=Path("run/pid").read_text())

        machine.program = look
        world.restart(machine)
        world.advance(1)
        assert machine.observed == {"pid": "1"}


def test_a_swapped_disk_has_the_durable_links_and_directories():
    with having_run(lambda: (os.mkdir("d"), os.symlink("f", "s"), os.sync(), write("lost", b""))) as world:
        DiskSwap(target="n2", other="n1").strike(world)
        assert shown(world.machines["n2"].disk) == "d/ f=old s->f"
        assert "lost" in world.machines["n1"].disk.files()


def test_the_order_of_a_listing_depends_on_the_seed_only():
    def listing(seed, names, persistence="posix"):
        found = []
        with having_run(lambda: [write(name, b"") for name in names] and found.extend(os.listdir()), seed=seed, persistence=persistence):
            return tuple(found)

    assert listing(1, "abcde") == listing(1, "edcba", "ext4")
    assert len({listing(seed, "abcde") for seed in range(4)}) == 4


# -- memory maps --------------------------------------------------------------------------------------


def mapped():
    with open("f", "r+b") as file:
        return mmap.mmap(file.fileno(), 0)


@pytest.mark.parametrize(("flag", "expected"), [("MS_SYNC", {"f=new"}), ("MS_ASYNC", {"f=old", "f=new"})])
def test_only_a_synchronous_flush_of_a_map_is_durable(flag, expected):
    def act():
        memory = mapped()
        memory.write(b"new")
        memory.flush(0, -1, flags=getattr(mmap, flag))
        return [memory]

    assert states(act, "posix") == expected


@pytest.mark.parametrize("store", [lambda memory: memory.write(b"new"), lambda memory: struct.pack_into("3s", memory, 0, b"new")])
def test_stores_into_a_map_survive_a_kill_and_need_a_flush_for_a_power_loss(store):
    def act(then=lambda memory: None):
        memory = mapped()
        store(memory)
        then(memory)
        return [memory]

    assert states(act, "posix") == {"f=old", "f=new"}
    assert states(lambda: act(lambda memory: memory.flush()), "posix") == states(lambda: act(lambda _: sync("f")), "posix") == {"f=new"}
    with having_run(act) as world:
        world.kill(world.machines["n1"])
        assert world.machines["n1"].disk.read("f") == b"new"


def test_a_host_can_be_killed_between_two_stores():
    async def program(host):
        write("f", b"old")
        memory = mapped()
        memory[0:1] = b"n"
        memory[1:3] = b"ew"

    with open_world(program) as world:
        at_boundary(world, "n1", "disk:store", lambda: world.kill(world.machines["n1"]), ordinal=2)
        world.advance(1)
        assert world.machines["n1"].disk.read("f") == b"nld"


# -- a failing disk -----------------------------------------------------------------------------------


def error_of(call, *args):
    try:
        return call(*args)
    except OSError as error:
        return errno.errorcode[error.errno]


def during(fault, program, seed=0):
    """Return the program's observations.  The fault lasts from 0.5 s to 1.5 s."""
    with open_world(program, idle, seed=seed) as world:
        world.advance(0.5)
        fault(target="n1", duration=1.0).strike(world)
        world.advance(2)
        return world.machines["n1"].observed


@pytest.mark.parametrize("failing", ["fsync", "sync"])
def test_every_file_that_was_open_sees_a_failed_write_back_once(failing):
    async def program(host):
        writer, reader = os.open("f", os.O_WRONLY | os.O_CREAT), os.open("f", os.O_RDONLY)
        duplicate = os.dup(reader)
        os.write(writer, b"x")
        await trio.sleep(1)
        first = error_of(os.fsync, writer) if failing == "fsync" else os.sync()
        await trio.sleep(1)
        late = os.open("f", os.O_RDONLY)
        host.observe(results=(first, *(error_of(os.fsync, each) for each in (late, reader, duplicate, reader, writer, writer))))

    unseen = (None, "EIO", "EIO", None, None, "EIO", None)  # an error that no one has seen also goes to a file that is opened later
    assert during(FsyncError, program)["results"] == (("EIO", None, "EIO", None, None, None, None) if failing == "fsync" else unseen)


def test_the_write_that_fills_the_disk_is_cut_short():
    async def program(host):
        log, started, empty = (os.open(name, os.O_WRONLY | os.O_CREAT | os.O_APPEND) for name in "abc")
        os.write(started, bytes(BLOCK - 10))
        await trio.sleep(1)
        results = [error_of(os.write, each, bytes(9000)) for each in (log, log, started, started, empty)]
        host.observe(results=tuple(results), free=shutil.disk_usage(".").free, size=os.fstat(log).st_size)

    sizes = set()
    for seed in range(3):
        observed = during(DiskFull, program, seed)
        size, again, rest, *refused = observed["results"]
        assert (0 < size < 9000, 0 < rest <= 10, observed["size"], observed["free"]) == (True, True, size, 0)
        assert [again, *refused] == ["ENOSPC"] * 3
        sizes.add(size)
    assert len(sizes) == 3


def test_a_thread_that_waits_for_a_lock_dies_with_its_host():
    async def program(host):
        first, second = (os.open("lock", os.O_RDWR | os.O_CREAT) for _ in range(2))
        fcntl.flock(first, fcntl.LOCK_EX | fcntl.LOCK_NB)
        host.observe(locked=host.incarnation)
        await trio.to_thread.run_sync(fcntl.flock, second, fcntl.LOCK_EX)
        host.observe(locked="twice")

    with open_world(program) as world:
        world.advance(1)
        world.kill(world.machines["n1"])
        world.restart(world.machines["n1"])
        world.advance(1)
        assert world.machines["n1"].observed == {"locked": 2}
