"""The listed and the sampled states of a disk are those of a model that knows only paths and bytes."""

from itertools import combinations, product
from random import Random

import pytest

from killpoint.sim.disk import SECTOR, DiskImage, Inode
from killpoint.sim.disk.states import RECENT, crash_states, digest_after, digest_now
from killpoint.sim.fs.nodes import walk

FOLDER = None


def read_tree(disk):
    """Return the paths on a disk, each with its content or FOLDER."""
    return frozenset((path, bytes(node.data[:]) if isinstance(node, Inode) else FOLDER) for path, node in walk(disk.root) if path)


def list_trees(disk, states):
    trees = []
    for keep in states.keeps.values():
        twin = disk.copy()
        twin.power_loss(keep)
        trees.append(read_tree(twin))
    return trees


def build_tree(random):
    """Create files and nested folders without a sync.  Return the disk, and the contents that each path can have or "missing"."""
    disk = DiskImage("posix")
    folders, options = {"": disk.root}, {}
    for name in "abcde":
        parent = random.choice(list(folders)[-2:])
        path = parent + name
        if random.random() < 0.4:
            disk.create_directory(folders[parent], name, 0o755)
            folders[f"{path}/"] = folders[parent].entries[name]
            options[path] = {"missing", FOLDER}
        else:
            disk.write_to(disk.create_file(folders[parent], name), 0, name.encode())
            options[path] = {"missing", b"", b"\0", name.encode()}
    return disk, options


def is_connected(tree):
    """Return True if the folder of each path exists."""
    return all((path.rpartition("/")[0], FOLDER) in tree for path, _ in tree if "/" in path)


def list_names(tree):
    return frozenset(path for path, _ in tree)


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(12))
def test_all_states_of_new_folders_are_listed(seed):
    disk, options = build_tree(Random(seed))
    states = crash_states(disk, 1000)
    listed = list_trees(disk, states)
    assert states.complete
    assert len(set(listed)) == len(listed)

    # By the model, any names can be lost, and a lost folder takes its entries along.
    choices = (zip(options, contents, strict=True) for contents in product(*options.values()))
    trees = {frozenset(entry for entry in choice if entry[1] != "missing") for choice in choices}
    allowed = set(filter(is_connected, trees))
    assert set(listed) <= allowed
    assert set(map(list_names, listed)) == set(map(list_names, allowed))

    # By brute force, no choice of units gives a further state.
    places = range(disk.pending)
    subsets = (subset for size in range(len(places) + 1) for subset in combinations(places, size))
    keeps = [*(f"units:{','.join(map(str, subset))}" for subset in subsets), "zeros", *(f"zeros:{lost}" for lost in places)]
    assert set(listed) == set(list_trees(disk, states._replace(keeps=dict(enumerate(keeps)))))


@pytest.mark.parametrize("seed", range(4))
def test_a_sample_damages_each_recent_file_alone_in_each_way(seed):
    random, disk = Random(seed), DiskImage("posix")
    files = {name: name.encode() * SECTOR * random.randint(3, 5) for name in random.sample("abcdef", RECENT + 1)}
    for name, data in files.items():
        disk.write_to(disk.create_file(disk.root, name), 0, data)
    states = crash_states(disk, 8, samples=1, seed=seed)
    sampled = [dict(tree) for tree in list_trees(disk, states)]
    assert not states.complete
    for name, data in list(files.items())[-RECENT:]:
        assert {**files, name: b""} in sampled, "without data"
        assert {**files, name: data[:-SECTOR]} in sampled, "torn"
        assert {**files, name: bytes(SECTOR) + data[SECTOR:]} in sampled, "with a hole"
        assert {**dict.fromkeys(files, b""), name: data} in sampled, "the only one with data"
    for name in files:
        assert {other: data for other, data in files.items() if other != name} in sampled, "without its name"


@pytest.mark.parametrize("seed", range(4))
def test_the_total_of_a_sample_is_exact_for_appends_to_durable_files_on_ext4(seed):
    random, disk = Random(seed), DiskImage("ext4")
    for name in "abc":
        disk.create_file(disk.root, name)
    disk.power_loss("all")
    for name in random.sample("abc", 2):
        disk.write_to(disk.root.entries[name], 0, name.encode() * SECTOR * random.randint(1, 3))
    sample, whole = crash_states(disk, 1), crash_states(disk, 1000)
    assert (sample.complete, whole.complete) == (False, True)
    assert sample.total == whole.total
    assert sample.keeps.keys() <= whole.keeps.keys()


@pytest.mark.parametrize("seed", range(4))
def test_the_total_of_a_sample_is_never_too_low(seed):
    disk, _ = build_tree(Random(seed))
    assert crash_states(disk, 1).total >= crash_states(disk, 1000).total


def test_the_total_for_many_independent_names_is_their_product():
    disk = DiskImage("posix")
    for name in "abcdefg":
        disk.create_directory(disk.root, name, 0o755)
    assert crash_states(disk, 1).total == 2**7


def test_random_samples_lose_each_combination_of_names():
    disk = DiskImage("posix")
    for name in "abc":
        disk.write_to(disk.create_file(disk.root, name), 0, b"x")
    disk.create_file(disk.root, "d")
    assert len(set(map(list_names, list_trees(disk, crash_states(disk, 1, samples=600))))) == 2**4


def change_files(random, disk):
    """Write, cut, rename, remove and sync a few files."""
    for step in range(7):
        path, other = random.sample(["a", "b", "d/c"], 2)
        verb = random.choice(["write", "write", "truncate", "rename", "remove", "fsync"]) if disk.exists(path) else "write"
        arguments = {"write": (random.choice([0, None]), bytes([65 + step])), "truncate": (random.randrange(3),), "rename": (other,)}
        getattr(disk, verb)(path, *arguments.get(verb, ()))


@pytest.mark.medium
@pytest.mark.parametrize("persistence", ["posix", "ext4"])
def test_the_states_of_random_changes_are_those_of_all_choices_of_units(persistence):
    for seed in range(25):
        random, disk = Random(seed), DiskImage(persistence)
        disk.write("a", 0, b"old")
        disk.sync_all()
        change_files(random, disk)
        whole, sample = crash_states(disk, 10_000), crash_states(disk, 1, samples=20, seed=seed)
        listed = list_trees(disk, whole)
        assert len(set(listed)) == len(listed) == whole.total <= sample.total
        assert set(list_trees(disk, sample)) <= set(listed)
        assert crash_states(disk, whole.total).complete
        assert whole.total == 1 or not crash_states(disk, whole.total - 1).complete
        places = range(disk.pending)
        keeps = [f"units:{','.join(map(str, random.sample(places, random.randint(1, len(places)))))}" for _ in range(30) if places]
        assert set(list_trees(disk, whole._replace(keeps=dict(enumerate(keeps))))) <= set(listed)
        for digest, keep in whole.keeps.items():
            twin = disk.copy()
            twin.power_loss(keep)
            assert digest == digest_after(disk, keep) == digest_now(twin)
        assert digest_now(disk) == digest_after(disk, "all")
