"""Statehouse names the cause of each failed write, and gives the space back.  `test_engine_disk_errors.py` has commits and starts."""

import errno

import pytest
import trio
from full_disks import CAUSE, full_disk, list_sizes
from test_retention import STORAGES, check_history, commit_up_to, opened

from killpoint.model.statehouse import snapshots, storage_log
from killpoint.model.statehouse.backup import back_up
from killpoint.model.statehouse.engine import DirectoryError
from killpoint.model.wal.ordinary import replace_file_atomically


@pytest.mark.medium
@pytest.mark.parametrize("size", [0, 100])
@pytest.mark.parametrize("storage", STORAGES)
def test_a_failed_backup_leaves_nothing(tmp_path, storage, size):
    async def main():
        async with opened(tmp_path / "data", storage) as engine:
            await commit_up_to(engine, 22)

    trio.run(main)
    with full_disk(size), pytest.raises(DirectoryError, match="free space"):
        back_up(tmp_path / "data", tmp_path / "copy", log=pytest.fail)
    assert [path.name for path in tmp_path.iterdir()] == ["data"]
    assert back_up(tmp_path / "data", tmp_path / "copy", log=pytest.fail) == 22


@pytest.mark.medium
@pytest.mark.parametrize(
    ("module", "place"), [(snapshots, ""), (storage_log, "-"), (storage_log, "trim")], ids=["snapshot", "archive", "trim"]
)
def test_failed_housekeeping_is_logged_and_repeated(tmp_path, monkeypatch, module, place):
    def write_on_full_disk(path, data):
        if place not in path.name:
            return replace_file_atomically(path, data)
        with full_disk(5):
            return replace_file_atomically(path, data)

    async def main():
        lines = []
        async with opened(tmp_path, "log", lines) as engine:
            with monkeypatch.context() as patch:
                patch.setattr(module, "replace_file_atomically", write_on_full_disk)
                await commit_up_to(engine, 22)
            assert any(f"[Errno {errno.EFBIG}] {CAUSE}" in line for line in lines), lines
            assert list_sizes(tmp_path, "*.partial") == {}
            await commit_up_to(engine, 40)
            assert await check_history(engine, 40)

    trio.run(main)
