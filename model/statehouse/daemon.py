"""The `statehoused` daemon, which runs an engine and its server.

`live` is the daemon's body, and also runs in a simulated host.  `main` is the command.  It reads settings from the environment, logs to
standard error, and shuts down cleanly on SIGTERM or SIGINT.  `--supervise` runs the daemon as a child process and restarts it whenever it
exits.  `--init` creates the store, which no start does.  `--back-up` copies the data directory instead of serving it.

Exit codes: 0 for a clean shutdown, 1 for a failure while running, 3 for unusable settings or an unusable directory.
"""

import argparse
import atexit
import os
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from ... import __version__
from ..wal.ordinary import CAN_LOCK
from .engine import DamageError, DirectoryError, Engine, Settings
from .grpc_address import AddressError
from .grpc_server import CHUNK
from .recovery import explain, has_store
from .server import Service, listen, serve
from .settings import SettingsError
lazy from .backup import back_up
lazy from .supervisor import supervise_command

__all__ = ["BAD_INPUT", "live", "main"]

BAD_INPUT = 3


async def live(
    settings: Settings,
    *,
    log: Callable[[str], None],
    create: bool = False,
    stop: trio.Event | None = None,
    ready: Callable[[str], None] = lambda _: None,
    build: str = "",
    engine_type: type[Engine] = Engine,
    portion: int = CHUNK,
    service_type: type[Service] = Service,
) -> None:
    """Recover the state, then serve it until `stop` is set.

    Args:
        settings: The daemon's settings.
        log: Called with each log line.
        create: Create a store if there is none.  A lost store then goes unnoticed.
        stop: An event that starts a clean shutdown.
        ready: Called with the listening address once clients can connect.
        build: The version that the daemon reports.
        engine_type: The engine class, which planted bugs replace.
        portion: Bytes of a replay to send at once.
        service_type: The service class, which planted bugs replace.

    Raises:
        DirectoryError, DamageError: The data directory has no store, or is unusable or damaged.
        AddressError: The daemon cannot listen on the address.
        Exception: An unexpected exception that the engine raised while writing.
    """
    engine = await engine_type.open(settings, log=log, create=create)
    try:
        listeners, address = await listen(settings.listen_addr)
        log(f"listening on {address}")
        ready(address)
        with trio.CancelScope() as serving:
            engine.on_defect = serving.cancel
            await serve(service_type(engine, version=build), listeners, log=log, stop=stop, portion=portion)
    finally:
        await engine.close()
    if engine.defect is not None:
        raise engine.defect


# -- the command --------------------------------------------------------------------------------------


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    atexit.register(_drop_unwritten_lines)
    parser = argparse.ArgumentParser(
        prog="statehoused",
        description="A transactional state daemon.",
        epilog="Settings come from environment variables, with defaults in parentheses: "
        "STATEHOUSE_LISTEN_ADDR (127.0.0.1:50051), STATEHOUSE_DATA_DIR (./statehouse-data), STATEHOUSE_USE_MEMORY (0), "
        "STATEHOUSE_FSYNC_ON_COMMIT (1), STATEHOUSE_SNAPSHOT_INTERVAL (1000 commits), STATEHOUSE_TX_TIMEOUT_MS (30000), "
        "STATEHOUSE_STORAGE (log, or sqlite), STATEHOUSE_RETAIN_COMMITS (0, which keeps the whole history).",
    )
    parser.add_argument("--version", action="version", version=__version__)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--init", action="store_true", help="create an empty store in the data directory, and exit")
    mode.add_argument("--back-up", type=Path, metavar="FOLDER", help="copy the data directory to a new folder, even while a daemon uses it")
    mode.add_argument("--supervise", action="store_true", help="restart the daemon whenever it exits")
    parser.add_argument(
        "--restart-sec", type=_parse_seconds, default=1.0, metavar="S", help="seconds to wait before a restart (default: 1)"
    )
    parser.add_argument(
        "--memory-max", type=_parse_size, metavar="SIZE", help="with --supervise, restart above this memory use, such as 2G"
    )
    parser.add_argument("--until-stdin-ends", action="store_true", help=argparse.SUPPRESS)
    try:
        options = parser.parse_args(arguments)
    except SystemExit as ended:  # help was shown, or the usage was wrong
        return BAD_INPUT if ended.code else 0
    try:
        settings = Settings.from_environment(os.environ)
    except SettingsError as error:
        _log(str(error))
        return BAD_INPUT
    if obstacle := _find_obstacle(limits_memory=options.supervise and options.memory_max is not None):
        _log(obstacle)
        return BAD_INPUT
    if options.memory_max is not None and not options.supervise:
        _log("--memory-max has no effect without --supervise")
    if options.init:
        return _init(settings)
    if options.back_up is not None:
        return _back_up(settings, options.back_up)
    if options.supervise:
        command = [sys.executable, "-m", __spec__.name, "--until-stdin-ends"]
        return trio.run(supervise_command, command, options.restart_sec, options.memory_max, _log)
    return trio.run(_run_daemon, settings, options.until_stdin_ends)


def _init(settings: Settings) -> int:
    """Create an empty store.  After a crash, either the daemon starts or this can be repeated."""
    if settings.use_memory:
        _log("STATEHOUSE_USE_MEMORY keeps nothing on disk, so there is no store to create: unset it, or start without --init")
        return BAD_INPUT
    directory = Path(settings.data_dir).absolute()
    try:
        if has_store(directory):
            _log(f"{directory} has a store already: start without --init, or set STATEHOUSE_DATA_DIR to another directory")
            return BAD_INPUT
        trio.run(_create_store, settings)
    except OSError as error:
        _log(str(explain(directory, error)))
        return BAD_INPUT
    except (DirectoryError, DamageError) as error:
        _log(str(error))
        return BAD_INPUT
    _log(f"created an empty store in {directory}")
    return 0


async def _create_store(settings: Settings) -> None:
    engine = await Engine.open(settings, log=lambda _: None, create=True)
    await engine.close()


def _back_up(settings: Settings, target: Path) -> int:
    if settings.use_memory:
        _log("STATEHOUSE_USE_MEMORY keeps nothing on disk, so there is nothing to back up: unset it")
        return BAD_INPUT
    try:
        commit_ts = back_up(Path(settings.data_dir), target, log=_log, synced=settings.fsync_on_commit)
    except (DirectoryError, DamageError) as error:
        _log(str(error))
        return BAD_INPUT
    _log(f"backup written to {target}, commit_ts {commit_ts}")
    return 0


def _find_obstacle(*, limits_memory: bool) -> str:
    """Return why the daemon cannot run on this system, or an empty string."""
    if not CAN_LOCK:
        return "this system has no POSIX file locks, which the daemon needs: run it on Linux, or in WSL on Windows"
    if limits_memory and not Path("/proc/self/statm").exists():
        return "--memory-max needs the /proc file system of Linux: leave the option out"
    try:
        trio.run(trio.lowlevel.checkpoint)
    except (AttributeError, OSError) as error:  # epoll or kqueue is missing, or was replaced
        return f"trio cannot start its event loop on this system: {error}"
    return ""


async def _run_daemon(settings: Settings, until_stdin_ends: bool) -> int:  # trio.run passes no keywords
    stop = trio.Event()
    code = 0
    async with trio.open_nursery() as nursery:
        await nursery.start(_stop_on_signal, stop)
        if until_stdin_ends:
            nursery.start_soon(_stop_when_alone, stop)
        try:
            await live(settings, log=_log, stop=stop, ready=_notify_systemd, build=__version__)
        except (DirectoryError, AddressError, DamageError) as error:
            _log(str(error))
            code = BAD_INPUT
        else:
            _log("ended")
        nursery.cancel_scope.cancel()
    return code


async def _stop_on_signal(stop: trio.Event, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        task_status.started()
        async for number in signals:
            _log(f"{signal.Signals(number).name}: shutting down once open calls are answered")
            stop.set()


async def _stop_when_alone(stop: trio.Event) -> None:
    """Stop when the supervisor closes standard input.  An orphaned daemon would keep the directory locked against its successor."""
    async with trio.lowlevel.FdStream(os.dup(0)) as parent:
        with suppress(trio.BrokenResourceError):
            while await parent.receive_some():
                pass
    _log("the supervisor is gone")
    stop.set()


def _notify_systemd(_: str) -> None:
    """Notify systemd that clients can connect (`Type=notify`)."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if path.startswith(("/", "@")):
        with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notified:
            notified.sendto(b"READY=1", f"\0{path[1:]}" if path[0] == "@" else path)


def _log(line: str) -> None:
    with suppress(OSError, ValueError):  # a full disk, a closed pipe or a closed stream must not end the service
        print(f"statehoused: {line}", file=sys.stderr, flush=True)  # noqa: T201  # the daemon's log, to which systemd adds timestamps


def _drop_unwritten_lines() -> None:
    """Close standard error if it cannot be flushed.  Python would otherwise replace the exit code with 120."""
    try:
        if sys.stderr and not sys.stderr.closed:
            sys.stderr.flush()
    except OSError:
        with suppress(OSError):
            sys.stderr.close()


def _parse_seconds(text: str) -> float:
    value = float(text)
    if not 0 <= value < 1e6:
        raise ValueError(text)
    return value


def _parse_size(text: str) -> int:
    units = {"K": 1 << 10, "M": 1 << 20, "G": 1 << 30}
    unit = units.get(text[-1:].upper(), 1)
    return int(text[:-1] if unit > 1 else text) * unit


if __name__ == "__main__":
    sys.exit(main())
