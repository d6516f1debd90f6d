"""Confirm a failure in a fresh process before it is reported.

All hosts share one interpreter, so a failure may depend on state from an earlier run, on set order or on an address.  The saved schedule is
therefore replayed under another hash seed, with the same command that the user will run.  If the scenario pins a hash seed, that command
restarts itself with it.  Cost: one interpreter start and one run, about half a second.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from ...sim.record import Record

__all__ = ["INTERRUPTED", "Confirmation", "await_confirmation", "confirm", "foreign_environment", "fresh_environment", "start_replay"]

PATIENCE = 300.0
"""The timeout of the fresh process, in seconds of real time."""

_SPIN = "crash:NeverYields"
"""The failure of a host that the watchdog interrupted.  How far its loop got depends on real time, so the digests may differ."""


class Confirmation(msgspec.Struct, frozen=True):
    """The result of a replay in a fresh process.  `same` is True if the failure was repeated, and `words` describes the result."""

    same: bool
    words: str


INTERRUPTED = Confirmation(False, "not replayed in a fresh process")
"""The result when a stop was requested before the replay ended."""


def fresh_environment(hash_seed: int) -> dict[str, str]:
    """Return the environment for a child Python with this process's import path and the given hash seed."""
    paths = os.pathsep.join(path or str(Path.cwd()) for path in sys.path)
    return {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": paths}


def foreign_environment(hash_seed: int) -> dict[str, str]:
    """Return the environment for another interpreter, which imports from its own packages and from the current folder."""
    return {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": str(Path.cwd())}


def other_hash_seed() -> int:
    """Return a hash seed that differs from this process's `PYTHONHASHSEED`."""
    return 2 if os.environ.get("PYTHONHASHSEED") == "1" else 1


def confirm(path: Path, record: Record) -> Confirmation:
    """Replay a schedule file in a fresh process, and compare the result with `record`."""
    with start_replay(path) as process:
        return await_confirmation(process, record)


@contextmanager
def start_replay(path: Path) -> Iterator[subprocess.Popen[str]]:
    """Replay a schedule file in a fresh process, while the block runs.  The process is killed at the end of the block."""
    command = [sys.executable, "-m", "killpoint", "replay", str(path), "--json", "--unexplained"]
    environment = fresh_environment(other_hash_seed())
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:  # noqa: S603
        try:
            yield process
        finally:
            process.kill()


def _wait(process: subprocess.Popen[str], stop: Callable[[], bool]) -> subprocess.CompletedProcess[str] | None:
    """Return the result of a process, or None after `PATIENCE` seconds or when `stop` returns True."""
    due = time.monotonic() + PATIENCE
    while not stop() and time.monotonic() < due:
        with suppress(subprocess.TimeoutExpired):
            output, errors = process.communicate(timeout=0.1)
            return subprocess.CompletedProcess(process.args, process.returncode, output, errors)
    return None


def await_confirmation(process: subprocess.Popen[str], record: Record, stop: Callable[[], bool] = lambda: False) -> Confirmation:
    """Wait for the process of `start_replay`, and compare its result with `record`."""
    assert record.failure is not None, "only a failure can be confirmed"
    ended = _wait(process, stop)
    if stop():  # Ctrl-C reaches the fresh process too
        return INTERRUPTED
    if ended is None:
        return Confirmation(False, f"NOT confirmed: a fresh process did not finish within {PATIENCE:.0f} s")
    if ended.returncode not in (0, 1, 2):
        complaint = (ended.stderr.strip() or "no error message").splitlines()[-1]
        return Confirmation(False, f"NOT confirmed: a fresh process could not replay it ({complaint})")
    seen = json.loads(ended.stdout)
    failure = seen["failure"]
    if failure is None:
        return Confirmation(False, "NOT confirmed: in a fresh process it passes, so runs differ (see `killpoint determinism`)")
    name, kind = record.failure.signature
    if failure["property"] != name:
        other = failure["property"]
        return Confirmation(False, f"NOT confirmed: in a fresh process {other} fails instead (see `killpoint determinism`)")
    if failure["kind"] != kind:
        how = f"{name} fails with {failure['kind']} instead of {kind}"
        return Confirmation(False, f"NOT confirmed: in a fresh process {how} (see `killpoint determinism`)")
    if seen["digest"] != record.digest and kind != _SPIN:
        return Confirmation(False, "it fails in a fresh process too, but the run is NOT identical (see `killpoint determinism`)")
    return Confirmation(True, "confirmed in a fresh process")
