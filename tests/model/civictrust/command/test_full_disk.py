"""Each place at which CivicTrust writes names the cause of a failure, ends with a true exit code, and gives the space back."""

import errno
import os
import resource
import shutil
import sys
import tempfile

import pytest
import trio
from clusters import civictrust, cluster, until
from full_disks import CAUSE, full_disk, list_sizes
from test_runbook import Operator, issue

from killpoint.model.civictrust.command import init, restore, serve
from killpoint.model.civictrust.command.installation import CLUSTER, RESTORE, write
from killpoint.model.civictrust.command.log_backup import read_leaves
from killpoint.model.civictrust.store import ContentStore
from killpoint.model.wal.file import replace_file
from killpoint.real.disk import RealDisk
from killpoint.real.service import background
from killpoint.real.service.lifecycle import locked

needs_prlimit = pytest.mark.skipif(sys.platform != "linux", reason="only Linux sets the limits of another process")


def refuse_file(name):
    """Return a `write` that finds the disk full at one file."""

    def write_others(path, content):
        if path.name == name:
            raise OSError(errno.ENOSPC, "No space left on device", str(path))
        write(path, content)

    return write_others


def check_refused(made, folder, *arguments):
    """Run a command on a full disk, and then with space."""
    before = list_sizes(folder)
    with full_disk(10):
        done = civictrust(*arguments, "--cluster", made.folder)
    assert (done.code, CAUSE in done.complaint, str(folder) in done.complaint) == (3, True, True), done
    assert {name: size for name, size in list_sizes(folder).items() if not name.endswith("lock")}.items() <= before.items()
    assert civictrust(*arguments, "--cluster", made.folder).code == 0


def test_init_removes_its_files_if_the_last_one_cannot_be_written(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(init, "write", refuse_file(CLUSTER))
        done = civictrust("init", tmp_path)
    assert (done.code, "No space left on device" in done.complaint, list(tmp_path.iterdir())) == (3, True, [])
    assert civictrust("init", tmp_path).code == 0


def test_init_sees_a_cluster_behind_a_missing_folder(tmp_path):
    assert civictrust("init", tmp_path).code == 0
    assert "is not an empty folder" in civictrust("init", tmp_path / "missing" / "..").complaint


@pytest.mark.medium
def test_changes_of_addresses_and_secrets(tmp_path):
    with cluster(tmp_path / "cluster", start=False) as made:
        check_refused(made, tmp_path, "address", "n4=127.0.0.1:7")
        check_refused(made, tmp_path, "secrets", "new", tmp_path / "secrets", "--since", "1h")
        check_refused(made, tmp_path, "secrets", "install", "n1", tmp_path / "secrets")


@pytest.mark.parametrize(
    "write_file",
    [lambda disk: ContentStore(disk).write_file("pack", b"x" * 99), lambda disk: replace_file(disk, "raft.snapshot", b"x" * 99)],
    ids=["documents", "snapshot"],
)
def test_a_node_removes_a_file_that_it_cannot_finish(tmp_path, write_file):
    with full_disk(50), pytest.raises(OSError, match=CAUSE):
        trio.run(write_file, RealDisk(tmp_path, lambda *_: None))
    assert list_sizes(tmp_path) == {}


def test_a_process_that_cannot_write_its_lock_names_that_file(tmp_path):
    with cluster(tmp_path, start=False) as made, full_disk():
        done = made.run("serve", "n1")
    assert (done.code, done.complaint) == (3, f"civictrust: {tmp_path / 'n1' / 'lock'}: {CAUSE}\n")


def test_the_lock_keeps_its_space_and_loses_a_longer_id(tmp_path, monkeypatch):
    lock, sizes, truncate = tmp_path / "lock", [], os.ftruncate
    lock.write_text("9" * 15 + "\n")
    monkeypatch.setattr(os, "ftruncate", lambda descriptor, size: (sizes.append(size), truncate(descriptor, size)))
    with locked(lock):
        assert lock.read_text() == f"{os.getpid()}\n"
    assert 0 not in sizes


@pytest.mark.medium
@pytest.mark.parametrize("name", ["log", "n1"])
def test_a_process_starts_although_it_cannot_count_its_start(tmp_path, monkeypatch, name):
    started = []

    async def run_service(_program, host, _address, _ready):
        started.append(host.incarnation)

    monkeypatch.setattr(serve, "run_service", run_service)
    with cluster(tmp_path, start=False) as made:
        assert made.run("serve", name).code == 0
        monkeypatch.setattr(serve, "write_atomically", refuse_file(serve.INCARNATION))
        assert made.run("serve", name).code == 0
    assert started == [1, 2]


@pytest.mark.parametrize(
    ("printed", "shown"),
    [
        ("civictrust: lock: No space left on device", "civictrust: lock: No space left on device\n"),
        ("", "output.txt; is that disk full?\n"),
    ],
)
def test_a_failed_start_in_the_background_has_one_prefix_and_a_cause(tmp_path, monkeypatch, printed, shown):
    start = background.start
    monkeypatch.setattr(background, "start", lambda _, *rest: start(["sh", "-c", 'echo "$0"; exit 3', printed], *rest))
    with cluster(tmp_path, start=False) as made:
        done = made.run("serve", "log", "--detach")
    assert (done.code, done.complaint.count("civictrust: "), done.complaint.endswith(shown)) == (3, 1, True), done


def test_a_full_temporary_folder_is_named_instead_of_the_log(tmp_path, monkeypatch):
    (tmp_path / "transparency.wal").write_bytes(bytes(99))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temporary"))
    (tmp_path / "temporary").mkdir()
    with full_disk(50), pytest.raises(OSError, match=CAUSE) as raised:
        read_leaves(tmp_path)
    assert raised.value.filename == str(tmp_path / "temporary")


@pytest.mark.slow
@pytest.mark.smoke
def test_checkpoints_bundles_revocations_and_restores(tmp_path, monkeypatch):
    saved = tmp_path / "saved"
    with cluster(tmp_path / "cluster", "--nodes", 1, "--issuers", "registry,court") as made:
        issue(made, "first")
        check_refused(made, saved, "checkpoint", saved / "backup")
        check_refused(made, saved, "verify", "first", "--save", saved, "--timeout", 30)
        with full_disk():
            revoked = made.run("keys", "revoke", "court", "--since", "1h")
        assert (revoked.code, "not recorded" in revoked.output, CAUSE in revoked.output) == (0, True, True), revoked
        made.end()
        for name in made.names:
            shutil.rmtree(made.folder / name / "data")
        with monkeypatch.context() as patch:
            patch.setattr(restore, "write", refuse_file(RESTORE))
            done = made.run("restore", saved / "backup")
        assert (done.code, "No space left on device" in done.complaint, list_sizes(made.folder, "*.wal")) == (3, True, {})
        with full_disk(10):
            done = made.run("restore", saved / "backup")
        assert (done.code, CAUSE in done.complaint, list(made.folder.glob("*/data.*"))) == (3, True, [])
        assert done.complaint.startswith(f"civictrust: {made.folder / 'log' / 'data'}: ")
        check_documents = restore.check_documents

        def let_another_restore_finish(*arguments):
            monkeypatch.undo()
            assert made.run("restore", saved / "backup").code == 0
            return check_documents(*arguments)

        monkeypatch.setattr(restore, "check_documents", let_another_restore_finish)
        assert made.run("restore", saved / "backup").code == 3
        assert len(list_sizes(made.folder, "*.wal")) == 2, "the data of the other restore stays"


@needs_prlimit
@pytest.mark.slow
@pytest.mark.real_time
@pytest.mark.smoke
def test_full_disk(tmp_path):
    name = "log"
    with cluster(tmp_path / "cluster") as made:
        made.until_well()
        while len(made.output(name)) + 2000 > max(list_sizes(made.folder / name, "*.wal").values()):  # the limit must spare the output
            issue(made, f"filler {len(made.run('documents', '--json').json['documents'])}")
        process, usual = made.process(name), resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.prlimit(process, resource.RLIMIT_FSIZE, (len(made.output(name)) + 1900, usual[1]))
        issue(made, "meanwhile")
        until(lambda: CAUSE in made.output(name) and CAUSE in made.run("status").output, "the output and the status name the cause")
        assert made.run("status").code == 1
        operator = Operator(made, tmp_path, NODE=name, REQUEST="meanwhile")
        operator.follow("FULL DISK", free=lambda: resource.prlimit(process, resource.RLIMIT_FSIZE, usual))
        assert (made.process(name), list_sizes(made.folder, "*.partial")) == (process, {})
