"""Call a plain script's `main`, or after a restart its `check`, in a process host.  `explore/crashes/process_script.py` reads the output.

The arguments are the script, its dotted name, that of its package or "", the names of the two functions, their loop, and the folders that
come first on the import path.
"""

import asyncio
import fcntl
import inspect
import json
import os
import sys
import threading
import time
import traceback
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

__all__ = ["PREFIX", "PRINTED"]

PREFIX = "killpoint-script "
PRINTED = ".killpoint-printed"
"""The file with the lines that `main` has printed.  Only a restarted host has it."""
_HIGH_DESCRIPTOR = 100
"""The outcome has its own descriptor, because the script may redirect its output.  A high number leaves the script its usual ones."""


def call(loop: str, function: Any, *arguments: object) -> object:
    """Call a function of the script, and await its result on trio or asyncio if necessary.  `sys.exit(0)` counts as a return."""

    async def wait() -> object:
        return await result

    try:
        result = function(*arguments)
        if not inspect.isawaitable(result):
            return result
        return import_module("trio").run(wait) if loop == "trio" else asyncio.run(wait())
    except SystemExit as error:
        if error.code not in (None, 0):
            raise
        return None


def execute(file: str, name: str, package: str) -> dict[str, Any]:
    """Run the script in a module that stays in `sys.modules`, where `pickle` looks for its classes."""
    module = sys.modules[name] = ModuleType(name)
    module.__file__, module.__package__ = file, package
    exec(compile(Path(file).read_bytes(), file, "exec", dont_inherit=True), vars(module))  # noqa: S102
    return vars(module)


def main() -> None:
    """Report the outcome in one line, and exit."""
    file, name, package, first, second, loop, *folders = sys.argv[1:]
    sys.argv[:] = [file]
    sys.path[:] = [*folders, *sys.path, str(Path(file).parent)]
    report = fcntl.fcntl(1, fcntl.F_DUPFD_CLOEXEC, _HIGH_DESCRIPTOR)
    sys.stdout.reconfigure(line_buffering=True)  # type: ignore[union-attr]  # a printed line is an acknowledgement
    printed = None
    if Path(PRINTED).exists():
        printed = json.loads(Path(PRINTED).read_bytes())
        Path(PRINTED).unlink()
    outcome: dict[str, object] = {}
    try:
        namespace = execute(file, name, package)
        if printed is None:
            call(loop, namespace[first])
            threading._shutdown()  # type: ignore[attr-defined]  # as Python does: end idle executors, and join all but daemons
        else:
            result = call(loop, namespace[second], *([printed] if inspect.signature(namespace[second]).parameters else []))
            outcome["result"] = result if isinstance(result, bool) else str(result or "")
    except (Exception, SystemExit) as error:  # `check` may report a failure with any exception
        if printed is None:
            raise
        frames = traceback.extract_tb(error.__traceback__)
        frame = next((each for each in reversed(frames) if each.filename == file), frames[-1])
        outcome["error"] = type(error).__name__, str(error), f"{frame.filename}:{frame.lineno} in {frame.name}"
    with suppress(AttributeError, OSError, ValueError):  # the script may have closed the stream, or put anything in its place
        sys.stdout.flush()
    with open(report, "wb", closefd=False) as stream:
        stream.write(f"{PREFIX}{json.dumps(outcome)}\n".encode())
    time.sleep(0.001)  # the host reaches its last kill point
    os._exit(0)  # daemon threads and exit handlers are not part of the script's work


if __name__ == "__main__":
    main()
