"""Without Linux-specific functions, `statehoused` and `shardex` either work or print a one-sentence error."""

import os
import subprocess
import sys

import pytest

from killpoint.model.wal import SegmentedLog

NO_LOCKS = "sys.modules['fcntl'] = None"
NO_EPOLL = "import select; del select.epoll"


@pytest.mark.medium
@pytest.mark.skipif(sys.platform != "linux", reason="it removes names of Linux")
@pytest.mark.parametrize(
    ("module", "arguments", "removal", "reason"),
    [
        ("statehouse.daemon", [], NO_LOCKS, "no POSIX file locks"),
        ("statehouse.daemon", [], NO_EPOLL, "trio cannot start its event loop"),
        ("shardex.command", ["stats", "index"], NO_LOCKS, "no POSIX file locks"),
    ],
)
def test_a_command_that_cannot_run_says_why(tmp_path, module: str, arguments: list[str], removal: str, reason: str) -> None:
    code = f"import sys, trio; {removal}; from killpoint.model.{module} import main; sys.exit(main({arguments}))"
    environment = {**os.environ, "STATEHOUSE_LISTEN_ADDR": "127.0.0.1:0"}
    command = [sys.executable, "-c", code]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode, done.stderr.count("\n")) == (3, 1), done.stderr
    assert reason in done.stderr


def test_the_log_syncs_without_fdatasync(tmp_path, monkeypatch) -> None:
    synced = []
    monkeypatch.delattr(os, "fdatasync", raising=False)
    with SegmentedLog.open(tmp_path) as log:
        log.append([b"record"])
        monkeypatch.setattr(os, "fsync", synced.append)
        log.sync()
        assert len(synced) == 1
