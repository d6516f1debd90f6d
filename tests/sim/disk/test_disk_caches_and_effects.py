"""Cached digests and combined faults of a disk agree with their definitions, also with mounted folders and failed write-backs."""

import errno
from random import Random

import pytest

from killpoint.sim.disk import DiskImage
from killpoint.sim.disk.digest import Contents
from killpoint.sim.disk.errors import ActiveDiskEffects, DiskEffect
from killpoint.sim.disk.states import crash_states, digest_after, digest_now


def test_cached_digests_follow_the_disk_in_any_order_of_questions():
    random, disk = Random(0), DiskImage("posix")
    contents = Contents(disk)
    questions = [
        lambda: contents.written == digest_now(disk),
        lambda: contents.synced == digest_after(disk, "none"),
        lambda: contents.after("zeros") == digest_after(disk, "zeros"),
        lambda: contents.states(4, 0) == crash_states(disk, 4),
    ]
    for step in range(20):
        if step % 3 == 2:
            disk.sync_all()
        else:
            disk.write(random.choice("ab"), None, b"x")
        contents.operated()
        assert all(ask() for ask in random.choices(questions, k=4))


def test_delays_add_up_and_otherwise_the_worst_fault_applies():
    random, combined, active = Random(0), ActiveDiskEffects(), []
    for _ in range(100):
        if len(active) > random.randrange(4):
            combined.remove(active.pop(random.randrange(len(active))))
        else:
            fails = random.choice(["", "full", "read", "write", "fsync"])
            active.append(DiskEffect(random.randrange(3), fails, lies=random.random() < 0.3, write_offset=random.randrange(3)))
            combined.add(active[-1])
        kinds = {effect.fails for effect in active}
        assert (combined.there, combined.full, combined.lies) == (bool(active), "full" in kinds, any(effect.lies for effect in active))
        assert combined.slow == sum(effect.slow for effect in active)
        assert combined.write_offset == max([0, *(effect.write_offset for effect in active)])
        for operation, kind in {"mkdir": "full", "read": "read", "append": "write", "fsync": "fsync"}.items():
            number = errno.ENOSPC if kind == "full" else errno.EIO
            assert combined.error(operation) == (number if kind in kinds else None)


def test_a_file_may_have_the_name_of_a_mounted_directory_that_is_in_use():
    disk = DiskImage("posix")
    disk.mount()
    disk.write("tmp/a", 0, b"a")
    disk.write("tmp", 0, b"b")
    assert disk.read("tmp") == b"b"


@pytest.mark.parametrize("is_synced", [False, True])
def test_each_state_has_the_digest_of_its_power_loss_after_a_failed_write_back(is_synced):
    disk = DiskImage("posix")
    disk.write("a", 0, b"old")
    disk.sync_all()
    disk.write("a", None, b"lost")
    disk.forget("a")
    disk.write("b", 0, b"new")
    if is_synced:
        disk.fsync("b")
    disk.write("c", 0, b"new")
    keeps = crash_states(disk, 1000).keeps
    assert all(digest == digest_after(disk, keep) for digest, keep in keeps.items())
    assert digest_after(disk, "zeros") in keeps


@pytest.mark.parametrize("is_leaving", [False, True])
def test_a_folder_that_moves_to_or_from_tmp_can_keep_its_files(is_leaving):
    disk = DiskImage("posix")
    disk.mount()
    source, target = (disk.root.implied["tmp"], disk.root)[:: 1 if is_leaving else -1]
    disk.create_directory(source, "d", 0o755)
    disk.create_directory(source.entries["d"], "e", 0o755)
    disk.write("tmp/d/kept" if is_leaving else "d/kept", 0, b"")  # the paths of `host.disk` outlast a reboot even there
    disk.sync_all()
    disk.create_file(source.entries["d"].entries["e"], "f")
    disk.move(source, "d", target, "d")
    choices = ["none", "all", *(f"units:{place}" for place in range(disk.pending))]
    assert crash_states(disk, 1000).keeps.keys() == {digest_after(disk, keep) for keep in choices}
