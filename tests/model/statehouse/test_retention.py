"""Retention bounds the history, names what it has removed, and loses nothing else in a crash."""

import random
from contextlib import asynccontextmanager

import pytest
import trio
from crashing_engines import LEFT, RIGHT, Violation, commit, crash_everywhere, with_settings

from killpoint.model.statehouse import engine as engine_module
from killpoint.model.statehouse import storage_log
from killpoint.model.statehouse.engine import AlreadyCommitted, DamageError, Engine, RecordKey, Settings, TrimmedError
from killpoint.model.statehouse.history_files import select_archives
from killpoint.model.statehouse.settings import SettingsError
from killpoint.model.statehouse.storage_log import EventLog

STORAGES = ("log", "sqlite")


class Small(Engine):
    """An engine without threads whose log drops its segments early."""

    log_type = type("ShortLog", (EventLog,), {"segment_size": 512})

    async def run_blocking(self, function, *arguments):
        return function(*arguments)


@asynccontextmanager
async def opened(folder, storage, lines=None, kind=Small, **changes):
    chosen = {"use_memory": True} if storage == "memory" else {"storage": storage}
    settings = Settings(
        **{"data_dir": str(folder), "snapshot_interval": 4, "retain_commits": 5, "fsync_on_commit": False} | chosen | changes
    )
    engine = await kind.open(settings, log=([] if lines is None else lines).append, create=True)
    try:
        yield engine
    finally:
        await engine.close()


async def commit_up_to(engine, last):
    while engine.commit_ts < last:
        await commit(engine, engine.commit_ts + 1)
        await trio.lowlevel.checkpoint()


async def write(engine, record, value, txn_id=None):
    txn = engine.begin(txn_id=txn_id)
    engine.write(txn, record, value)
    await engine.commit(txn)
    await trio.lowlevel.checkpoint()


async def replay(engine, agent="a", start=None):
    return [event.commit_ts async for event in engine.replay("", agent, start)]


async def check_history(engine, last):
    """Check that exactly the first commits are trimmed, and return their number."""
    trimmed = engine._storage.trimmed
    assert await replay(engine, start=trimmed + 1) == list(range(trimmed + 1, last + 1))
    for version in range(1, last + 1):
        if version > trimmed:
            assert engine.get_at_version(LEFT, version).value == {"number": version}
            continue
        with pytest.raises(TrimmedError, match=f"version {version} of 'default:a:left' was trimmed"):
            engine.get_at_version(LEFT, version)
        with pytest.raises(TrimmedError, match=f"start_ts of {trimmed + 1} or more"):
            await replay(engine, start=version)
    return trimmed


def measure(folder):
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file())


def test_retention_is_off_by_default_and_needs_snapshots():
    assert Settings.from_environment({}).retain_commits == 0
    assert Settings.from_environment({"STATEHOUSE_RETAIN_COMMITS": "7"}).retain_commits == 7
    with pytest.raises(SettingsError, match="set STATEHOUSE_SNAPSHOT_INTERVAL"):
        Settings.from_environment({"STATEHOUSE_RETAIN_COMMITS": "7", "STATEHOUSE_SNAPSHOT_INTERVAL": "0"})


@pytest.mark.parametrize("storage", [*STORAGES, "memory"])
def test_old_commits_are_trimmed_and_the_last_ones_stay(tmp_path, storage):
    async def main():
        async with opened(tmp_path, storage) as engine:
            await commit_up_to(engine, 22)
            assert 8 <= await check_history(engine, 22) <= 22 - 5
            with pytest.raises(TrimmedError):
                await replay(engine)
            assert not engine.get_at_version(LEFT, 23).exists

    trio.run(main)


@pytest.mark.parametrize("storage", [*STORAGES, "memory"])
def test_only_an_agent_that_lost_history_cannot_replay_from_the_start(tmp_path, storage):
    old, new = RecordKey("", "old", "k"), RecordKey("", "new", "k")

    async def main():
        async with opened(tmp_path, storage) as engine:
            await write(engine, old, {"n": 1})
            await commit_up_to(engine, 20)
            await write(engine, new, {"n": 2})
            assert await replay(engine, "new") == [21]
            assert await replay(engine, "unknown") == []
            assert engine.get_at_version(old, 1).value == {"n": 1}
            with pytest.raises(TrimmedError):
                await replay(engine, "old")

    trio.run(main)


@pytest.mark.parametrize("storage", STORAGES)
def test_a_start_trims_an_old_directory_and_still_knows_its_commits(tmp_path, storage):
    async def main():
        async with opened(tmp_path, storage, retain_commits=0) as engine:
            for number in range(1, 23):
                await write(engine, LEFT, {"number": number}, f"t{number}")
            assert await check_history(engine, 22) == 0
        for retained in (5, 0):
            async with opened(tmp_path, storage, retain_commits=retained) as engine:
                assert 12 <= await check_history(engine, 22) <= 17
                for number in range(1, 23):
                    with pytest.raises(AlreadyCommitted, match=f"commit_ts {number}$"):
                        engine.begin(txn_id=f"t{number}")

    trio.run(main)


@pytest.mark.parametrize("storage", STORAGES)
def test_one_damaged_snapshot_loses_nothing_and_two_are_reported(tmp_path, storage):
    async def main():
        async with opened(tmp_path, storage, retain_commits=1) as engine:
            await commit_up_to(engine, 22)
        older, newer = sorted((tmp_path / "snapshots").iterdir())
        newer.write_bytes(newer.read_bytes()[:-9])
        async with opened(tmp_path, storage, retain_commits=1) as engine:
            assert await check_history(engine, 22) > 0
        older.unlink()
        with pytest.raises(DamageError, match="no readable snapshot"):
            async with opened(tmp_path, storage):
                pass

    trio.run(main)


@pytest.mark.parametrize("storage", STORAGES)
@pytest.mark.parametrize(("place", "last"), [(0, 22), (1, 25)], ids=["older", "newer"])
def test_a_damaged_snapshot_is_not_the_fallback(tmp_path, storage, place, last):
    def damage(place):
        path = sorted((tmp_path / "snapshots").iterdir())[place]
        path.write_bytes(path.read_bytes().replace(b"left", b"lift"))

    async def main():
        async with opened(tmp_path, storage, retain_commits=0) as engine:
            await commit_up_to(engine, 22)
        damage(place)
        async with opened(tmp_path, storage, retain_commits=1) as engine:
            await commit_up_to(engine, last)
        damage(1)
        async with opened(tmp_path, storage, retain_commits=1) as engine:
            await check_history(engine, last)

    trio.run(main)


def test_a_trim_replaces_a_mark_that_was_removed_meanwhile(tmp_path):
    async def main():
        async with opened(tmp_path, "log") as engine:
            await commit_up_to(engine, 22)
            next(tmp_path.glob("history/*.trimmed")).unlink()
            await commit_up_to(engine, 30)
        async with opened(tmp_path, "log") as engine:
            assert await check_history(engine, 30) > 16

    trio.run(main)


def test_a_damaged_trim_mark_costs_only_ids_and_a_lost_one_is_reported(tmp_path):
    async def main():
        async with opened(tmp_path, "log") as engine:
            await commit_up_to(engine, 22)
        (mark,) = tmp_path.glob("history/*.trimmed")
        mark.write_bytes(mark.read_bytes()[:-1])
        lines = []
        async with opened(tmp_path, "log", lines) as engine:
            assert any(mark.name in line for line in lines)
            await commit_up_to(engine, 30)
            assert await check_history(engine, 30) > 16
        next(tmp_path.glob("history/*.trimmed")).unlink()
        with pytest.raises(DamageError, match="lacks event 1"):
            async with opened(tmp_path, "log"):
                pass

    trio.run(main)


def test_a_lost_row_is_not_taken_for_a_trimmed_one(tmp_path):
    async def main():
        async with opened(tmp_path, "sqlite") as engine:
            await commit_up_to(engine, 22)
            first = engine._storage.trimmed + 1
            engine._storage._writer.execute("delete from writes where version = ?", (first,))
            with pytest.raises(DamageError, match=f"lacks version {first}"):
                engine.get_at_version(LEFT, first)
            with pytest.raises(DamageError, match=f"lacks version {first}"):
                await replay(engine, start=first)

    trio.run(main)


@pytest.mark.parametrize("storage", STORAGES)
def test_a_replay_that_a_trim_overtakes_fails_without_a_gap(tmp_path, storage, monkeypatch):
    monkeypatch.setattr("killpoint.model.statehouse.storage_sqlite.PORTION", 2)
    monkeypatch.setattr(storage_log, "LARGE", 0)

    async def main():
        async with opened(tmp_path, storage, retain_commits=12) as engine:
            await commit_up_to(engine, 12)
            events = engine.replay("", "a")
            seen = [(await anext(events)).commit_ts]
            await commit_up_to(engine, 30)
            with pytest.raises(TrimmedError):  # noqa: PT012
                async for event in events:
                    seen.append(event.commit_ts)  # noqa: PERF401  # the events before the error count
            assert seen == list(range(1, len(seen) + 1))

    trio.run(main)


def test_an_archive_that_was_merged_across_a_trim_mark_is_used():
    assert select_archives([(1, 4), (1, 12), (5, 8), (13, 16)], 4) == ((1, 12), (13, 16))
    assert select_archives([(1, 4), (9, 12)], 4) == ()


@pytest.mark.medium
@pytest.mark.parametrize("storage", STORAGES)
def test_the_disk_follows_the_live_data(tmp_path, storage, monkeypatch):
    monkeypatch.setattr(engine_module, "REMEMBERED", 20)
    monkeypatch.setattr("killpoint.model.statehouse.trimmed.RUN", 10)
    monkeypatch.setattr("killpoint.model.statehouse.storage_sqlite.SLACK", 0)
    noise = random.Random(0)

    async def grow(commits, retained):
        async with opened(tmp_path, storage, retain_commits=retained) as engine:
            for _ in range(commits):
                await write(engine, LEFT, {"text": noise.randbytes(5000).hex()})
            assert len(list(engine._storage.recent(20))) >= 20
            remembered = len(list(engine._storage.recent(1000)))
        return measure(tmp_path), remembered

    whole, _ = trio.run(grow, 120, 0)
    for commits in (0, 120):
        size, remembered = trio.run(grow, commits, 5)
        assert size < whole / 4
        assert remembered < 50


async def look(engine, answered):
    """Check a trimmed store after a crash: its state, its history, and the ids of all its commits."""
    last = engine.commit_ts
    assert answered <= last <= answered + 2
    assert engine.get(LEFT) == engine.get(RIGHT)
    assert engine.get(LEFT).version == last
    assert await check_history(engine, last) <= max(last - engine.settings.retain_commits, 0)
    assert sorted(engine._transactions._committed.values()) == list(range(1, last + 1))
    assert await commit(engine, last + 1) == last + 1


@pytest.mark.slow
@pytest.mark.parametrize("keep", [None, "none", "subset:{}"])
@pytest.mark.parametrize("storage", STORAGES)
def test_a_crash_at_any_point_of_a_trim_costs_nothing(storage, keep, monkeypatch):
    trimmed = []

    async def look_and_count(engine, answered):
        trimmed.append(engine._storage.trimmed)
        await look(engine, answered)

    monkeypatch.setattr("crashing_engines.look", look_and_count)
    settings = with_settings(storage=storage, snapshot_interval=2, retain_commits=1)
    assert crash_everywhere(Small, settings, keep=(keep,), commits=9) > 60
    assert len(set(trimmed)) >= 3, "crashes must come before, between and after two trims"


@pytest.mark.slow
def test_a_crash_while_sqlite_shrinks_its_file_costs_nothing(monkeypatch):
    statements = []

    class Shrinking(Small):
        def _recover(self, log, create):
            super()._recover(log, create)
            database = self._storage._writer
            if not self.commit_ts:  # leave the file mostly unused
                database.execute("begin; create table filler as select zeroblob(120000); drop table filler; commit")
            database.exec_trace = lambda _cursor, sql, _bindings: statements.append(sql) or True

    monkeypatch.setattr("killpoint.model.statehouse.storage_sqlite.SLACK", 0)
    monkeypatch.setattr("crashing_engines.look", look)
    settings = with_settings(storage="sqlite", snapshot_interval=2, retain_commits=1)
    assert crash_everywhere(Shrinking, settings, keep=(None, "none", "subset:{}"), commits=7) > 60
    assert "vacuum" in statements


@pytest.mark.slow
def test_a_trim_that_removes_before_it_marks_is_caught(monkeypatch):
    class Hasty(Small):
        class log_type(Small.log_type):
            def save_trim_mark(self, commit_ts, ids):
                self._archive_path(self._view[0][0]).unlink()
                super().save_trim_mark(commit_ts, ids)

    monkeypatch.setattr("crashing_engines.look", look)
    with pytest.raises(Violation, match="lacks event"):
        crash_everywhere(Hasty, with_settings(snapshot_interval=2, retain_commits=1), keep=(None,), commits=14)
