"""A sparse file behaves like a plain byte array, and its holes take no memory."""

import mmap
import os
import tempfile
import tracemalloc
from pathlib import Path
from unittest import mock

import pytest
import trio
from hypothesis import example, given, settings
from hypothesis import strategies as st

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.sim.disk import BLOCK, DiskImage
from killpoint.sim.disk.states import crash_states, digest_after, digest_now
from killpoint.sim.fs import sparse
from killpoint.sim.fs.holes import is_hole, list_holes, mark_blocks
from killpoint.sim.fs.mappings import find_differences
from killpoint.sim.fs.sparse import CHUNK, LARGE, compare_chunks, count_stored, hash_content, list_runs, put
from killpoint.sim.processes.real_files import read_content, write_file
from killpoint.sim.session import run

repeatable = settings(derandomize=True, database=None, deadline=None, max_examples=100)

OFFSETS = st.builds(lambda chunk, shift: max(chunk * CHUNK + shift, 0), st.sampled_from([0, 1, 15, 16, 17, 18, 40]), st.integers(-2, 2))
PATTERNS = st.sampled_from([b"\0", b"a", b"bc\0de"])


def draw_data(*sizes):
    return st.builds(lambda pattern, size: (pattern * size)[:size], PATTERNS, st.sampled_from(sizes))


CHANGES = st.lists(st.tuples(OFFSETS, st.none() | draw_data(1, 3, CHUNK, 2 * CHUNK + 1)), max_size=8)


def change_plainly(model, offset, data):
    padded = model.ljust(offset, b"\0")
    return padded[:offset] if data is None else padded[:offset] + data + padded[offset + len(data) :]


@pytest.mark.medium
@repeatable
@given(CHANGES, OFFSETS, OFFSETS)
@example([(LARGE, b"cut"), (LARGE + 1, None), (LARGE + 3, None)], 0, LARGE + 2)
def test_a_content_follows_a_plain_array(changes, start, end):
    content, model = put(bytearray(), 2 * LARGE, None), bytearray(2 * LARGE)
    for offset, data in changes:
        earlier, earlier_model = content.copy(), model
        content, model = put(content, offset, data), change_plainly(model, offset, data)
        assert (len(content), bytes(content), content[start:end]) == (len(model), model, model[start:end])
        assert bytes(earlier) == earlier_model, "a copy is independent"
        assert content == model
        assert (content == earlier) == (model == earlier_model)
        assert hash_content(content) == hash_content(model)
        assert (hash_content(content) == hash_content(earlier)) == (model == earlier_model)
        assert list(compare_chunks(earlier, content)) == list(compare_chunks(earlier_model, model))
        view = memoryview(earlier_model)[BLOCK:]
        assert list(find_differences(content, BLOCK, view)) == list(find_differences(model, BLOCK, view))
    rebuilt = model[:start].ljust(len(model), b"\0")
    for first, last in list_runs(content, start):
        rebuilt[first:last] = content[first:last]
    assert rebuilt == model


@pytest.mark.medium
@repeatable
@given(CHANGES)
def test_a_real_file_is_read_alike_with_and_without_holes(changes):
    content = bytearray()
    for offset, data in changes:
        content = put(content, offset, data)
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "file")
        path.write_bytes(bytes(content))
        dense = read_content(path)
        path.write_bytes(b"old" * LARGE)
        write_file(path, dense)
        assert path.read_bytes() == bytes(content)
        assert read_content(path) == content
        assert list_runs(read_content(path)) == list_runs(dense)


@pytest.mark.medium
@repeatable
@given(st.lists(st.tuples(st.integers(0, 9), st.integers(0, 9), st.booleans())))
def test_holes_follow_a_set(marks):
    edges, model = [], set()
    for start, end, hole in marks:
        mark_blocks(edges, start, end, hole=hole)
        model = model.union(range(start, end)) if hole else model.difference(range(start, end))
        assert edges == sorted(set(edges))
        assert {block for each in list_holes(edges) for block in each} == model == {block for block in range(10) if is_hole(edges, block)}


OPERATIONS = st.one_of(
    st.tuples(st.just("write"), OFFSETS, draw_data(1, 3, 600)),
    st.tuples(st.sampled_from(["truncate", "cut"]), OFFSETS),
    st.tuples(st.just("flip_bit"), OFFSETS.map(lambda offset: 8 * offset + 3)),
    st.just(("fsync",)),
)


def list_outcomes(operations, persistence):
    """Return what programs see, and what each power loss leaves."""
    disk = DiskImage(persistence)
    disk.write("f", 0, b"head")
    disk.truncate("f", 2 * LARGE)
    disk.sync_all()
    for name, *arguments in operations:
        getattr(disk, name)("f", *arguments)
    states = crash_states(disk, 12, samples=2)
    left = {}
    for keep in states.keeps.values():
        twin = disk.copy()
        twin.power_loss(keep)
        assert digest_now(twin) == digest_after(disk, keep)
        left[keep] = twin.read("f")
    return disk.read("f"), states.total, left


@pytest.mark.medium
@settings(repeatable, max_examples=50)
@given(st.lists(OPERATIONS, max_size=5), st.sampled_from(["posix", "ext4"]))
def test_a_sparse_file_has_the_crash_states_of_a_plain_one(operations, persistence):
    with mock.patch.object(sparse, "LARGE", 1 << 60):
        expected = list_outcomes(operations, persistence)
    assert list_outcomes(operations, persistence) == expected


def test_the_crash_states_of_a_huge_log_take_no_memory():
    disk = DiskImage()
    tracemalloc.start()
    try:
        log = disk.create("log")
        disk.allocate(log, 0, 1 << 30)
        disk.write("log", 0, b"synced")
        disk.sync_all()
        disk.write("log", (1 << 29) - 2, b"torn")
        keeps = crash_states(disk, 100).keeps.values()
        twins = [disk.copy() for _ in keeps]
        for twin, keep in zip(twins, keeps, strict=True):
            twin.power_loss(keep)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert {twin.file("log").data[(1 << 29) - 2 : (1 << 29) + 2] for twin in twins} == {bytes(4), b"to\0\0", b"\0\0rn", b"torn"}
    assert peak < 1 << 20


def test_a_preallocated_file_keeps_its_space_and_its_synced_stores():
    size, found = 100 << 20, []

    async def program(host):
        file = os.open("log", os.O_CREAT | os.O_RDWR)
        if os.fstat(file).st_size:
            found.extend(os.pread(file, 4, offset) for offset in (0, LARGE, size - 4))
            found.append(count_stored(host.world.machines["a"].disk.file("log").data))
            await trio.sleep_forever()
        os.posix_fallocate(file, 0, size)
        with pytest.raises(OSError, match="No space left"):
            os.posix_fallocate(os.open("second", os.O_CREAT | os.O_RDWR), 0, size)
        os.pwrite(file, b"tail", size - 4)
        with mmap.mmap(file, 2 * LARGE) as memory:
            memoryview(memory)[LARGE : LARGE + 4] = b"kept"
            os.sync()
            memory[:4] = b"lost"
        await trio.sleep_forever()

    scenario = type("Log", (Scenario,), {"hosts": {"a": program}, "run_for": 2.0})
    record = run(Schedule("log", 0, (Inject(1.0, faults.PowerLoss(target="a", keep="none", duration=0.1)),), budget="unlimited"), scenario)
    assert record.status == "valid", record.verdicts
    assert found == [bytes(4), b"kept", b"tail", 2 * CHUNK]
