"""Recovery after crashes, after damage to each file, and by two processes at once."""

import errno
import os
import shutil
import subprocess
import sys

import pytest
from indexes import SMALL, crash, documents_in, made, posting

from killpoint.model.shardex import BusyError, CrashRecovery, DamageError, DirectoryError, Shardex, ShardexError
from killpoint.model.shardex.lock import Lock
from killpoint.model.shardex.manifest import FILES

LARGE = SMALL.__class__(vector_size=6, pending=1000, segment_size=512)
"""Everything stays in the log."""


def flip(path, at):
    data = bytearray(path.read_bytes())
    data[at] ^= 16
    path.write_bytes(data)


@pytest.mark.smoke
@pytest.mark.slow
def test_a_crash_is_detected_and_nothing_is_lost(tmp_path):
    with made(tmp_path / "index", range(20)) as index:
        recovery = CrashRecovery(tmp_path / "index")
        assert recovery.detect_crash() == (), "it is in use"
    assert recovery.detect_crash() == ()
    crash(tmp_path / "index", "index.add_postings([posting(50)]); index.remove_documents([3])")
    assert recovery.detect_crash() == ("a process crashed while it was writing to the index",)
    seen = []
    with recovery.recover(lambda *told: seen.append(told)) as index:
        assert sorted(documents_in(index)) == sorted({*range(20), 50} - {3})
    done = recovery.statistics
    assert (done.replayed, done.lost, done.completed, done.consistent) == (2, (), True, True)
    assert {*done.seconds} == {"manifest", "replay", "flush", "validate"}
    assert {phase for phase, _, _ in seen} >= {"read the log", "replay", "validate"}
    assert recovery.detect_crash() == ()


@pytest.mark.medium
def test_recovering_again_changes_nothing(tmp_path):
    made(tmp_path / "index", range(40)).close()
    crash(tmp_path / "index", "index.add_postings([posting(50)])")
    for _ in range(3):
        with CrashRecovery(tmp_path / "index").recover() as index:
            assert sorted(documents_in(index)) == [*range(40), 50]
            assert index.transactions == 7


@pytest.mark.parametrize("name", ["missing", "."])
def test_recovery_does_not_take_a_lost_index_for_a_new_one(tmp_path, name):
    with pytest.raises(DirectoryError, match="no index"):
        CrashRecovery(tmp_path / name, SMALL).recover()
    assert list(tmp_path.iterdir()) == []


def test_a_recovered_index_reports_progress(tmp_path):
    seen = []
    Shardex.create(tmp_path / "index", SMALL).close()
    with CrashRecovery(tmp_path / "index", SMALL).recover(lambda *told: seen.append(told)) as index:
        index.add_postings([posting(1)])
        index.flush()
    assert ("write shards", 1, 1) in seen


def test_a_damaged_segment_costs_its_own_transactions_and_no_others(tmp_path):
    directory = tmp_path / "index"
    made(directory, range(70), LARGE).close()
    segment = sorted((directory / "log").glob("*.kwl"))[2]
    flip(segment, 300)
    recovery = CrashRecovery(directory)
    assert f"{segment} is damaged" in recovery.detect_crash()[0]
    before = {path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and path.name != "lock"}
    for refusing in (lambda: Shardex.open(directory), CrashRecovery(directory, strict=True).recover):
        with pytest.raises(DamageError, match="save the rest with `shardex recover`"):
            refusing()
    assert before == {path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and path.name != "lock"}
    with recovery.recover() as index:
        (lost,) = recovery.statistics.lost
        assert lost.file == str(segment)
        assert "at offset " in lost.why
        gone = {document for number in range(lost.first, lost.last + 1) for document in range(7 * number - 7, 7 * number)}
        assert 0 < len(gone) < 40
        assert sorted(documents_in(index)) == sorted({*range(70)} - gone)
        assert index.add_postings([posting(100)]) == 11
    assert (directory / "damaged" / segment.name).exists()
    with Shardex.open(directory) as index:
        assert index.lost == (lost,), "the loss is reported after every later opening"


def test_a_missing_log_is_reported_and_numbering_continues(tmp_path):
    made(tmp_path / "index", range(30)).close()
    shutil.rmtree(tmp_path / "index" / "log")
    with pytest.raises(DamageError, match="it ends at record 0, but had reached"):
        Shardex.open(tmp_path / "index")
    recovery = CrashRecovery(tmp_path / "index")
    with recovery.recover() as index:
        (lost,) = recovery.statistics.lost
        assert lost.last == 0, "the number of lost transactions is unknown"
        assert index.add_postings([posting(100)]) > index.manifest.applied - 1
    with Shardex.open(tmp_path / "index") as index:
        assert 100 in documents_in(index)


def test_whichever_manifest_is_damaged_the_other_is_a_whole_index(tmp_path):
    made(tmp_path / "index", range(40)).close()
    for name in FILES:
        path = tmp_path / "index" / name
        for damage in (lambda path: flip(path, 60), lambda path: path.write_bytes(b""), lambda path: path.unlink()):
            damage(path)
            assert str(path) in CrashRecovery(tmp_path / "index").detect_crash()[0]
            with Shardex.open(tmp_path / "index") as index:
                assert len(index) == 40
            assert CrashRecovery(tmp_path / "index").detect_crash() == ()
    for name in FILES:
        (tmp_path / "index" / name).write_bytes(b"")
    with pytest.raises(DamageError, match="restore either manifest file from a copy"):
        CrashRecovery(tmp_path / "index").recover()


def test_an_index_of_which_only_the_log_is_left_is_replayed_from_its_beginning(tmp_path):
    made(tmp_path / "index", range(30), LARGE).close()
    for name in FILES:
        (tmp_path / "index" / name).unlink()
    assert "has a log, but no manifest" in CrashRecovery(tmp_path / "index").detect_crash()[0]
    with pytest.raises(DirectoryError, match="pass its original `config`"):
        CrashRecovery(tmp_path / "index").recover()
    recovery = CrashRecovery(tmp_path / "index", LARGE)
    with recovery.recover() as index:
        assert sorted(documents_in(index)) == [*range(30)]
    assert "only in shards may be lost" in recovery.statistics.unchecked[0]


def complaint_of(directory, everything):
    """Return the error for a damaged index, if it reports one."""
    try:
        with Shardex.open(directory) as index:
            assert sorted(documents_in(index)) == everything, "the damage went unreported"
    except DamageError as error:
        return str(error)
    return ""


@pytest.mark.slow
def test_every_file_may_be_damaged_anywhere(tmp_path):
    """A damaged index reports the damage or has lost nothing, and recovery drops no more than it reports."""
    source, copy = tmp_path / "source", tmp_path / "copy"
    made(source, range(44)).close()
    everything = [*range(44)]
    files = [path.relative_to(source) for path in sorted(source.rglob("*")) if path.is_file() and path.name != "lock"]
    for number, name in enumerate(files):
        size = (source / name).stat().st_size
        for at in [*range(number % 5, min(size, 400), 83), *range(400, size, 2999)]:
            for cut in (False, True):
                shutil.copytree(source, copy)
                (copy / name).write_bytes((source / name).read_bytes()[:at]) if cut else flip(copy / name, at)
                complaint = complaint_of(copy, everything)
                assert not complaint or name.name in complaint
                recovery = CrashRecovery(copy)
                with recovery.recover() as index:
                    found = documents_in(index)
                    assert len({*found}) == len(found)
                    assert recovery.statistics.consistent
                    assert index.lost or sorted(found) == everything
                shutil.rmtree(copy)


RECOVER = """
import sys
from killpoint.model.shardex import BusyError, CrashRecovery
try:
    index = CrashRecovery(sys.argv[1]).recover()
except BusyError as error:
    print(error)
else:
    print("recovered", flush=True)
    sys.stdin.read()
"""


@pytest.mark.slow
def test_the_second_of_two_recovering_processes_is_rejected(tmp_path):
    made(tmp_path / "index", range(30)).close()
    command = [sys.executable, "-c", RECOVER, str(tmp_path / "index")]
    both = [subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) for _ in range(2)]
    try:
        told = sorted(process.stdout.readline() for process in both)
    finally:
        for process in both:
            process.communicate()
    assert told[0].startswith("another process is recovering the index in")
    assert told[1] == "recovered\n"


def test_the_lock_ends_with_its_process(tmp_path):
    made(tmp_path / "index", range(5)).close()
    (tmp_path / "index" / "lock").write_text("recovering")
    Shardex.open(tmp_path / "index").close()
    lock = Lock(tmp_path / "index", "recovering")
    with pytest.raises(BusyError, match="another process is recovering the index"):
        Shardex.open(tmp_path / "index")
    lock.release()
    Shardex.open(tmp_path / "index").close()


def test_an_index_can_be_closed_on_a_disk_that_does_not_sync(tmp_path, monkeypatch):
    def fails(_descriptor):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    index = made(tmp_path / "index", range(5))
    with monkeypatch.context() as patched:
        patched.setattr(os, "fsync", fails)
        index.close()  # all its data is durable
    with Shardex.open(tmp_path / "index") as opened:
        assert sorted(documents_in(opened)) == [*range(5)]


def test_validation_finds_inconsistencies(tmp_path):
    with made(tmp_path / "index", range(40)) as index:
        recovery = CrashRecovery(tmp_path / "index")
        assert recovery.validate_consistency(index) == ()
        view = index.view
        index._view = view._replace(parts=(*view.parts, view.parts[0]), centroids=view.centroids[[*range(len(view.parts)), 1]])
        wrong = " ".join(recovery.validate_consistency(index))
        assert "postings are there twice" in wrong
        assert "its centroid is not that of its postings" in wrong
        index._view = view
        flip(view.parts[0].shard.path, 500)
        with pytest.raises(ShardexError, match="section has a wrong checksum"):
            view.parts[0].shard.check()
        assert "section has a wrong checksum" in recovery.validate_consistency(index)[0]
