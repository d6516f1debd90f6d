"""Confirm a failure in a fresh process before it is reported.

All hosts share one interpreter, so a failure may depend on state from an earlier run, on set order or on an address.  The saved schedule is
therefore replayed with the same command that the user will run, under the hash seed in the file.
Cost: one interpreter start and one run, about half a second.

No other process can load the classes of a notebook.  Their file is replayed in this process, and the result says so.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

import msgspec

from ...report.cells import is_cell_reference
from ...report.formatting import clean
from ...sim.base.proxies import mark_real_proxies
from ...sim.base.user_errors import describe_user_error
from ...sim.engines.debugging import ignoring_breakpoints
from ...sim.record import Record
from ...sim.rerun import is_limit
from ...sim.schedule import Schedule
from ...sim.session import PLAYERS, run
from ..campaign.abandon import RunAbandoned, abandon_after
from ..references import read
from ..support.hash_seeds import read_hash_seed
from ..support.time_limits import TimeLimit, count_as_worker
from ..support.user_modules import list_child_path

__all__ = ["INTERRUPTED", "Confirmation", "confirm_meanwhile", "foreign_environment", "fresh_environment"]

PATIENCE = 300.0
"""The most seconds of wall time for the fresh process, whatever the limit of its caller.  It is the cap of a default minute."""

_SPIN = "crash:NeverYields"
"""The failure of a host that the watchdog interrupted.  How far its loop got depends on real time, so the digests may differ."""


class Confirmation(msgspec.Struct, frozen=True):
    """The result of a replay in a fresh process.  `same` is True if the failure was repeated, and `words` describes the result.

    `differs` is True if the replay finished, but was another run.
    """

    same: bool
    words: str
    differs: bool = False


class _Verdict(msgspec.Struct):
    property: str
    kind: str
    reason: str = ""


class _Replayed(msgspec.Struct):
    """The part of the output of `killpoint replay --json` that is compared."""

    digest: str
    failure: _Verdict | None
    comparison: str = ""
    verdicts: tuple[_Verdict, ...] = ()
    probes_unfinished: bool = False


_UNFINISHED = Confirmation(False, "NOT confirmed: in a fresh process, a limit stopped the check for hangs")

INTERRUPTED = Confirmation(False, "not replayed in a fresh process")
"""The result when a stop was requested before the replay ended."""


def fresh_environment(hash_seed: int) -> dict[str, str]:
    """Return the environment for a child Python with this process's import path and the given hash seed.

    Start the child with `-P`, or the working directory would come before that path.
    """
    paths = os.pathsep.join(path or str(Path.cwd()) for path in list_child_path())
    return {**mark_real_proxies(os.environ), "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": paths}


def foreign_environment(hash_seed: int) -> dict[str, str]:
    """Return the environment for another interpreter, which imports from its own packages and from the current folder."""
    return {**os.environ, "PYTHONHASHSEED": str(hash_seed), "PYTHONPATH": str(Path.cwd())}


def other_hash_seed() -> int:
    """Return a hash seed that differs from this process's `PYTHONHASHSEED`."""
    return 2 if os.environ.get("PYTHONHASHSEED") == "1" else 1


@contextmanager
def confirm_meanwhile(
    path: Path, record: Record, stop: Callable[[], bool] = lambda: False, limit: TimeLimit | None = None
) -> Iterator[Callable[[], Confirmation]]:
    """Replay a schedule file in a fresh process while the block runs.  Yield a function that waits for the result.

    The wait ends at the `limit`.  A hang has been proved already, so the process only glances at it.  If that does
    not repeat the failure, another process replays it in full.
    """
    limit = limit or TimeLimit(inf)
    if needs_this_process(record.schedule):
        yield partial(_confirm_here, path, record, stop, limit)
        return
    is_hang = record.failure is not None and record.failure.name == "NoHang"
    is_brief = is_hang and not record.schedule.catch_up and not record.schedule.keeps_fault  # a glance would change their digests
    with _start_replay(path, record, stop, limit, ["--glance"] if is_brief else []) as wait:

        def conclude() -> Confirmation:
            result = wait()
            if not is_brief or not (result.differs or result is _UNFINISHED):
                return result
            with _start_replay(path, record, stop, limit, []) as wait_in_full:
                return wait_in_full()

        yield conclude


def needs_this_process(schedule: Schedule) -> bool:
    """Return True if the scenario or the machine comes from a cell, or if a function outside any pytest test creates the machine."""
    machine = "" if schedule.machine is None else schedule.machine.reference
    return is_cell_reference(schedule.scenario) or is_cell_reference(machine) or ":<locals>." in machine


def _confirm_here(path: Path, record: Record, stop: Callable[[], bool], limit: TimeLimit) -> Confirmation:
    """Replay a file as `killpoint.load` would.  The result never has `differs`, because a diagnosis needs fresh processes."""
    assert record.failure is not None, "only a failure can be confirmed"
    if stop():
        return INTERRUPTED
    players = dict(PLAYERS)
    try:
        with ignoring_breakpoints(), abandon_after(limit), abandon_after(TimeLimit(PATIENCE)):
            filed, scenario = read(path)
            again = run(filed.schedule, scenario)
    except RunAbandoned:
        return Confirmation(False, "NOT confirmed: the replay of its file was interrupted or reached the time limit")
    except Exception as error:  # noqa: BLE001  # an error of the replay must not hide the failure
        return Confirmation(False, f"NOT confirmed: its file cannot be replayed ({clean(describe_user_error(error), 300)})")
    finally:
        PLAYERS.update(players)  # the running test takes the user's exception from its own player
    if again.failure is None:
        return Confirmation(False, f"NOT confirmed: the replay of its file in this process is {again.status.value}")
    name, kind = again.failure.signature
    if (name, kind) != record.failure.signature:
        return Confirmation(False, f"NOT confirmed: in the replay of its file in this process, {name} fails with {kind} instead")
    if again.digest != record.digest and kind != _SPIN:
        return Confirmation(False, "its file fails in this process too, but the run is NOT identical (look for state that outlives a run)")
    return Confirmation(True, "confirmed by replaying its file in this process")


@contextmanager
def _start_replay(
    path: Path, record: Record, stop: Callable[[], bool], limit: TimeLimit, flags: list[str]
) -> Iterator[Callable[[], Confirmation]]:
    if stop():
        yield lambda: INTERRUPTED
        return
    command = [sys.executable, "-P", "-m", "killpoint", "replay", "--json", "--unexplained", *flags, "--", str(path)]
    streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    seed = read_hash_seed(path)
    environment = fresh_environment(other_hash_seed() if seed is None else seed)
    try:
        process = subprocess.Popen(command, env=environment, text=True, errors="replace", **streams)  # noqa: S603
    except OSError as error:
        yield partial(Confirmation, False, f"NOT confirmed: a fresh process could not be started ({error.strerror})")
        return
    with process, count_as_worker(process.pid):
        try:
            yield partial(_await_confirmation, process, record, stop, limit)
        finally:
            process.kill()


def _wait(process: subprocess.Popen[str], stop: Callable[[], bool], limit: TimeLimit) -> subprocess.CompletedProcess[str] | None:
    """Return the result of a process, or None after `PATIENCE` seconds, at the limit or when `stop` returns True."""
    patience = TimeLimit(PATIENCE)
    while not stop():
        with suppress(subprocess.TimeoutExpired):
            output, errors = process.communicate(timeout=0.1)  # Ctrl-C still feels immediate
            return subprocess.CompletedProcess(process.args, process.returncode, output, errors)
        if limit.is_reached() or patience.is_reached():  # only now, so that a result that is ready counts
            break
    return None


def _read_output(output: str) -> _Replayed | None:
    """Return the JSON document in a replay's output, or None.  The scenario's module may print lines before and after it."""
    start, end = f"\n{output}".rfind('\n{\n "scenario"'), output.rfind("\n}\n")
    with suppress(msgspec.MsgspecError):
        return msgspec.json.decode(output[start : end + 2], type=_Replayed)
    return None


def _describe_end(ended: subprocess.CompletedProcess[str]) -> str:
    code = ended.returncode
    how = f"it was ended by signal {-code}" if code < 0 else f"it exited with {code}"
    complaint = (ended.stderr.strip() or "no error message").splitlines()[-1]
    return f"{how}: {clean(complaint, 300)}"


def _await_confirmation(process: subprocess.Popen[str], record: Record, stop: Callable[[], bool], limit: TimeLimit) -> Confirmation:
    assert record.failure is not None, "only a failure can be confirmed"
    ended = _wait(process, stop, limit)
    if stop():  # Ctrl-C reaches the fresh process too
        return INTERRUPTED
    if ended is None and limit.is_reached():
        return Confirmation(False, "not replayed in a fresh process within the time limit")
    if ended is None:
        return Confirmation(False, f"NOT confirmed: a fresh process did not finish within {PATIENCE:.0f} s")
    seen = _read_output(ended.stdout)
    if seen is None:
        return Confirmation(False, f"NOT confirmed: a fresh process could not replay it ({_describe_end(ended)})")
    machine = record.schedule.machine
    if machine is not None and seen.comparison == "unknown":
        return Confirmation(False, f"NOT confirmed: a fresh process could not check {machine.check} (`killpoint replay` says why)")
    failure = seen.failure
    name, kind = record.failure.signature
    is_alike = failure is not None and (failure.property, failure.kind) == (name, kind)
    if is_alike and (seen.digest == record.digest or kind == _SPIN):
        return Confirmation(True, "confirmed in a fresh process")
    for verdict in seen.verdicts:
        if is_limit(verdict.property, verdict.kind):
            return Confirmation(False, f"NOT confirmed: a fresh process gave the run up ({clean(verdict.reason, 300)})")
    if failure is None and seen.digest == record.digest and seen.probes_unfinished:
        return _UNFINISHED
    if failure is None:
        return Confirmation(
            False, "NOT confirmed: in a fresh process it passes, so runs differ (see `killpoint determinism`)", differs=True
        )
    if failure.property != name:
        other = failure.property
        return Confirmation(False, f"NOT confirmed: in a fresh process {other} fails instead (see `killpoint determinism`)", differs=True)
    if failure.kind != kind:
        how = f"{name} fails with {failure.kind} instead of {kind}"
        return Confirmation(False, f"NOT confirmed: in a fresh process {how} (see `killpoint determinism`)", differs=True)
    return Confirmation(False, "it fails in a fresh process too, but the run is NOT identical (see `killpoint determinism`)", differs=True)
