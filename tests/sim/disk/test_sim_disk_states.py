"""The enumeration of disk states agrees with trying every `keep` on a copy of the disk."""

import pickle
from itertools import combinations
from random import Random

import pytest

from killpoint.sim.disk import BLOCK, SECTOR, DiskImage, Inode
from killpoint.sim.disk.digest import Contents
from killpoint.sim.disk.states import COUNTLESS, crash_states, digest_now
from killpoint.sim.fs.nodes import Directory, walk

PATHS = ("a", "b", "sub/c")
OFFSETS = (0, 3, SECTOR - 2, SECTOR, 2 * SECTOR + 1)
PROGRAMS = 25


def draw_data(random: Random) -> bytes:
    """Few distinct bytes, zeros among them, make many states equal."""
    return random.choice([b"\0", b"x", b"y"]) * random.choice([1, 4, SECTOR])


def change_by_path(disk: DiskImage, random: Random) -> None:
    """Apply one random operation of `host.disk`."""
    path, other = random.sample(PATHS, 2)
    data = draw_data(random)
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


def change_by_node(disk: DiskImage, random: Random) -> None:
    """Apply one random system call, in the root, in a temporary folder, or in a directory below them."""
    made = [node for _, node in walk(disk.root) if isinstance(node, Directory) and not node.system]
    directories = [disk.root, disk.root, disk.root.implied["tmp"], *made, *made]
    here, there, name, new = *random.choices(directories, k=2), *random.choices("xy", k=2)
    node, replaced = here.entries.get(name), there.entries.get(new)
    if node is None:
        creations = [lambda: disk.create_directory(here, name, 0o755), lambda: disk.create_symlink(here, name, new)]
        random.choice([*creations, *2 * [lambda: disk.create_file(here, name)]])()
        return
    calls = [lambda: disk.sync_directory(here), lambda: disk.set_mode(node, random.choice([0o600, 0o644]))]
    if isinstance(node, Directory):
        calls += [] if node.entries else 2 * [lambda: disk.remove_directory(here, name)]
        calls += [] if replaced or there.is_within(node) else 3 * [lambda: disk.move(here, name, there, new)]
    else:
        calls += [lambda: disk.unlink(here, name), *([] if replaced else [lambda: disk.link(node, there, new)])]
        calls += [] if replaced is node or isinstance(replaced, Directory) else 3 * [lambda: disk.move(here, name, there, new)]
    random.choice(calls)()


def change_content(disk: DiskImage, random: Random) -> None:
    """Apply one random system call to the content of a file."""
    if not disk.named():
        disk.create_file(disk.root, "z")
    inode, data = random.choice(list(disk.named().values())), draw_data(random)
    offset = random.choice([*OFFSETS, BLOCK - 2])
    calls = [
        *3 * [lambda: disk.write_to(inode, None, data), lambda: disk.write_to(inode, offset, data)],
        lambda: disk.resize(inode, offset),
        lambda: (disk.resize(inode, 0), disk.write_to(inode, None, data), disk.release(inode)),
        lambda: disk.sync(inode, data_only=random.random() < 0.5),
        lambda: disk.sync_part(inode, offset, 1),
        lambda: disk.fail_write_back(inode) if disk.pending > len(inode.pending) else None,
    ]
    random.choice(calls)()


def lose_power(disk: DiskImage, keep: str) -> DiskImage:
    twin = pickle.loads(pickle.dumps(disk))  # much faster than `copy`
    twin.power_loss(keep)
    return twin


def state(disk: DiskImage) -> tuple:
    """Return everything that a program can find out about names, kinds, modes, contents and hard links."""
    tree = sorted(entry for entry in walk(disk.root) if not isinstance(entry[1], Directory) or entry[1].explicit)
    contents = [bytes(node.data[:]) if isinstance(node, Inode) else getattr(node, "target", None) for _, node in tree]
    links = [[node for _, node in tree].index(node) for _, node in tree]
    return tuple(zip([(path, node.mode) for path, node in tree], contents, links, strict=True))


def after(disk: DiskImage, keep: str) -> tuple:
    return tuple(lose_power(disk, keep).durable().items())


def brute_force(disk: DiskImage) -> set[tuple]:
    places = range(disk.pending)
    subsets = [subset for size in range(len(places) + 1) for subset in combinations(places, size)]
    keeps = [f"units:{','.join(map(str, subset))}" for subset in subsets]
    keeps += ["zeros", *(f"zeros:{lost}" for lost in places)] if places else []
    return {state(lose_power(disk, keep)) for keep in keeps}


def compare_with_brute_force(persistence: str, changes: list, seed: int, most: int = 6) -> int:
    """Check the enumeration after a random program, and return the number of states."""
    random, disk = Random(seed), DiskImage(persistence)
    if change_by_node in changes:
        disk.mount()
    contents = Contents(disk)
    for _ in range(random.randrange(12)):
        random.choice(changes)(disk, random)
    disk.sync_all()
    for _ in range(20):
        before = pickle.dumps(disk)
        random.choice(changes)(disk, random)
        contents.operated()
        assert contents.written == digest_now(disk), "the cache has noticed the change"
        if disk.pending > most:
            disk = pickle.loads(before)
            break
    expected = brute_force(disk)
    states = crash_states(disk, len(expected))
    assert (states.complete, states.total, len(states.keeps)) == (True, len(expected), len(expected)), seed
    lost = {digest: lose_power(disk, keep) for digest, keep in states.keeps.items()}
    assert set(map(state, lost.values())) == expected, seed
    assert all(digest_now(twin) == digest for digest, twin in lost.items()), seed
    if disk.pending:
        sample = crash_states(disk, len(expected) - 1, 2)
        assert not sample.complete
        assert sample.keeps.keys() <= states.keeps.keys(), seed
        assert sample.total >= len(expected), seed
    return len(expected)


MIXES = {
    "host.disk": [change_by_path],
    "names": [change_by_node],
    "contents": [change_content],
    "everything": [change_by_node, change_by_node, change_content, change_content, change_by_path],
}


@pytest.mark.smoke("legacy-host.disk")
@pytest.mark.slow
@pytest.mark.parametrize(("persistence", "mix"), [("legacy", "host.disk"), *((model, mix) for model in ("posix", "ext4") for mix in MIXES)])
def test_every_distinct_state_is_listed_once_up_to_the_limit(persistence: str, mix: str) -> None:
    sizes = {compare_with_brute_force(persistence, MIXES[mix], seed) for seed in range(PROGRAMS)}
    assert len(sizes) > 3


def test_changes_in_a_directory_that_is_gone_do_not_count_towards_the_limit() -> None:
    disk = DiskImage()
    disk.create_directory(disk.root, "old", 0o755)
    old = disk.root.entries["old"]
    for number in range(40):
        disk.write_to(disk.create_file(old, str(number)), 0, b"x" * BLOCK)
    for number in range(40):
        disk.unlink(old, str(number))
    disk.remove_directory(disk.root, "old")
    disk.sync_directory(disk.root)
    assert crash_states(disk, 1)[1:] == (1, True)


@pytest.mark.parametrize("sectors", [20, 2000])
def test_a_sample_has_the_classic_states(sectors: int) -> None:
    disk, data = DiskImage(), b"x" * SECTOR * sectors
    disk.write("draft", None, data)
    disk.rename("draft", "final")
    states = crash_states(disk, 64)
    assert not states.complete
    assert min(2**sectors, COUNTLESS) <= states.total <= min(3 * 2**sectors, COUNTLESS)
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
