"""A disk refuses what it cannot do, reuses freed space, and is damaged exactly where a fault asks for it."""

import pytest

from killpoint.sim import disk as disks
from killpoint.sim.disk import DiskImage
from killpoint.sim.fs.filesystem import LEGACY

FILES = {"a": b"\x01\x02", "b": b"", "c": b"\xff", "d/e": b"\0\0\0"}


def fill_disk():
    disk = DiskImage()
    for path, data in FILES.items():
        disk.write(path, None, data)
    disk.sync_all()
    return disk


def to_number(files):
    return int.from_bytes(b"".join(files.values()), "little")


def test_a_flip_changes_only_its_bit():
    bits = [(path, bit) for path, data in FILES.items() for bit in range(8 * len(data))]
    for place, (path, bit) in enumerate(bits):
        disk = fill_disk()
        disk.flip_bit(path, bit)
        assert to_number(disk.durable()) == to_number(FILES) ^ 1 << place
        assert {path: disk.read(path) for path in FILES} == disk.durable()


def test_a_flip_in_the_first_unsynced_byte_changes_only_the_cache():
    disk = fill_disk()
    disk.write("c", None, b"\0")
    disk.flip_bit("c", 8)
    assert (disk.read("c"), disk.durable()) == (b"\xff\x01", FILES)


def test_a_removed_file_frees_its_space(monkeypatch):
    monkeypatch.setattr(disks, "CAPACITY", 10)
    disk = fill_disk()
    assert (disk.has_room(4), disk.has_room(5)) == (True, False)
    disk.remove("a")
    assert (disk.has_room(6), disk.has_room(7)) == (True, False)


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (lambda disk: disk.truncate("a", -1), ValueError),
        (lambda disk: disk.write("a", -1, b"x"), ValueError),
        (lambda disk: disk.remove("missing/file"), FileNotFoundError),
        (lambda disk: disk.remove("d"), IsADirectoryError),
        (lambda disk: disk.write("d", None, b"x"), IsADirectoryError),
        (lambda disk: disk.write("a/b", None, b"x"), NotADirectoryError),
    ],
)
def test_a_refused_operation_changes_nothing(call, error):
    disk = fill_disk()
    with pytest.raises(error):
        call(disk)
    assert (disk.pending, disk.durable(), disk.list("")) == (0, FILES, ["a", "b", "c", "d"])


def test_a_durable_copy_has_lost_the_pending_changes_but_reports_no_power_loss():
    disk = fill_disk()
    disk.write("a", None, b"more")
    twin = disk.durable_copy()
    assert (twin.read("a"), list(twin.dropped)) == (FILES["a"], [])
    assert disk.read("a") == FILES["a"] + b"more"


def test_a_new_file_in_a_temporary_folder_survives_a_reboot_if_host_disk_has_made_it():
    disk = DiskImage()
    disk.mount()
    disk.create("tmp/kept")
    disk.create_file(disk.root.implied["tmp"], "gone")
    disk.sync_all()
    assert disk.durable() == {"tmp/kept": b""}


def test_the_parent_of_the_root_is_the_root():
    disk = DiskImage("posix")
    disk.create_directory(disk.root, "d", 0o755)
    disk.create_file(disk.root.entries["d"], "f")
    assert all(disk.is_directory(path) for path in ("..", "../d", "d/../../d", "missing/../../d"))
    assert not disk.is_directory("../missing")


@pytest.mark.parametrize("persistence", [LEGACY, "posix", "ext4"])
@pytest.mark.parametrize("syncs_folder", [False, True])
def test_a_durable_copy_has_the_synced_files_and_nothing_pending(persistence, syncs_folder):
    disk = DiskImage(persistence)
    disk.write("d/old", 0, b"old")
    disk.sync_all()
    disk.rename("d/old", "d/new")
    if syncs_folder:
        disk.fsync("d")
    disk.write("d/new", None, b"er")
    twin = disk.durable_copy()
    assert twin.durable() == disk.durable() == {"d/new" if syncs_folder else "d/old": b"old"}
    assert (twin.pending, disk.read("d/new")) == (0, b"older")


@pytest.mark.parametrize(
    ("path", "error"),
    [("d", IsADirectoryError), ("", IsADirectoryError), ("a/", NotADirectoryError), ("a/x", NotADirectoryError), ("x", FileNotFoundError)],
)
def test_a_path_that_is_not_a_file_raises_the_error_of_linux(path, error):
    disk = fill_disk()
    assert not disk.exists(path)
    for action in (disk.read, disk.size, disk.remove, lambda path: disk.truncate(path, 0), lambda path: disk.rename(path, "y")):
        with pytest.raises(error):
            action(path)


def test_a_directory_that_only_a_path_implies_ends_with_its_last_file():
    disk = fill_disk()
    assert (disk.is_directory("d"), disk.list("")) == (True, ["a", "b", "c", "d"])
    disk.remove("d/e")
    assert (disk.is_directory("d"), disk.list("")) == (False, ["a", "b", "c"])
