"""An end mark exposes a missing newest segment, and never makes a sound log look damaged."""

import errno
import os
from zlib import crc32

import pytest

from killpoint.model.wal import DamageError, EndMark, SegmentedLog
from killpoint.model.wal.end_mark import LogEnd
from killpoint.model.wal.examining import read_log

RECORD = b"x" * 150


def open_log(folder, **options):
    return SegmentedLog.open(folder / "log", segment_size=512, mark=EndMark(folder / "end"), **options)


def write(folder, count):
    with open_log(folder) as log:
        for _ in range(count):
            log.append([RECORD])
            log.sync()
    return sorted((folder / "log").glob("*.kwl"))


@pytest.mark.parametrize(("removed", "first_lost"), [(1, 5), (2, 3), (3, 1)])
def test_missing_newest_segments_are_damage(tmp_path, removed, first_lost):
    segments = write(tmp_path, 6)
    for path in segments[-removed:]:
        path.unlink()
    with pytest.raises(DamageError, match="the newest segment is missing"):
        open_log(tmp_path, strict=True)
    seen, _ = read_log(tmp_path / "log", EndMark(tmp_path / "end"))
    with open_log(tmp_path) as log:
        assert log.report == seen
        assert [(damage.file, damage.first, damage.last) for damage in seen.damaged] == [(str(segments[-1]), first_lost, None)]
        assert log.append([RECORD]) >= 5, "numbers that are known to be used are skipped"


def test_a_mark_that_is_behind_or_unreadable_is_not_damage(tmp_path):
    write(tmp_path, 6)
    for content in (LogEnd().encode(), LogEnd(2, 3, 4).encode(), b"", bytes(32), LogEnd(9, 9, 9).encode()[:-1] + b"\1"):
        (tmp_path / "end").write_bytes(content)
        with open_log(tmp_path, strict=True) as log:
            assert log.next_sequence == 7
        assert EndMark(tmp_path / "end").read() == LogEnd(3, 5, 7)


def test_a_mark_of_a_newer_version_is_refused(tmp_path):
    body = LogEnd().encode()[8:]
    (tmp_path / "end").write_bytes(b"KWE\2" + crc32(body, 2).to_bytes(4, "little") + body)
    with pytest.raises(DamageError, match="use a newer Killpoint"):
        open_log(tmp_path)


def test_a_log_without_a_mark_opens_on_a_full_disk(tmp_path, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    write(tmp_path, 1)
    (tmp_path / "end").unlink()
    monkeypatch.setattr("killpoint.model.wal.end_mark.write_at", refuse)
    with open_log(tmp_path, strict=True) as log:
        assert (log.report.marked, log.append([RECORD])) == (False, 2)


def test_a_deleted_spare_does_not_stop_the_log(tmp_path):
    write(tmp_path, 4)
    with open_log(tmp_path) as log:
        log.truncate_before(3)
        (spare,) = (tmp_path / "log").glob("*.spare")
        spare.unlink()
        assert log.append([RECORD]) == 5


@pytest.mark.parametrize(("removed", "reach"), [(1, ""), (2, ", and the log had reached record 4")])
def test_a_missing_segment_names_the_last_marked_record_only_if_that_is_lost(tmp_path, removed, reach):
    for path in write(tmp_path, 6)[-removed:]:
        path.unlink()
    seen, _ = read_log(tmp_path / "log", EndMark(tmp_path / "end"))
    assert [damage.reason for damage in seen.damaged] == [f"the newest segment is missing{reach}"]
