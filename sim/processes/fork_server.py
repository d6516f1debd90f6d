"""Start programs with the preloaded library.

A **fork server** is a program that has been loaded, and has stopped before it did anything that depends on a host.  Each start of a host is a
fork of it.  `library/start.c` is the other side.
"""

import _socket
import fcntl
import os
import select
import signal
import socket
import struct
import subprocess
import tempfile
from collections import OrderedDict
from collections.abc import Callable, Hashable, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import IO
from weakref import finalize

from ..base.c_library import build_library
from ..devices.clock import EPOCH
from .errors import ServerError
from .folders import find_folders_root, find_server_user
from .protocol import Flag
from .shortages import check_real_limits
from .traps import can_trap_calls

__all__ = ["ForkServer", "HostGroup", "build_preload", "find_fork_server", "run_tool"]

_START, _REAP = range(2)
_REQUEST = struct.Struct("5q256s")
_ANSWER = struct.Struct("q")
_MOST_KEPT = 16
"""The number of fork servers that wait for later runs."""


@cache
def build_preload() -> Path:
    """Return the path of the preloaded library."""
    return build_library(Path(__file__).with_name("library"), "a process host")


def _arm_lifeline(lifeline: int, group: int) -> None:
    """Let the kernel kill a process group when the writing end of a pipe closes.  The group thus cannot outlive this process."""
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, -group)
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)


def _launch(
    command: Sequence[str], env: Mapping[str, str], folder: Path, output: IO[bytes], descriptors: Mapping[str, int]
) -> tuple[subprocess.Popen[bytes], int]:
    """Start a command with the library, in a new process group.  Return it, and the writing end of its lifeline."""
    check_real_limits()
    lifeline, kept = os.pipe()
    try:
        # The library is passed as a descriptor, because a server's user may be unable to reach our cache.
        with build_preload().open("rb") as library:
            passed = {**descriptors, "LOCKSTEP_LIFELINE": lifeline, "LOCKSTEP_LIBRARY": library.fileno()}
            variables = {"TZ": "UTC", "LOCKSTEP_WALL": str(int(EPOCH)), **env, "LD_PRELOAD": f"/proc/self/fd/{library.fileno()}"}
            variables |= {name: f"{number:06}" for name, number in passed.items()}
            if "LD_LIBRARY_PATH" in os.environ:
                variables.setdefault("LD_LIBRARY_PATH", os.environ["LD_LIBRARY_PATH"])
            process = subprocess.Popen(  # noqa: S603
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=folder,
                env=variables,
                pass_fds=list(passed.values()),
                start_new_session=True,
                umask=0o022,
            )
        _arm_lifeline(lifeline, process.pid)
    except BaseException:
        os.close(kept)
        raise
    finally:
        os.close(lifeline)
    return process, kept


def _stop(owner: int, process: subprocess.Popen[bytes], lifeline: int) -> None:
    if os.getpid() == owner:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # the leader has not been reaped, so the id is still ours
        process.wait()
        os.close(lifeline)


def _read_output(output: IO[bytes]) -> str:
    output.seek(0)
    return output.read().decode(errors="replace")


def run_tool(command: Sequence[str], folder: Path, wall: float) -> tuple[int, str]:
    """Run a server's tool with fixed entropy, while the clock stands at the Unix time `wall`.  Return its exit status and output."""
    env = {"LOCKSTEP_WALL": str(int(wall)), "LOCKSTEP_USER": str(find_server_user() or 0)}
    with tempfile.TemporaryFile() as output:
        process, lifeline = _launch(command, env, folder, output, {})
        try:
            process.wait()
        finally:
            _stop(os.getpid(), process, lifeline)
        return process.returncode, _read_output(output)


class ForkServer:
    """A loaded program.  Creating this object waits until it is ready, or has ended.

    Args:
        command: The executable and its arguments.
        env: The environment variables.
        is_app: Whether the command is the zygote of an app.  Otherwise it is a server, which stops before its `main`.

    Attributes:
        close: Ends the fork server.  It also ends when nothing refers to it.
        early_output: The output of a command that has ended instead of getting ready, or else None.
        unshared: Why a zygote has not imported all modules that `preload="all"` asks for, or "".
    """

    unshared = ""

    def __init__(self, command: Sequence[str], env: Mapping[str, str], *, is_app: bool = False) -> None:
        self.flags = Flag.IS_APP if is_app else Flag(0)
        if is_app and can_trap_calls():
            self.flags |= Flag.TRAPS_CALLS
        user = None if is_app else find_server_user()
        env = {**env, "LOCKSTEP_FLAGS": str(int(self.flags)), "LOCKSTEP_USER": str(user or 0)}
        self._control, theirs = _socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._control.setblocking(True)  # whatever the default timeout is
        self._unanswered = 1
        with tempfile.TemporaryFile() as output:
            with ExitStack() as passed:
                passed.callback(theirs.close)
                descriptors = {"LOCKSTEP_CONTROL": theirs.fileno()}
                if is_app:
                    folders = descriptors["LOCKSTEP_FOLDERS"] = os.open(find_folders_root(), os.O_PATH)
                    passed.callback(os.close, folders)
                process, lifeline = _launch(command, env, Path("/"), output, descriptors)
            self._process = process
            finalize(self, self._control.close)
            self.close = finalize(self, _stop, os.getpid(), process, lifeline)
            self.early_output = None if self._await_answer() is not None else _read_output(output)

    @property
    def is_alive(self) -> bool:
        """False if the program has ended, or something has killed it."""
        return self.early_output is None and self._process.poll() is None

    def _await_answer(self) -> int | None:
        """Return the answer to the latest request.  An interrupt may have left earlier ones unread."""
        data = b""
        while self._unanswered:
            with suppress(ConnectionError):
                data = self._control.recv(_ANSWER.size)
            self._unanswered -= 1
        return _ANSWER.unpack(data)[0] if data else None

    def request(
        self, kind: int, value: int, fields: tuple[int | bytes, ...] = (0, 0, 0, b""), descriptors: Sequence[int] = ()
    ) -> int | None:
        """Send a request, and return its answer or None if the fork server has ended."""
        attached = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack(f"{len(descriptors)}i", *descriptors))] if descriptors else []
        try:
            self._control.sendmsg([_REQUEST.pack(kind, value, *fields)], attached, socket.MSG_NOSIGNAL)
        except OSError:
            return None
        self._unanswered += 1
        return self._await_answer()


@cache
def _list_servers(_pid: int) -> OrderedDict[Hashable, ForkServer]:
    """Return the fork servers of one process, the least recently used first.  A forked process gets its own."""
    return OrderedDict()


def find_fork_server(key: Hashable, create: Callable[[], ForkServer]) -> ForkServer:
    """Return the fork server for `key`, and call `create` if there is none.  One ends when neither this cache nor a host refers to it."""
    servers = _list_servers(os.getpid())
    if key not in servers or not servers[key].is_alive:
        servers[key] = create()
    servers.move_to_end(key)
    if len(servers) > _MOST_KEPT:
        servers.popitem(last=False)
    return servers[key]


class HostGroup:
    """The real process group of one start of a host.

    Args:
        server: The fork server.
        root: The host's folder.
        name: The host's name.
        seed: The seed of its entropy, below 2**63.
        real_start: The real Unix time at which the folder was restored.
        flags: The options to add to the fork server's.
        listing_seed: The seed for the order of names in its folders, below 2**63.

    Attributes:
        pid: The real id of the first process and of the group.
        channel: The channel of its first thread.  The caller closes it.
        poller: The poller of that thread.  The caller closes it.
        pipes: The reading ends of the standard output, the standard error and the notes.

    Raises:
        ServerError: The fork has failed.
    """

    def __init__(self, server: ForkServer, root: Path, name: str, seed: int, real_start: int, flags: Flag, *, listing_seed: int) -> None:
        self._server = server
        self._status: int | None = None
        self.channel, theirs = _socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with ExitStack() as passed:
            passed.callback(theirs.close)
            self.poller = os.dup(passed.enter_context(select.epoll()).fileno())
            pipes = [os.pipe() for _ in range(3)]
            lifeline, self._lifeline = os.pipe()
            descriptors = [os.open(root, os.O_PATH), *(writing for _, writing in pipes), lifeline]
            for descriptor in descriptors:
                passed.callback(os.close, descriptor)
            self.pipes = [reading for reading, _ in pipes]
            fields = server.flags | flags, real_start, listing_seed, name.encode()
            pid = server.request(_START, seed, fields, [theirs.fileno(), self.poller, *descriptors])
            if pid is None or pid < 0:
                reason = "its fork server has ended" if pid is None else os.strerror(-pid)
                raise ServerError(f"the first process of {name} could not be started: {reason}")
            self.pid = pid
            _arm_lifeline(lifeline, pid)

    def kill(self) -> int:
        """Kill all processes and wait for them.  Return the exit status of the first, or the negative number of its signal."""
        if self._status is None:
            self._status = -signal.SIGKILL
            os.close(self._lifeline)
            if self._server.is_alive:
                with suppress(ProcessLookupError):
                    os.killpg(self.pid, signal.SIGKILL)  # the leader has not been reaped, so the id is still ours
                status = self._server.request(_REAP, self.pid)
                if status is not None:
                    self._status = os.waitstatus_to_exitcode(status)
        return self._status

    def close(self) -> None:
        """Kill all processes, and close the pipes."""
        self.kill()
        while self.pipes:
            os.close(self.pipes.pop())
