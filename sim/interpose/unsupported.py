"""Reject features that a simulated host lacks, such as its own threads and child processes, with a clear error."""

from __future__ import annotations

import atexit
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

import trio

from ..runtime.trio_parts import from_thread_run, from_thread_run_sync
from . import host_signals

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["IGNORED", "REFUSED", "exit_now"]


def _make_refusal(what: str) -> Callable[..., NoReturn]:
    def refuse(machine: Machine, *_: Any, **__: Any) -> NoReturn:
        raise RuntimeError(f"{machine.name} is a simulated host: it has no {what}")

    return refuse


_THREADS = "threads of its own under trio; use trio.to_thread.run_sync, or make the program a plain `def main(host)`"
_PROCESSES = "other processes"
_PAIRS = "pairs of sockets under trio; use trio.testing.memory_stream_pair, or call asyncio.run from a plain `def main(host)`"


def exit_now(machine: Machine, status: int = 0) -> NoReturn:
    """Simulate `os._exit`: end the host's process without cleanup.  This counts as a crash, whatever the status."""
    host_signals.die(machine, f"the program called os._exit({status})", status)


def _modules() -> list[tuple[Any, str, Callable[..., Any]]]:
    names = [(threading, name, _make_refusal(_THREADS)) for name in ("_start_new_thread", "_start_joinable_thread")]
    names += [(subprocess, "_fork_exec", _make_refusal(_PROCESSES))]
    names += [(os, name, _make_refusal(_PROCESSES)) for name in ("fork", "forkpty", "system", "posix_spawn", "posix_spawnp", "killpg")]
    names += [(os, name, _make_refusal(_PROCESSES)) for name in ("execv", "execve")]
    names += [(signal, name, _make_refusal("signals to wait for")) for name in ("pause", "sigwait", "sigwaitinfo", "sigtimedwait")]
    names += [(os, name, _make_refusal("named pipes and devices")) for name in ("mkfifo", "mknod")]
    names += [(socket, "socketpair", _make_refusal(_PAIRS))]
    return [(module, name, refusal) for module, name, refusal in names if hasattr(module, name)]


REFUSED = tuple(_modules())
"""The functions that raise an error in a host, as (module, name, replacement)."""


def _no_exit(_machine: Machine, function: Any = None, *_: Any, **__: Any) -> Any:
    return function


IGNORED = (
    (atexit, "register", _no_exit),
    (atexit, "unregister", _no_exit),
    (trio.from_thread, "run", from_thread_run),
    (trio.from_thread, "run_sync", from_thread_run_sync),
)
"""Further replacements: `atexit` callbacks are ignored, and `trio.from_thread` uses the host's event loop."""
