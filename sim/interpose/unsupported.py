"""Reject features that a simulated host lacks, such as its own threads and child processes, with a clear error."""

from __future__ import annotations

import atexit
import errno
import inspect
import multiprocessing.connection
import multiprocessing.process
import multiprocessing.util
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, NoReturn

import trio

from ..frames import is_installed, is_program
from ..fs.process import files_of
from ..runtime.trio_parts import from_thread_run, from_thread_run_sync
from . import current as running
from . import host_signals

if TYPE_CHECKING:
    from types import FrameType

    from ..machine import Machine

__all__ = ["IGNORED", "REFUSED", "describe_caller", "exit_now", "refuse_trio_run"]

_REAL_PATH = tuple(os.get_exec_path())


def describe_caller() -> str:
    """Return ` (file:line)` for the innermost frame of the user's own code.  Fall back to an installed package, and then to ""."""
    places = []
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if is_program(frame.f_code.co_filename):
            places.append(f" ({frame.f_code.co_filename}:{frame.f_lineno})")
        frame = frame.f_back
    own = (place for place in places if not is_installed(place))
    return next(own, places[0] if places else "")


def _make_refusal(what: str) -> Callable[..., NoReturn]:
    def refuse(machine: Machine, *_: Any, **__: Any) -> NoReturn:
        raise RuntimeError(f"{machine.name} is a simulated host: it has no {what}{describe_caller()}")

    return refuse


_THREADS = "threads of its own under trio; use trio.to_thread.run_sync, or make the program a plain `def main(host)`"
_PROCESSES = "other processes; use a thread, run the other program as a host of its own, or replace this call in the test"
_PAIRS = "pairs of sockets under trio; use trio.testing.memory_stream_pair, or call asyncio.run from a plain `def main(host)`"


_refuse_process = _make_refusal(_PROCESSES)


def _exists(machine: Machine, path: str) -> bool:
    """Return True if a path exists on the simulated disk or on the real one, which has the programs that are installed."""
    try:
        files_of(machine).find(path)
    except OSError:
        with running.outside():
            return os.path.exists(path)  # noqa: PTH110
    return True


def _start_program(machine: Machine, program: Any, folders: Iterable[str]) -> NoReturn:
    """Refuse to start a program.  Raise `FileNotFoundError` instead if it is in none of `folders`, because then no process would start."""
    if not isinstance(program, int):
        name = os.fsdecode(program)
        if not name or not any(_exists(machine, os.path.join(folder, name)) for folder in folders):  # noqa: PTH118
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), os.fspath(program))
    _refuse_process(machine)


def _folders_to_search(program: Any, env: Any = None, cwd: Any = None) -> tuple[str, ...]:
    return (os.fsdecode(cwd or ""),) if "/" in os.fsdecode(program) else (*os.get_exec_path(env), *_REAL_PATH)


_POPEN = inspect.signature(subprocess.Popen.__init__)


def _popen(machine: Machine, *args: Any, **kwargs: Any) -> NoReturn:
    given = _POPEN.bind(*args, **kwargs).arguments
    if given.get("shell"):
        _refuse_process(machine)
    command = given["args"]
    program = given.get("executable") or (command if isinstance(command, str | bytes | os.PathLike) else list(command)[0])  # noqa: RUF015
    _start_program(machine, program, _folders_to_search(program, given.get("env"), given.get("cwd")))


def _execute(machine: Machine, path: Any, *_: Any, **__: Any) -> NoReturn:
    _start_program(machine, path, ("",))


def _execute_from_path(machine: Machine, file: Any, *_: Any, **__: Any) -> NoReturn:
    _start_program(machine, file, _folders_to_search(file))


def refuse_trio_run(*_: Any, **__: Any) -> NoReturn:
    """Reject `trio.run` in a simulated thread.  Only the world can drive a trio loop."""
    advice = 'make its `async def` function the program of the host, or the target of killpoint.app("module:function")'
    raise RuntimeError(f"trio.run cannot be called on a simulated host{describe_caller()}; {advice}")


def exit_now(machine: Machine, status: int = 0) -> NoReturn:
    """Simulate `os._exit`: end the host's process without cleanup.  This counts as a crash, whatever the status."""
    host_signals.die(machine, f"the program called os._exit({status})", status)


def _modules() -> list[tuple[Any, str, Callable[..., Any]]]:
    names: list[tuple[Any, str, Callable[..., Any]]] = []
    names += [(threading, name, _make_refusal(_THREADS)) for name in ("_start_new_thread", "_start_joinable_thread")]
    names += [(subprocess.Popen, "__init__", _popen), (subprocess, "_fork_exec", _refuse_process)]
    names += [(multiprocessing.process.BaseProcess, "start", _refuse_process), (multiprocessing.util, "spawnv_passfds", _refuse_process)]
    names += [(multiprocessing.connection, "Pipe", _refuse_process)]
    names += [(os, name, _refuse_process) for name in ("fork", "forkpty", "system", "killpg")]
    names += [(os, name, _execute) for name in ("execv", "execve", "posix_spawn")]
    names += [(os, name, _execute_from_path) for name in ("execvp", "execvpe", "posix_spawnp")]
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
