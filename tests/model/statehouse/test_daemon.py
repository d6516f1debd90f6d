"""Starting, stopping and restarting `statehoused`, and its startup errors."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import trio
from daemons import DEADLINE, Daemon, create_store, daemon

from killpoint.model.statehouse.client import Statehouse
from killpoint.model.statehouse.daemon import main

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[3]


def write(address: str, number: int) -> int:
    """Commit a write and return the record's version."""

    async def act() -> int:
        async with Statehouse(address) as client:
            async with client.begin_transaction() as tx:
                await tx.write("a", "k", {"n": number})
            return (await client.get_state("a", "k")).version

    return trio.run(act)


@pytest.mark.smoke
def test_it_logs_its_phases_and_stops_cleanly_on_sigterm(tmp_path: Path) -> None:
    with daemon(tmp_path / "data") as running:
        address = running.address()
        assert address.startswith("127.0.0.1:")
        assert write(address, 1) == 1
        idle = socket.create_connection(address.split(":"))  # an idle connection does not delay the shutdown
        assert running.end() == 0
        idle.close()
        phases = [line.removeprefix("statehoused: ") for line in running.said]
    assert [phase.split(",")[0].split("(")[0].split(":")[0].strip() for phase in phases] == [
        "storage opened",
        "no snapshot",
        "events replayed",
        "ready",
        "listening on 127.0.0.1",
        "SIGTERM",
        "ended",
    ]
    with daemon(tmp_path / "data") as again:
        assert write(again.address(), 2) == 2


@pytest.mark.smoke("supervised")
@pytest.mark.parametrize("arguments", [(), ("--supervise", "--restart-sec", "0")], ids=["alone", "supervised"])
def test_an_unwritable_log_changes_neither_the_service_nor_the_exit_code(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as spare:
        address = f"127.0.0.1:{spare.getsockname()[1]}"
    create_store(tmp_path)
    settings = {"STATEHOUSE_DATA_DIR": str(tmp_path), "STATEHOUSE_LISTEN_ADDR": address, "PYTHONUNBUFFERED": ""}
    command = [sys.executable, "-m", "killpoint.model.statehouse.daemon", *arguments]
    with subprocess.Popen(command, env=os.environ | settings, stderr=subprocess.PIPE) as process:
        try:
            process.stderr.close()
            assert write(address, 1) == 1
        finally:
            process.terminate()
        assert process.wait(DEADLINE) == 0


def test_a_second_daemon_on_a_directory_is_refused_with_a_sentence(tmp_path: Path) -> None:
    with daemon(tmp_path) as first:
        address = first.address()
        with daemon(tmp_path) as second:
            assert second.end(None) == 3
            assert len(second.said) == 1
            assert str(tmp_path) in second.said[0]
            assert "is in use" in second.said[0]
        assert write(address, 1) == 1


def test_an_address_that_is_taken_is_refused_with_a_sentence(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with daemon(tmp_path, STATEHOUSE_LISTEN_ADDR=address) as running:
            assert running.end(None) == 3
            assert running.said[-1].startswith(f"statehoused: cannot listen at {address}")


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"STATEHOUSE_LISTEN_ADDR": "50051"}, "not an address: write HOST:PORT"),
        ({"STATEHOUSE_SNAPSHOT_INTERVAL": "often"}, "STATEHOUSE_SNAPSHOT_INTERVAL"),
    ],
)
def test_bad_settings_are_refused_with_a_sentence(
    settings: dict[str, str], said: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    create_store(tmp_path)
    monkeypatch.setenv("STATEHOUSE_DATA_DIR", str(tmp_path))
    for name, value in settings.items():
        monkeypatch.setenv(name, value)
    assert main([]) == 3
    complaint = capsys.readouterr().err
    assert said in complaint
    assert "Traceback" not in complaint


def test_usage(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--help"]) == 0
    assert "STATEHOUSE_DATA_DIR" in capsys.readouterr().out
    assert main(["--version"]) == 0
    assert main(["--memory-max", "much"]) == 3


def test_it_notifies_systemd_when_clients_can_connect(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notified:
        path = os.path.relpath(tmp_path / "notify")
        notified.bind(path)
        notified.settimeout(DEADLINE)
        with daemon(tmp_path / "data", NOTIFY_SOCKET=str(tmp_path / "notify")) as running:
            assert notified.recv(100) == b"READY=1"
            write(running.address(), 1)


# -- supervised ---------------------------------------------------------------------------------------


def child(running: Daemon) -> int:
    """The process id of the daemon that a supervisor runs."""
    threads = Path(f"/proc/{running.process.pid}/task").iterdir()
    (found,) = (word for thread in threads for word in (thread / "children").read_text("ascii").split())
    return int(found)


needs_proc = pytest.mark.skipif(not Path("/proc/self/task").exists(), reason="finds the daemon's process in /proc")


@needs_proc
def test_a_killed_daemon_restarts_with_all_its_data(tmp_path: Path) -> None:
    with daemon(tmp_path, "--supervise", "--restart-sec", "0.05") as running:
        for number in (1, 2, 3):
            assert write(running.address(number), number) == number
            os.kill(child(running), signal.SIGKILL)
            running.line(f"killed by SIGKILL; restart {number} in 0.05 s")
        running.address(4)
        assert running.end() == 0
        assert running.said[-1] == "statehoused: ended"
        assert len([line for line in running.said if "; restart " in line]) == 3


@needs_proc
def test_a_daemon_ends_with_its_supervisor(tmp_path: Path) -> None:
    with daemon(tmp_path, "--supervise") as running:
        running.address()
        running.end(signal.SIGKILL)  # waits until every process, including the daemon, has closed standard error
        assert running.said[-2:] == ["statehoused: the supervisor is gone", "statehoused: ended"]


def test_a_daemon_above_its_memory_limit_is_restarted(tmp_path: Path) -> None:
    if not Path("/proc/self/statm").exists():
        pytest.skip("the memory of a process is read from /proc")
    with daemon(tmp_path, "--supervise", "--restart-sec", "0.05", "--memory-max", "1M") as running:
        assert "1048576 are allowed; restart 2" in running.line("killed: it took", 2)


def test_a_supervisor_does_not_restart_after_a_configuration_error(tmp_path: Path) -> None:
    with daemon(tmp_path) as first:
        first.address()
        with daemon(tmp_path, "--supervise") as second:
            assert second.end(None) == 3


def test_systemd_finds_nothing_wrong_with_the_unit(tmp_path: Path) -> None:
    if shutil.which("systemd-analyze") is None:
        pytest.skip("systemd-analyze is not installed (Debian: package systemd)")
    text = (ROOT / "model/statehouse/statehoused.service").read_text("utf-8")
    for name, unit in {"good": text, "bad": text.replace("Restart=always", "Restart=sometimes")}.items():
        assert "ExecStart=/usr/local/bin/statehoused\n" in unit
        path = tmp_path / f"{name}.service"
        path.write_text(unit.replace("/usr/local/bin/statehoused", sys.executable), "utf-8")
        done = subprocess.run(["systemd-analyze", "verify", "--man=no", str(path)], capture_output=True, text=True, check=False)
        complaints = [line for line in done.stderr.splitlines() if f"{name}.service" in line]
        assert (complaints == []) == (name == "good"), done.stderr
