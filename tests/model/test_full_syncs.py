"""On macOS, every sync of the bundled systems flushes the drive's cache."""

import errno
import fcntl
import os
import re
from pathlib import Path

import pytest

from killpoint.model.wal import SegmentedLog
from killpoint.properties._support.syncing import sync_path, sync_tree

ROOT = Path(__file__).parents[2]


@pytest.fixture
def calls(monkeypatch):
    """Imitate macOS, and record each sync."""
    made = []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda _, command: made.append(command))
    monkeypatch.setattr(os, "fsync", lambda _: made.append("fsync"))
    return made


def refuse(number):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    return fail


def test_a_commit_is_one_full_sync(calls, tmp_path):
    with SegmentedLog.open(tmp_path) as log:
        log.append([b"record"])
        calls.clear()
        log.sync()
        assert calls == [51]


def test_a_tree_is_written_out_before_one_flush(calls, tmp_path):
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder" / "file").touch()
    sync_tree(tmp_path)
    assert calls == ["fsync", "fsync", 51]


def test_fsync_serves_only_a_file_system_without_full_syncs(calls, tmp_path, monkeypatch):
    monkeypatch.setattr(fcntl, "fcntl", refuse(errno.EIO))
    with pytest.raises(OSError, match="Input/output"):
        sync_path(tmp_path)
    monkeypatch.setattr(fcntl, "fcntl", refuse(errno.ENOTSUP))
    sync_path(tmp_path)
    assert calls == ["fsync"]


def test_no_system_syncs_in_another_way():
    sources = [*(ROOT / "model").rglob("*.py"), *(ROOT / "killpoint/real/service").glob("*.py"), ROOT / "killpoint/real/disk.py"]
    assert [path for path in sources if re.search(r"\bos\.(f|fdata)?sync\b", path.read_text("utf-8"))] == []
