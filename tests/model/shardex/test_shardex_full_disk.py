"""Each place at which Shardex writes names the cause of a failure, ends with a true exit code, and gives the space back."""

import errno
from contextlib import ExitStack

import numpy as np
import pytest
from full_disks import CAUSE, full_disk, list_sizes
from indexes import documents_in, made, posting
from test_shardex_recovery import LARGE, flip

from killpoint.model.shardex import Config, CrashRecovery, Shardex, StorageError, manifest
from killpoint.model.shardex.command import main

MANY_SHARDS = Config(vector_size=6, shard_size=20)


def test_a_flush_that_fails_after_some_shards_removes_them(tmp_path):
    with ExitStack() as trouble:

        def fill_disk(phase, done, total):
            if (phase, done) == ("write shards", 2) and not failures:
                assert len(list_sizes(tmp_path / "shards")) == 2 < total
                trouble.enter_context(full_disk(50))

        failures = []
        with Shardex.create(tmp_path, MANY_SHARDS, progress=fill_disk) as index:
            index.add_postings([posting(document) for document in range(100)])
            with pytest.raises(StorageError, match=f"{CAUSE}; nothing was changed") as failure:
                index.flush()
            trouble.close()
            failures.append(failure)
            assert list_sizes(tmp_path / "shards") == {}
            index.flush()
            assert sorted(documents_in(index)) == [*range(100)]


@pytest.mark.parametrize("command", ["build", "add"])
def test_shards_are_removed_if_their_manifest_cannot_be_written(tmp_path, monkeypatch, capsys, command):
    def refuse(path, _data):
        raise OSError(errno.ENOSPC, "No space left on device", str(path))

    np.save(tmp_path / "new.npy", np.random.default_rng(0).normal(size=(40, 6)))
    if command == "add":
        made(tmp_path / "index", range(30)).close()
    before = list_sizes(tmp_path, "*.shard*")
    with monkeypatch.context() as patch:
        patch.setattr(manifest, "replace_file_atomically", refuse)
        assert main([command, str(tmp_path / "index"), str(tmp_path / "new.npy"), "--first", "100"]) == 3
    assert "No space left on device" in capsys.readouterr().err
    assert list_sizes(tmp_path, "*.shard*") == before
    assert main([command, str(tmp_path / "index"), str(tmp_path / "new.npy"), "--first", "100"]) == 0


@pytest.mark.medium
@pytest.mark.parametrize("size", [0, 100, 600])
@pytest.mark.parametrize("arguments", ["build other rows.npy", "add index rows.npy", "add index columns.npz"])
def test_a_command_that_cannot_write_fails_and_can_be_repeated(tmp_path, monkeypatch, capsys, arguments, size):
    monkeypatch.chdir(tmp_path)
    vectors = np.random.default_rng(0).normal(size=(60, 6))
    np.save("rows.npy", vectors)
    np.savez("columns.npz", np.asfortranarray(vectors))  # it is unpacked into a temporary file
    made(tmp_path / "index", range(30)).close()
    before = list_sizes(tmp_path, "*.shard*")
    with full_disk(size):
        code = main([*arguments.split(), "--first", "100"])
    output, complaint = capsys.readouterr()
    assert (code, output) == (3, "")
    assert CAUSE in complaint or "No usable temporary directory" in complaint
    assert (list_sizes(tmp_path, "*.shard*"), list_sizes(tmp_path, "*.partial")) == (before, {})
    assert main([*arguments.split(), "--first", "100"]) == 0


def test_a_removal_that_cannot_be_logged_fails(tmp_path, capsys):
    made(tmp_path, range(30)).close()
    with full_disk(16):
        code = main(["remove", str(tmp_path), "3"])
    assert (code, CAUSE in capsys.readouterr().err) == (3, True)
    assert len(Shardex.open(tmp_path, read_only=True)) == 30


@pytest.mark.medium
def test_a_recovery_that_cannot_write_its_shards_or_its_copies_says_so(tmp_path, capsys, caplog):
    made(tmp_path, range(70), LARGE).close()
    segment = sorted((tmp_path / "log").glob("*.kwl"))[2]
    flip(segment, 300)
    recovery = CrashRecovery(tmp_path)
    with full_disk(400):
        with recovery.recover() as index:
            assert documents_in(index)
        code = main(["recover", str(tmp_path)])
    assert (recovery.statistics.completed, CAUSE in recovery.statistics.unflushed) == (False, True)
    output, complaint = capsys.readouterr()
    assert (code, "LOST" in output, "is not finished" in complaint, CAUSE in complaint) == (3, True, True, True)
    assert f"{segment} could not be copied" in caplog.text
    assert list_sizes(tmp_path / "shards") == list_sizes(tmp_path, "*.partial") == {}
    assert main(["recover", str(tmp_path)]) == 1
    assert main(["stats", str(tmp_path)]) == 0
