"""A backup of a running daemon has every commit that was acknowledged before it, also while retention trims."""

import pytest
import trio
from daemons import Daemon, daemon
from test_retention import STORAGES, check_history, commit_up_to, opened

from killpoint.model.statehouse import backup, backup_log
from killpoint.model.statehouse.backup import back_up
from killpoint.model.statehouse.client import Statehouse
from killpoint.model.statehouse.engine import DamageError, DirectoryError


async def restore(folder, storage):
    """Start on a backup, check its history and its ids, commit once more, and return its last and its last trimmed `commit_ts`."""
    lines = []
    async with opened(folder, storage, lines, retain_commits=0, fsync_on_commit=True) as engine:
        last = engine.commit_ts
        trimmed = await check_history(engine, last)
        assert sorted(engine._transactions._committed.values()) == list(range(1, last + 1))
        await commit_up_to(engine, last + 1)
    assert [line for line in lines if "repair" in line] == []
    return last, trimmed


@pytest.mark.medium
@pytest.mark.parametrize("commits", [0, 3, 22])
@pytest.mark.parametrize("storage", STORAGES)
def test_a_backup_of_an_open_directory_starts(tmp_path, storage, commits):
    async def main():
        async with opened(tmp_path / "data", storage) as engine:
            await commit_up_to(engine, commits)
            assert back_up(tmp_path / "data", tmp_path / "copy", log=pytest.fail) == commits
        assert (await restore(tmp_path / "copy", storage))[0] == commits

    trio.run(main)


@pytest.mark.slow
@pytest.mark.parametrize("commits", [5, 45])
@pytest.mark.parametrize(("storage", "retained"), [("log", 0), ("log", 1), ("sqlite", 1)])
def test_commits_between_any_two_steps_of_a_backup_do_no_harm(tmp_path, monkeypatch, storage, retained, commits):
    """Five commits compact and trim.  45 also merge archives, and trim beyond the snapshots that the backup has opened."""
    countdown = 0
    engine = None

    def interrupt(owner, name):
        function = getattr(owner, name)

        def run_after_commits(*arguments):
            nonlocal countdown
            if function.__name__ != "list_history" or "data" in arguments[0].parts:
                countdown -= 1
                if countdown == 0:
                    trio.from_thread.run(commit_up_to, engine, engine.commit_ts + commits)
            return function(*arguments)

        monkeypatch.setattr(owner, name, run_after_commits)

    for name in ("list_history", "_copy_if_present", "read_log"):
        interrupt(backup_log, name)
    interrupt(backup, "check_snapshot")
    interrupt(backup.import_sqlite_storage(), "copy")

    async def main():
        nonlocal countdown, engine
        step = 0
        while countdown <= 0:
            step += 1
            data, copy = tmp_path / str(step) / "data", tmp_path / str(step) / "copy"
            async with opened(data, storage, retain_commits=retained) as engine:
                await commit_up_to(engine, 22)
                countdown = step
                last = await trio.to_thread.run_sync(lambda: back_up(data, copy, log=pytest.fail))  # noqa: B023  # it runs at once
            assert (await restore(copy, storage))[0] == last >= 22
        assert step > 3

    trio.run(main)


@pytest.mark.slow
@pytest.mark.parametrize("retained", [0, 10])
@pytest.mark.parametrize("storage", STORAGES)
def test_the_command_backs_up_a_daemon_under_writes(tmp_path, storage, retained):
    settings = {"STATEHOUSE_STORAGE": storage, "STATEHOUSE_RETAIN_COMMITS": str(retained), "STATEHOUSE_SNAPSHOT_INTERVAL": "10"}
    acknowledged = 0

    async def keep_writing(address):
        nonlocal acknowledged
        async with Statehouse(address) as client:
            while True:
                async with client.begin_transaction(staged=False) as transaction:
                    await transaction.write("a", "left", {"number": acknowledged + 1})
                    await transaction.write("b", "right", {"number": acknowledged + 1})
                acknowledged += 1
                await trio.sleep(0.002)

    def run_command(folder):
        command = Daemon(tmp_path / "data", ["--back-up", str(folder)], **settings)
        with command.process:
            assert command.end(None) == 0, command.said

    async def main(address):
        bounds = {}
        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_writing, address)
            while acknowledged < 50:  # noqa: ASYNC110
                await trio.sleep(0.01)
            for name in "abc":
                before = acknowledged
                await trio.to_thread.run_sync(run_command, tmp_path / name)
                bounds[name] = before, acknowledged
            nursery.cancel_scope.cancel()
        return bounds

    with daemon(tmp_path / "data", **settings) as running:
        bounds = trio.run(main, running.address())
    for name, (before, after) in bounds.items():
        last, trimmed = trio.run(restore, tmp_path / name, storage)
        assert before < after
        assert before <= last <= after + 1
        assert bool(trimmed) == bool(retained)


@pytest.mark.medium
@pytest.mark.parametrize(
    ("storage", "pattern", "damage"),
    [
        ("log", "history/*.events", "flip"),
        ("log", "history/*.events", "remove"),
        ("log", "events/*.kwl", "remove"),
        ("log", "snapshots/*", "flip"),
        ("sqlite", "snapshots/*", "remove"),
        ("sqlite", "statehouse.db", "flip"),
    ],
)
def test_a_damaged_directory_gives_no_backup(tmp_path, storage, pattern, damage):
    async def main():
        async with opened(tmp_path / "data", storage) as engine:
            await commit_up_to(engine, 22)

    trio.run(main)
    for path in (tmp_path / "data").glob(pattern):
        data = path.read_bytes()
        path.unlink()
        if damage == "flip":
            path.write_bytes(data.replace(b"left", b"lift").replace(b"default", b"defaulT"))
    with pytest.raises(DamageError):
        back_up(tmp_path / "data", tmp_path / "copy", log=lambda _: None)
    assert [path.name for path in tmp_path.iterdir()] == ["data"]


@pytest.mark.medium
def test_a_backup_names_a_damaged_trim_mark(tmp_path):
    async def main():
        async with opened(tmp_path / "data", "log") as engine:
            await commit_up_to(engine, 22)

    trio.run(main)
    (mark,) = tmp_path.glob("data/history/*.trimmed")
    mark.write_bytes(mark.read_bytes()[:-1])
    lines = []
    assert back_up(tmp_path / "data", tmp_path / "copy", log=lines.append) == 22
    assert [line.partition(" cannot be read")[0] for line in lines] == [str(mark)]


def test_a_backup_refuses_wrong_directories(tmp_path):
    with pytest.raises(DirectoryError, match="not a data directory"):
        back_up(tmp_path, tmp_path / "copy", log=pytest.fail)
    (tmp_path / "events").mkdir()
    with pytest.raises(DirectoryError, match="give the backup a new name"):
        back_up(tmp_path, tmp_path / "events", log=pytest.fail)
    with pytest.raises(DirectoryError, match="cannot be backed up"):
        back_up(tmp_path, tmp_path / "missing" / "copy", log=pytest.fail)
