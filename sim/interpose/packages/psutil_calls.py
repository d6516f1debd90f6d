"""Redirect the C functions of psutil that take a process id.  A host's id may also belong to a real process, which they would change."""

import errno
import os
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from ...engines.patches import Toggle
from ...engines.refused_calls import note_refusal
from .. import current as running
from .private_names import PrivateNames

__all__ = ["PATCHES", "PRIVATE_NAMES", "adapt_psutil"]

_OF_PROCESSES = tuple(f"proc_{name}_{verb}" for name in ("ioprio", "cpu_affinity") for verb in ("get", "set"))
PRIVATE_NAMES = (PrivateNames("psutil", "7.2.2", "psutil._psutil_linux", ("proc_priority_get", "proc_priority_set", *_OF_PROCESSES)),)

_MODULES = ("psutil._psutil_linux", "psutil._psutil_osx", "psutil._psutil_posix")


def _get_priority(pid: int) -> int:
    return os.getpriority(os.PRIO_PROCESS, pid)


def _set_priority(pid: int, niceness: int) -> None:
    os.setpriority(os.PRIO_PROCESS, pid, niceness)


def _refuse_io_priority(*_: int) -> None:
    raise note_refusal(
        OSError(errno.ENOSYS, "a simulated host has no I/O priorities; leave out the call of ionice in the test"), "psutil.Process.ionice"
    )


_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "proc_priority_get": _get_priority,
    "proc_priority_set": _set_priority,
    "getpriority": _get_priority,  # the names in older versions of psutil
    "setpriority": _set_priority,
    "proc_ioprio_get": lambda _pid: (0, 0),
    "proc_ioprio_set": _refuse_io_priority,
}

if sys.platform == "linux":

    def _get_affinity(pid: int) -> list[int]:
        return sorted(os.sched_getaffinity(pid))

    def _set_affinity(pid: int, processors: list[int]) -> None:
        os.sched_setaffinity(pid, processors)

    _FUNCTIONS.update(proc_cpu_affinity_get=_get_affinity, proc_cpu_affinity_set=_set_affinity)


def _dispatch(real: Callable[..., Any], simulated: Callable[..., Any], *args: Any) -> Any:
    return real(*args) if running.machine() is None else simulated(*args)


def _list_namespaces() -> list[dict[str, Any]]:
    return [vars(sys.modules[name]) for name in _MODULES if sys.modules.get(name) is not None]


def adapt_psutil() -> None:
    """Replace the functions if psutil is imported.  A host can import it at any time, so call this whenever it looks into `/proc`."""
    for namespace in _list_namespaces():
        for name, simulated in _FUNCTIONS.items():
            if name in namespace and not isinstance(namespace[name], partial):
                namespace[name] = partial(_dispatch, namespace[name], simulated)


def _restore_psutil() -> None:
    """Undo `adapt_psutil`."""
    for namespace in _list_namespaces():
        for name in _FUNCTIONS:
            if isinstance(namespace.get(name), partial):
                namespace[name] = namespace[name].args[0]


PATCHES = (Toggle(adapt_psutil, _restore_psutil),)
