"""Start and stop service processes that outlive the command that started them."""

import fcntl
import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from .lifecycle import ServiceError

__all__ = ["find_lock_holder", "start", "stop"]

LOOK = 0.02
"""The seconds between polls of a process."""


def start(command: Sequence[str], output: Path, is_up: Callable[[], bool], timeout: float) -> int:
    """Start `command` in a new session, appending its output to the file `output`.  Return its pid once `is_up()` is true.

    Raises:
        ServiceError: The process exited, or was not up within `timeout` seconds.  After an exit, the message is its last line of output.
    """
    with output.open("ab") as file:
        begin = file.tell()
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True)  # noqa: S603
    until = time.monotonic() + timeout
    while not is_up():
        if process.poll() is not None:
            printed = output.read_bytes()[begin:].decode("utf-8", "replace").strip()
            if not printed:
                raise ServiceError(f"the process ended with code {process.returncode} and wrote nothing to {output}; is that disk full?")
            raise ServiceError(printed.rpartition("\n")[2])
        if time.monotonic() > until:
            raise ServiceError(f"process {process.pid} has been started, but does not answer after {timeout:g} s; see {output}")
        time.sleep(LOOK)
    process.returncode = 0  # detach, so that Popen does not warn about a running child
    return process.pid


def find_lock_holder(lock: Path) -> int | None:
    """Return the pid of the process that holds the lock file, or None."""
    try:
        descriptor = os.open(lock, os.O_RDONLY)
    except FileNotFoundError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        pid_text = os.read(descriptor, 20).strip()
        return int(pid_text) if pid_text.isdigit() else None
    finally:
        os.close(descriptor)
    return None


def stop(lock: Path, timeout: float, *, force: bool = False) -> int | None:
    """Stop the process that holds `lock` and wait for it to exit.  Return its pid, or None if no process holds the lock.

    The signal is SIGTERM, or SIGKILL with `force`.  A hung process reacts only to SIGKILL.

    Raises:
        ServiceError: The process did not exit within `timeout` seconds.
    """
    process = find_lock_holder(lock)
    if process is None:
        return None
    os.kill(process, signal.SIGKILL if force else signal.SIGTERM)
    until = time.monotonic() + timeout
    while find_lock_holder(lock) == process:
        if time.monotonic() > until:
            raise ServiceError(f"process {process} has been told to stop, but is still there after {timeout:g} s")
        time.sleep(LOOK)
    return process
