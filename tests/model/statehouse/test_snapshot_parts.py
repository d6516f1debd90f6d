"""A start reads a snapshot in parts, and removes the files that a kill has left unfinished."""

import random
import tracemalloc
from io import BytesIO

import pytest
import trio
from crashing_engines import commit

from killpoint.model.statehouse import snapshots
from killpoint.model.statehouse.apply import decode_apply, encode_apply
from killpoint.model.statehouse.engine import Engine, Settings
from killpoint.model.statehouse.records import Cell, RecordKey, Records, encode_value
from killpoint.model.statehouse.snapshots import Snapshots, decode_snapshot, encode_snapshot_parts, read_snapshot

ENTRY = {"value": {}, "version": 1, "commit_ts": 1}
TEXTS = ("", "x", '},"', '":{"value":', "\\", '\\"', "{", "}", "é:%", ',"state":{')
VALUES = (
    None,
    {},
    {"n:a:x": ENTRY, "n:a:y": ENTRY, "n:a:z": ENTRY},
    {"list": [{}, "x", {}, {"a": ENTRY}]},
    *({text: text} for text in TEXTS),
)


def encode_snapshot(records, created_at, commit_ts):
    return b"".join(encode_snapshot_parts(records, created_at, commit_ts))


def build_records(seed):
    """Return a state whose names and values look like the structure of a snapshot."""
    chance = random.Random(seed)
    records = Records()
    for number in range(chance.randrange(25)):
        value = chance.choice(VALUES)
        record = RecordKey(chance.choice(TEXTS), chance.choice(TEXTS), chance.choice(TEXTS) + chance.choice(TEXTS))
        records.put(record, Cell(None if value is None else encode_value(value), number + 1, 7))
    return records


@pytest.mark.parametrize("size", [1, 7, 60, 300])
def test_a_snapshot_may_be_cut_anywhere(monkeypatch, size):
    monkeypatch.setattr(snapshots, "READ_BYTES", size)
    for seed in range(30):
        records = build_records(seed)
        found = read_snapshot(BytesIO(encode_snapshot(records, 0, 7)), 7)
        assert (found.commit_ts, list(found.cells())) == (7, list(records.cells()))


def hide_nesting(depth):
    """Return JSON text for {"a": 1} in which the repeated name hides nested lists."""
    return b'{"a":' + b"[" * depth + b"]" * depth + b',"a":1}'


def test_nesting_behind_a_repeated_name_is_not_stored():
    assert decode_apply(encode_apply("t", [("n", "a", "k", hide_nesting(300))])) == ("t", [("n", "a", "k", b'{"a":1}')])


@pytest.mark.parametrize("size", [300, 2**18])
def test_a_stored_value_of_any_depth_is_loaded(monkeypatch, size):
    monkeypatch.setattr(snapshots, "READ_BYTES", size)
    for seed in range(5):
        records = build_records(seed)
        records.put(RecordKey("n", "a", '"deep},'), Cell(hide_nesting(20_000), 1, 7))
        records.put(RecordKey("n", "a", "last"), Cell(encode_value(VALUES[2]), 1, 7))
        assert list(decode_snapshot(encode_snapshot(records, 0, 7), 7).cells()) == list(records.cells())


def test_any_damage_and_a_wrong_name_are_reported(monkeypatch):
    monkeypatch.setattr(snapshots, "READ_BYTES", 100)
    data = encode_snapshot(build_records(1), 0, 7)
    for place in range(len(data)):
        for damaged in (data[:place], data[:place] + bytes([data[place] ^ 4]) + data[place + 1 :]):
            with pytest.raises(ValueError, match="checksum"):
                read_snapshot(BytesIO(damaged), 7)
    with pytest.raises(ValueError, match="its name says 8"):
        read_snapshot(BytesIO(data), 8)


@pytest.mark.medium
@pytest.mark.parametrize("value", [{"text": "x" * 5000}, {f"n:a:{number}": ENTRY for number in range(100)}], ids=["plain", "nested"])
def test_loading_needs_little_more_memory_than_the_state(tmp_path, monkeypatch, value):
    monkeypatch.setattr(snapshots, "READ_BYTES", 2**14)
    records = Records()
    for number in range(150):
        records.put(RecordKey("n", "a", str(number)), Cell(encode_value(value), 1, 1))
    files = Snapshots(tmp_path)
    files.open()
    files.write(1, encode_snapshot_parts(records, 0, 1))
    tracemalloc.start()
    try:
        _, found = next(files.load_newest_first([]))
        held, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert list(found.cells()) == list(records.cells())
    assert peak < 1.25 * held


@pytest.mark.parametrize("storage", ["log", "sqlite"])
def test_a_start_removes_unfinished_files_and_no_others(tmp_path, storage):
    async def start():
        engine = await Engine.open(Settings(data_dir=str(tmp_path), storage=storage), log=lambda _: None, create=True)
        await commit(engine, 1)
        await engine.close()

    trio.run(start)
    names = ["snapshots/snapshot-5.json.partial", "snapshots/notes.partial"]
    if storage == "log":
        names += ["history/0000000000000001-0000000000000005.events.partial", "history/0000000000000005.trimmed.partial"]
    for name in names:
        (tmp_path / name).write_bytes(b"x")
    trio.run(start)
    assert [path.name for path in tmp_path.rglob("*.partial")] == ["notes.partial"]
