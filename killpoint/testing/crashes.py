"""Run a crash sweep from a test.

The sweep runs as `killpoint crashes` in a process of its own.  It forks at every crash, which the threads of a test runner would prevent,
and the modules that the tests have imported must not carry state into it.
"""

import json
import os
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Literal

import msgspec

from ..errors import BAD_INPUT, FAILED, UNKNOWN, VALID, UsageError
from ..explore.catalog import reference_to
from ..explore.determinism.confirm import fresh_environment
from ..explore.support.import_path import list_added_folders
from ..explore.support.options import current
from ..explore.support.user_modules import short_path
from ..report.commands import format_replay
from ..sim.base.doubts import Doubt
from ..sim.scenario import Scenario
from .doubts import note_doubts
from .errors import PropertyFailedError, UndecidedError

__all__ = ["check_crashes"]

__tracebackhide__ = True  # pytest shows the user's frames only


def check_crashes(
    target: str | os.PathLike[str] | type[Scenario] | Callable[[], object],
    check: Callable[..., object] | None = None,
    *,
    kinds: str | Iterable[str] | None = None,
    persistence: Literal["posix", "ext4"] | None = None,
    again: bool = False,
    states: int | None = None,
    samples: int | None = None,
    most: int | None = None,
    exhaustive: bool = False,
    operations: int | None = None,
    seed: int | None = None,
    mutant: str | None = None,
    noise: bool = False,
    together: bool = False,
    fail_fast: bool = False,
    jobs: int | None = None,
    out: str | os.PathLike[str] | None = None,
) -> str:
    """Crash a program at every boundary, and fail the test unless every property holds.

    Each keyword is the option of `killpoint crashes` with that name, and has its default.  The sweep runs in a new process, so it sees no
    fixtures or mocks.

    Args:
        target: The path of a plain script, a `Scenario` class or its reference, or a `main` function.  A relative path is looked up in
            the working folder, and then beside the calling file.  Classes and functions must be at the top level of a file.
        check: The `check` function that goes with a `main` function, from the same file.
        kinds: `"kill"`, `"power-loss"`, or a list of them.
        persistence: The disk's persistence model.
        again: Crash a second time during each recovery.
        states: Try every disk state at a boundary that has at most this many.
        samples: The number of pseudo-random disk states at the other boundaries.
        most: The most crashes to try.
        exhaustive: Also try all crashes that differ only in the messages sent.
        operations: The number of calls in a scenario's workload.
        seed: Chooses the workload.
        mutant: The name of a planted bug.
        noise: Let disks take time, and delay, reorder and duplicate messages.
        together: Crash all hosts at once.
        fail_fast: Stop at the first failure.
        jobs: The number of processes.  Outside Linux, one is used, with a warning.
        out: The folder for failing schedules.  Unlike the command's, its default is `.killpoint/crashes`.

    Returns:
        The report, which says what was tried.

    Raises:
        PropertyFailedError: a property failed.  The message is the report, and `path` is the schedule of its first failure.
        UndecidedError: the result is unknown, or the sweep did not finish.
        ValueError: the target or an option is wrong.
    """
    caller = sys._getframe(1).f_globals.get("__file__")
    reference = _reference(target, check, Path(caller).parent if caller else None)
    options = current()
    if jobs is not None and jobs > 1 and sys.platform != "linux":
        warnings.warn(f"jobs={jobs} has no effect, because forking is safe only on Linux", RuntimeWarning, stacklevel=2)
    values = {"kinds": kinds if kinds is None or isinstance(kinds, str) else ",".join(kinds), "persistence": persistence}
    numbers = {"states": states, "samples": samples, "most": most, "operations": operations, "seed": seed, "jobs": jobs}
    flags = {"again": again, "exhaustive": exhaustive, "noise": noise, "together": together, "fail-fast": fail_fast}
    flags["strict"] = options.strict
    folder = Path(out or options.folder / "crashes")  # the plugin expects a machine to replay each file of the folder above
    command = [sys.executable, "-P", "-m", "killpoint", "crashes", f"--out={options.portable(folder)}"]
    command += [f"--{name}={value}" for name, value in {**values, **numbers, "mutant": mutant}.items() if value is not None]
    command += [f"--{name}" for name, value in flags.items() if value]
    command += [f"--import-path={folder}" for folder in list_added_folders()]
    environment = {**fresh_environment(0), "PYTHONIOENCODING": "utf-8", "NO_COLOR": "1"}
    environment.pop("FORCE_COLOR", None)
    with tempfile.NamedTemporaryFile() as file:
        command += [f"--failure-list={file.name}", "--", reference]
        done = subprocess.run(command, env=environment, capture_output=True, encoding="utf-8", errors="replace", check=False)  # noqa: S603
        result = json.loads(file.read() or "null")  # None unless the sweep has finished: a program may end the process with code 0
    report, complaint = done.stdout.rstrip(), done.stderr.strip()
    failures = result["files"] if result is not None else []
    if done.returncode == VALID and result is not None:
        note_doubts(options, msgspec.convert(result["doubts"], list[Doubt]))
        return report
    if done.returncode == FAILED and failures:
        lines = [f"{reference} fails the crash sweep.", *report.splitlines()]
        raise PropertyFailedError(lines, Path(failures[0]), format_replay(Path(failures[0])))
    if done.returncode == UNKNOWN:
        raise UndecidedError(f"The result of the crash sweep of {reference} is unknown.\n{report}")
    if done.returncode == BAD_INPUT:
        raise UsageError(complaint)
    raise UndecidedError(f"The crash sweep of {reference} did not finish (exit code {done.returncode}).\n{report}\n{complaint}")


def _reference(target: object, check: Callable[..., object] | None, beside: Path | None) -> str:
    """Return the reference by which another process finds the target.

    Raises:
        UsageError: there is none.
    """
    if callable(target) and not isinstance(target, type):
        if check is None:
            raise UsageError("check_crashes() got a main function without a check function: call check_crashes(main, check)")
        (file, main_name), (other, check_name) = _definition(target), _definition(check)
        if file != other:
            raise UsageError(f"{main_name} is in {file} and {check_name} in {other}: define both in one file")
        return f"{short_path(file)}:{main_name},{check_name}"
    if check is not None:
        raise UsageError("check_crashes() takes a check function only with a main function: a script or a scenario has its own checks")
    if isinstance(target, type) and issubclass(target, Scenario):
        file, name = _definition(target)
        return f"{short_path(file)}:{name}" if target.__module__ == "__main__" else reference_to(target)
    if not isinstance(target, str | os.PathLike):
        raise UsageError(f"check_crashes() takes the path of a script, a Scenario class, or main and check functions, not {target!r}")
    text = str(os.fspath(target))
    path, colon, name = (text, "", "") if text.endswith(".py") else text.rpartition(":")
    if path.endswith(".py") and not Path(path).exists() and beside is not None and (beside / path).exists():
        return f"{short_path(beside / path)}{colon}{name}"
    return text


def _definition(thing: object) -> tuple[Path, str]:
    """Return the file and the name of a top-level function or class.

    Raises:
        UsageError: it is defined elsewhere, for example inside a test function.
    """
    module, name = sys.modules.get(getattr(thing, "__module__", "")), getattr(thing, "__qualname__", "")
    file = getattr(module, "__file__", None)
    if file is None or getattr(module, name, None) is not thing:
        raise UsageError(f"the sweep runs in a new process, which cannot find {name or thing!r}: define it at the top level of a file")
    return Path(file).absolute(), name
