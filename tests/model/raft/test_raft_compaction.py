"""A crash at any point of a log compaction loses no acknowledged save."""

import pytest
import trio
from msgspec.structs import replace
from raft_hosts import Disk, KilledError

from killpoint.model.raft import Entry, HardState, Members, Persist, RaftStorage, Request, Saved, Snapshot
from killpoint.model.wal import WalCorruptionError

WRITTEN_BEFORE_THERE_WERE_SNAPSHOTS = bytes.fromhex(
    "4b574c010800000000000000000000007d41d324939201a26e3200904b574c013400000001000000000000002e1e206293c001939401c0"
    "c0009401c40e93a56973737565a26431c40200ffc0009401c40f93a3707574cb3ff8000000000000c0a26331074b574c010e0000000200"
    "00000000000054ba0914939202c003919402c402a178c0004b574c011a00000003000000000000001450dace939203a26e3104929403c0"
    "c0009403c40592c391a161a2633200"
)


def test_a_log_from_an_older_release_opens_and_accepts_appends():
    disk = Disk()
    disk.cached["raft.wal"] = WRITTEN_BEFORE_THERE_WERE_SNAPSHOTS
    entries = (Entry(1), Entry(1, ("issue", "d1", b"\x00\xff")), Entry(2, "x"), Entry(3), Entry(3, Request("c2", 0, (True, ("a",)))))
    assert trio.run(RaftStorage(disk).recover) == Saved(HardState(3, "n1"), entries)

    async def go_on():
        storage = RaftStorage(disk)
        await storage.recover()
        await storage.save(Persist(None, 6, (Entry(3, "y"),)))
        await storage.save(Persist(HardState(3, "n1"), 6, (Entry(3, "y"),), snapshot=snapshot(5, 3)))

    trio.run(go_on)
    disk.lose_power()
    assert trio.run(RaftStorage(disk).recover) == Saved(HardState(3, "n1"), (Entry(3, "y"),), snapshot(5, 3))


def snapshot(index, term):
    return Snapshot(index, term, f"chain {index}", ("n1", "n2"), (("c1", 1, ("issued", index)),), bytes(range(index)))


LIFE = (
    Persist(HardState(1, "n1"), 1, (Entry(1), Entry(1, "a"), Entry(1, "b"))),
    Persist(HardState(1, "n1"), 3, (Entry(1, "b"),), snapshot=snapshot(2, 1)),
    Persist(HardState(2), 4, (Entry(2, Members(("n1", "n2", "n3"))), Entry(2, "c"))),
    Persist(HardState(2), 5, (Entry(2, "c"),), snapshot=snapshot(4, 2)),
    Persist(HardState(5, "n2"), 31, (), snapshot=snapshot(30, 4)),  # installed: far ahead of the log
    Persist(None, 31, (Entry(5, "d"),)),
    Persist(HardState(5, "n2"), 32, (), snapshot=snapshot(31, 5)),
)
"""The saves to make, in order: entries, local snapshots and a snapshot from the leader."""


def view(saved):
    """Return the term, the last index, and the entries that the snapshot does not cover."""
    base = saved.snapshot.index if saved.snapshot else 0
    return saved.hard_state, base + len(saved.entries), saved.entries


async def live(disk, storage_class=RaftStorage):
    """Make all saves and return how many were acknowledged."""
    storage = storage_class(disk)
    done = 0
    try:
        await storage.recover()
        for persist in LIFE:
            await storage.save(persist)
            done += 1
    except KilledError:
        pass
    return done


async def after(count):
    """Return the state after `count` saves."""
    disk = Disk()
    storage = RaftStorage(disk)
    await storage.recover()
    for persist in LIFE[:count]:
        await storage.save(persist)
    return await RaftStorage(disk).recover()


async def die_everywhere(storage_class=RaftStorage):
    """Kill the host before each disk operation, and again before each operation of its recovery.  Return the number of kills."""
    expected = [await after(count) for count in range(len(LIFE) + 1)]
    deaths = 0
    for left in range(1_000):
        for power in (True, False):
            for again in (0, 1, 2, 3, 4, 5, 6, 7, 8, 100):
                disk = Disk()
                disk.left = left
                done = await live(disk, storage_class)
                if done == len(LIFE):
                    return deaths
                deaths += 1
                for more in (again, 1_000):
                    disk.busy = False
                    if power:
                        disk.lose_power()
                    disk.left = more
                    try:
                        saved = await storage_class(disk).recover()
                    except KilledError:
                        continue
                before, now = expected[done], expected[done + 1]
                _, last, entries = view(saved)
                assert saved.hard_state.term in (before.hard_state.term, now.hard_state.term, saved.snapshot and saved.snapshot.term)
                # No acknowledged save is lost, and the save in progress is atomic.
                for whole in (before, now):
                    _, its_last, its_entries = view(whole)
                    shared = min(len(entries), len(its_entries))
                    if last == its_last and entries[len(entries) - shared :] == its_entries[len(its_entries) - shared :]:
                        break
                else:
                    pytest.fail(f"dead before operation {left}, after {done} saves: {saved}")
    raise AssertionError("it never ends")


@pytest.mark.medium
def test_a_host_may_die_before_any_operation_of_a_compaction_and_of_its_recovery():
    assert trio.run(die_everywhere) > 500


class CutsFirst(RaftStorage):
    async def save_snapshot(self, persist, snapshot):
        await self.cut_log(persist)
        await self.write_snapshot(snapshot)


def test_compacting_before_the_snapshot_is_durable_is_detected():
    with pytest.raises(WalCorruptionError, match=r"raft.wal starts after entry 2, but the snapshot raft.snapshot is missing"):
        trio.run(die_everywhere, CutsFirst)


def saved_files():
    disk = Disk()
    trio.run(live, disk)
    return disk


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        (lambda data: data[:-1] + bytes([data[-1] ^ 1]), "the snapshot is damaged"),
        (lambda data: data[:50], "the snapshot is damaged"),
        (lambda _: b"", "are not a snapshot"),
        (lambda data: data[:3] + b"\x02" + data[4:], "version 2 of the format"),
        (lambda _: snapshot(3, 1).encode(), "ends at entry 3"),
    ],
)
def test_a_corrupt_snapshot_is_refused_with_a_clear_error(change, sentence):
    disk = saved_files()
    disk.cached["raft.snapshot"] = change(disk.cached["raft.snapshot"])
    with pytest.raises(WalCorruptionError, match=sentence) as caught:
        trio.run(RaftStorage(disk).recover)
    assert "restore it from a copy" in str(caught.value)


def test_a_backup_restores_only_to_an_empty_host():
    disk = Disk()
    backup = replace(snapshot(30, 4), members=("m1",))
    trio.run(RaftStorage(disk).restore, Snapshot.decode(backup.encode()))
    disk.lose_power()
    assert trio.run(RaftStorage(disk).recover) == Saved(HardState(4), (), backup)
    with pytest.raises(ValueError, match="only on a host that has no log"):
        trio.run(RaftStorage(disk).restore, backup)
