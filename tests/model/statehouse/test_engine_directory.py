"""The data directory on a real disk: locking, allowed content, and startup messages."""

import errno
import os
import re
import sqlite3
import subprocess
import sys
import time

import pytest
import trio
from crashing_engines import LEFT, commit

from killpoint.model.statehouse.engine import DamageError, DirectoryError, Engine, RecordKey, Settings
from killpoint.model.statehouse.settings import SettingsError

KINDS = ["log", "sqlite"]


def opened(program, directory, **changes):
    """Run a function with an engine over a directory.  Returns what the engine logged."""
    lines = []

    async def main():
        engine = await Engine.open(Settings(data_dir=str(directory), **changes), log=lines.append, create=True)
        try:
            await program(engine)
        finally:
            await engine.close()

    trio.run(main)
    return lines


async def nothing(engine):
    pass


def refused(directory, error=DirectoryError, **changes):
    """Return the error message with which a directory is rejected."""
    with pytest.raises(error) as caught:
        opened(nothing, directory, **changes)
    assert "\n" not in str(caught.value)
    assert str(directory) in str(caught.value)
    return str(caught.value)


@pytest.mark.parametrize("storage", KINDS)
def test_startup_logs_its_phases_and_durations(tmp_path, storage):
    async def write(engine):
        for number in range(1, 6):
            await commit(engine, number)

    opened(write, tmp_path / "new" / "data", snapshot_interval=3, storage=storage)
    lines = opened(nothing, tmp_path / "new" / "data", storage=storage)
    phases = [re.sub(r"\d+\.\d ms", "MS", line.replace(str(tmp_path), "")) for line in lines]
    taken = int(re.search(r"snapshot-(\d)", phases[1])[1])  # commits continue while the snapshot starts
    assert 3 <= taken <= 5
    assert phases == [
        "storage opened, commit_ts 5 (MS)",
        f"snapshot loaded: /new/data/snapshots/snapshot-{taken}.json, commit_ts {taken}, 2 records (MS)",
        f"events replayed: {5 - taken} (MS)",
        "ready, commit_ts 5 (MS in all)",
    ]


HOLD = """
import sys, trio
from killpoint.model.statehouse.engine import Engine, Settings
async def main():
    await Engine.open(Settings(data_dir=sys.argv[1]), log=lambda _: None, create=True)
    print("open", flush=True)
    sys.stdin.read()
trio.run(main)
"""


@pytest.mark.smoke
@pytest.mark.slow
def test_a_second_process_is_refused_until_the_first_is_dead(tmp_path):
    command = [sys.executable, "-c", HOLD, str(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        assert other.stdout.readline() == b"open\n"
        assert "in use by another statehoused" in refused(tmp_path)
        other.kill()
    opened(nothing, tmp_path)


def test_files_of_other_programs_are_left_alone(tmp_path):
    (tmp_path / "CURRENT").write_text("MANIFEST-000001")
    assert "another program, such as 'CURRENT'" in refused(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["CURRENT"]


@pytest.mark.parametrize("name", ["committed", "events.end", "events/new.partial", "snapshots/snapshot-1.json", "history/notes"])
def test_another_programs_directory_with_a_familiar_name_is_left_alone(tmp_path, name):
    (tmp_path / name).parent.mkdir(exist_ok=True)
    (tmp_path / name).write_text("mine")
    assert "another program" in refused(tmp_path)
    assert [path.read_text() for path in tmp_path.rglob("*") if path.is_file()] == ["mine"]


def test_files_that_were_put_into_the_directory_are_kept(tmp_path):
    async def write(engine):
        for number in range(1, 7):
            await commit(engine, number)
            if number == 2:
                with pytest.raises(FileExistsError):
                    await engine.snapshot()
            else:
                await engine.snapshot()

    opened(nothing, tmp_path)
    added = [tmp_path / "snapshots" / f"snapshot-{number}.json" for number in (2, 98, 99)]
    for path in added:
        path.write_text("mine")
    opened(write, tmp_path)
    assert [path.read_text() for path in added] == ["mine"] * 3
    assert sorted(path.stem for path in (tmp_path / "snapshots").iterdir() if path not in added) == ["snapshot-5", "snapshot-6"]


def test_a_directory_has_one_kind_of_storage(tmp_path):
    for kind, other in (KINDS, KINDS[::-1]):
        opened(nothing, tmp_path / kind, storage=kind)
        assert f"STATEHOUSE_STORAGE={kind}" in refused(tmp_path / kind, storage=other)


def test_a_file_is_rejected_as_the_data_directory(tmp_path):
    (tmp_path / "file").write_text("")
    assert "set STATEHOUSE_DATA_DIR to a directory" in refused(tmp_path / "file")
    assert "set STATEHOUSE_DATA_DIR to a directory" in refused(tmp_path / "file" / "below")


@pytest.mark.parametrize("content", [b"", b"garbage" * 100, b"KWL\x02" + bytes(400)])
@pytest.mark.parametrize("name", ["events.wal", "statehouse.db"])
def test_a_file_that_only_has_the_name_is_refused(tmp_path, name, content):
    (tmp_path / name).write_bytes(content)
    if content or name == "events.wal":  # an empty database is a new one
        assert name in refused(tmp_path, DamageError, storage="log" if name == "events.wal" else "sqlite")
        assert (tmp_path / name).read_bytes() == content


def test_a_database_of_another_program_is_refused(tmp_path):
    with sqlite3.connect(tmp_path / "statehouse.db") as database:
        database.execute("create table events(x)")
    database.close()
    assert "of another program" in refused(tmp_path, DamageError, storage="sqlite")


@pytest.mark.parametrize("number", [errno.EROFS, errno.EACCES])
def test_a_directory_that_cannot_be_written_is_named(tmp_path, monkeypatch, number):
    real = os.open

    def fails(path, flags, *rest, **more):
        if str(path).startswith(str(tmp_path)) and flags & os.O_ACCMODE != os.O_RDONLY:
            raise OSError(number, os.strerror(number), str(path))
        return real(path, flags, *rest, **more)

    monkeypatch.setattr(os, "open", fails)
    assert os.strerror(number) in refused(tmp_path)


def test_a_clock_that_goes_back_changes_nothing(tmp_path, monkeypatch):
    async def write(engine):
        for _ in range(4):
            await commit(engine, engine.commit_ts + 1)

    opened(write, tmp_path, snapshot_interval=2)
    monkeypatch.setattr(time, "time", lambda: 1000.0)
    opened(write, tmp_path, snapshot_interval=2)

    async def look(engine):
        assert engine.get(LEFT).value == {"number": 8}
        assert [event.commit_ts async for event in engine.replay("", "a")] == list(range(1, 9))

    opened(look, tmp_path)


@pytest.mark.medium
@pytest.mark.parametrize("storage", KINDS)
def test_names_and_values_may_be_empty_or_large(tmp_path, storage):
    small, large = RecordKey("", "", ""), RecordKey("", "a", "k" * 3_000_000)
    value = {"text": "é" * 3_000_000}

    async def write(engine):
        txn = engine.begin()
        engine.write(txn, small, {})
        engine.write(txn, large, value)
        await engine.commit(txn)

    async def look(engine):
        assert engine.get(small).value == {}
        assert engine.get(large).value == value

    opened(write, tmp_path, snapshot_interval=1, storage=storage)
    opened(look, tmp_path, storage=storage)


def test_a_commit_is_known_after_a_restart_also_from_an_archive(tmp_path):
    async def write(engine):
        for number in range(1, 8):
            txn = engine.begin(txn_id=f"t{number}")
            await engine.commit(txn)

    async def look(engine):
        for number in range(1, 8):
            with pytest.raises(Exception, match=f"already committed, with commit_ts {number}"):
                await engine.commit(f"t{number}")

    opened(write, tmp_path, snapshot_interval=3)
    opened(look, tmp_path)


def test_settings_come_from_the_environment():
    environment = {"STATEHOUSE_DATA_DIR": "/srv/x", "STATEHOUSE_USE_MEMORY": "1", "STATEHOUSE_SNAPSHOT_INTERVAL": "0", "HOME": "/"}
    assert Settings.from_environment(environment) == Settings(data_dir="/srv/x", use_memory=True, snapshot_interval=0)


@pytest.mark.parametrize(
    ("name", "value"),
    [("STORAGE", "rocksdb"), ("USE_MEMORY", "perhaps"), ("SNAPSHOT_INTERVAL", "-1"), ("TX_TIMEOUT_MS", "1e3"), ("TX_TIMEOUT_MS", "9" * 99)],
)
def test_an_invalid_setting_is_named(name, value):
    with pytest.raises(SettingsError, match=f"STATEHOUSE_{name}"):
        Settings.from_environment({f"STATEHOUSE_{name}": value})


def test_old_events_are_found_while_and_after_their_archives_are_merged(tmp_path):
    async def write(engine):
        for number in range(1, 5):
            await commit(engine, number)
            await engine.snapshot()
        replay = engine.replay("", "a")
        seen = [(await anext(replay)).commit_ts]
        for number in range(5, 30):
            await commit(engine, number)
            await engine.snapshot()
        seen += [event.commit_ts async for event in replay]
        assert seen == [1, 2, 3, 4]

    async def look(engine):
        assert [event.commit_ts async for event in engine.replay("", "a")] == list(range(1, 30))
        assert [event.commit_ts async for event in engine.replay("", "a", 9, 21)] == list(range(9, 22))
        assert [event.commit_ts async for event in engine.replay("", "nobody")] == []
        assert [engine.get_at_version(LEFT, version).value["number"] for version in range(1, 30)] == list(range(1, 30))

    opened(write, tmp_path, snapshot_interval=0)
    assert len(list((tmp_path / "history").iterdir())) < 15
    opened(look, tmp_path)
