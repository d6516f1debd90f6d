"""Processes in service that outlive the command that started them, and how they are ended."""

from __future__ import annotations

import fcntl
import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from .lifecycle import ServiceError

__all__ = ["holder", "start", "stop"]

LOOK = 0.02
"""Seconds between two looks at a process."""


def start(command: Sequence[str], output: Path, is_up: Callable[[], bool], timeout: float) -> int:
    """Start a process in a session of its own, with its output behind what is in a file; its id, as soon as it `is_up`.

    Raises:
        ServiceError: it ended at once, or is not up in time.
    """
    with output.open("ab") as file:
        begin = file.tell()
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True)  # noqa: S603
    until = time.monotonic() + timeout
    while not is_up():
        if process.poll() is not None:
            said = output.read_bytes()[begin:].decode("utf-8", "replace").strip()
            raise ServiceError(said.rpartition("\n")[2] or f"the process ended with code {process.returncode}; see {output}")
        if time.monotonic() > until:
            raise ServiceError(f"process {process.pid} has been started, but does not answer after {timeout:g} s; see {output}")
        time.sleep(LOOK)
    process.returncode = 0  # it is nobody's child from now on, and Python need not complain of that
    return process.pid


def holder(lock: Path) -> int | None:
    """The process that holds the lock of a folder, or None."""
    try:
        descriptor = os.open(lock, os.O_RDONLY)
    except FileNotFoundError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        told = os.read(descriptor, 20).strip()
        return int(told) if told.isdigit() else None
    finally:
        os.close(descriptor)
    return None


def stop(lock: Path, timeout: float, *, force: bool = False) -> int | None:
    """End the process that holds a lock, and wait until it has ended.  Return its id, or None if there is none.

    The signal is SIGTERM, or SIGKILL with `force`.  A hung process reacts to SIGKILL only.

    Raises:
        ServiceError: it does not end in time.
    """
    process = holder(lock)
    if process is None:
        return None
    os.kill(process, signal.SIGKILL if force else signal.SIGTERM)
    until = time.monotonic() + timeout
    while holder(lock) == process:
        if time.monotonic() > until:
            raise ServiceError(f"process {process} has been told to stop, but is still there after {timeout:g} s")
        time.sleep(LOOK)
    return process
