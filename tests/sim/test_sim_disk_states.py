"""The enumeration of disk states agrees with trying every `keep` on a copy of the disk."""

from __future__ import annotations

from copy import copy
from itertools import combinations
from random import Random

import pytest

from killpoint.sim.disk import SECTOR, DiskImage, Inode
from killpoint.sim.disk_contents import Contents
from killpoint.sim.disk_states import COUNTLESS, crash_states, digest_files

PATHS = ("a", "b", "sub/c")
OFFSETS = (0, 3, SECTOR - 2, SECTOR, 2 * SECTOR + 1)

State = tuple[tuple[str, bytes], ...]


def step(disk: DiskImage, random: Random) -> None:
    """Apply one random file operation.  Few distinct bytes, zeros among them, make many states equal."""
    path, other = random.sample(PATHS, 2)
    data = random.choice([b"\0", b"x", b"y"]) * random.choice([1, 4, SECTOR])
    writes = [lambda: disk.write(path, None, data), lambda: disk.write(path, random.choice(OFFSETS), data)]
    others = [
        lambda: disk.truncate(path, random.choice(OFFSETS)),
        lambda: disk.truncate(path, 0),
        lambda: disk.rename(path, other),
        lambda: disk.remove(path),
        lambda: disk.fsync(path),
        lambda: disk.fsync_directory(random.choice(["", "sub"])),
        lambda: disk.sync_part(disk.file(path), 0, 1),
        disk.sync_all,
    ]
    random.choice(2 * writes + others if disk.exists(path) else writes)()


def after(disk: DiskImage, keep: str) -> State:
    """Return the files after a real power loss on a copy."""
    inodes: dict[Inode | None, Inode | None] = {None: None}
    for inode in disk._inodes():
        twin = inodes[inode] = copy(inode)
        twin.durable, twin.pending, twin.holes = bytearray(inode.durable), list(inode.pending), set()
    lost = DiskImage()
    lost._durable_names = {path: inodes[inode] for path, inode in disk._durable_names.items()}
    lost._changes = [(number, {path: inodes[to] for path, to in names.items()}, at) for number, names, at in disk._changes]
    lost.power_loss(keep)
    return tuple(lost.durable().items())


def brute_force(disk: DiskImage) -> set[State]:
    places = range(disk.pending)
    subsets = [subset for size in range(len(places) + 1) for subset in combinations(places, size)]
    keeps = [f"units:{','.join(map(str, subset))}" for subset in subsets] + ["zeros", *(f"zeros:{lost}" for lost in places)]
    return {after(disk, keep) for keep in keeps}


def test_every_distinct_state_is_listed_once_up_to_the_limit() -> None:
    sizes = set()
    for seed in range(PROGRAMS := 60):
        random, disk = Random(seed), DiskImage()
        contents = Contents(disk)
        for _ in range(12):
            step(disk, random)
            if disk.pending > 7:
                break
            expected = brute_force(disk)
            contents.operated()
            states = contents.states(len(expected), 0)
            assert (states.complete, states.total, len(states.keeps)) == (True, len(expected), len(expected)), seed
            assert {after(disk, keep) for keep in states.keeps.values()} == expected, seed
            assert all(digest_files(dict(after(disk, keep))) == digest for digest, keep in states.keeps.items()), seed
            assert contents.written in states.keeps
            if disk.pending:
                sample = crash_states(disk, len(expected) - 1, 2)
                assert not sample.complete
                assert sample.keeps.keys() <= states.keeps.keys()
                assert sample.total >= len(expected)
            sizes.add(len(expected))
    assert len(sizes) > PROGRAMS // 4


@pytest.mark.parametrize("sectors", [20, 2000])
def test_a_sample_has_the_classic_states(sectors: int) -> None:
    disk, data = DiskImage(), b"x" * SECTOR * sectors
    disk.write("draft", None, data)
    disk.rename("draft", "final")
    states = crash_states(disk, 64)
    assert not states.complete
    assert min(2**sectors, COUNTLESS) <= states.total <= 3 * 2**sectors
    found = {after(disk, keep) for keep in states.keeps.values()}
    assert (("final", b""),) in found, "rename before data"
    assert (("final", bytes(len(data))),) in found, "length before data"
    assert (("draft", data[:-SECTOR]),) in found, "torn tail"


def test_writes_that_change_little_do_not_count_towards_the_limit() -> None:
    disk = DiskImage()
    disk.write("same", None, b"x" * SECTOR * 100)
    disk.create("zeros")
    disk.sync_all()
    disk.write("same", 0, b"x" * SECTOR * 100)
    disk.write("zeros", None, bytes(SECTOR * 40))
    assert crash_states(disk, 64)[1:] == (41, True)
