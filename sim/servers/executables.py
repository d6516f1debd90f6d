"""Find a server's executable, and start it with the preloaded library."""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path

from ..base.c_library import build_library
from .errors import ServerError
from .folders import find_server_user

__all__ = ["ProcessGroup", "build_preload", "find_executable", "read_version"]


@cache
def build_preload() -> Path:
    """Return the path of the library that is preloaded into servers."""
    return build_library(Path(__file__).with_name("lockstep.c"), "killpoint.servers")


def find_executable(variable: str, names: Sequence[str], elsewhere: Iterable[Path], advice: str) -> Path:
    """Return the executable that an environment variable names, or else the first of `names` on the path, or else of `elsewhere`.

    Raises:
        ServerError: There is none.  The message ends with `advice`.
    """
    chosen = os.environ.get(variable)
    if chosen:
        found = shutil.which(chosen)
        if found is None:
            raise ServerError(f"{variable} is {chosen!r}, which is not an executable: set it to the path of {names[0]}")
        return Path(found).absolute()
    for candidates in (names, elsewhere):
        for candidate in candidates:
            found = shutil.which(candidate)
            if found is not None:
                return Path(found).absolute()
    raise ServerError(f"{names[0]} was not found: {advice}, or set {variable} to its path")


@cache
def read_version(executable: Path) -> str:
    """Return the version number that a server prints, such as `15.4`.

    Raises:
        ServerError: The file is a script, or prints no version.
    """
    with executable.open("rb") as file:
        if file.read(4) != b"\x7fELF":
            raise ServerError(f"{executable} is a script, which cannot run in virtual time: use the executable that it starts")
    result = subprocess.run([executable, "--version"], capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
    number = re.search(r"\d+(\.\d+|[a-z]+\d*)+", result.stdout)
    if number is None:
        raise ServerError(f"`{executable} --version` printed no version, so reinstall it: {result.stdout}{result.stderr}".strip())
    return number[0]


class ProcessGroup:
    """A command that runs with the preloaded library, and all its descendants.

    The group holds the reading end of a pipe, its lifeline.  The kernel sends it SIGKILL when the other end closes, so it cannot outlive
    this process.

    Args:
        command: The executable and its arguments.
        folder: The working directory.
        log: The file for the output.
        variables: The environment variables for `lockstep.c`.
        descriptors: The descriptors to pass on, by the name of the variable that gets the number.
    """

    def __init__(
        self, command: Sequence[str], folder: Path, log: Path, variables: Mapping[str, int], descriptors: Mapping[str, int]
    ) -> None:
        lifeline, self._lifeline = os.pipe()
        try:
            # The library is passed as a descriptor, because the server's user may be unable to reach our cache.
            with build_preload().open("rb") as library, log.open("wb") as output:
                passed = {**descriptors, "LOCKSTEP_LIFELINE": lifeline, "LOCKSTEP_LIBRARY": library.fileno()}
                numbers = {**variables, **passed, "LOCKSTEP_USER": find_server_user() or 0}
                environment = {name: str(number) for name, number in numbers.items()}
                environment |= {"LD_PRELOAD": f"/proc/self/fd/{library.fileno()}", "TZ": "UTC"}
                if "LD_LIBRARY_PATH" in os.environ:
                    environment["LD_LIBRARY_PATH"] = os.environ["LD_LIBRARY_PATH"]
                self._process = subprocess.Popen(  # noqa: S603
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    cwd=folder,
                    env=environment,
                    pass_fds=list(passed.values()),
                    start_new_session=True,
                )
            self.pid = self._process.pid
            fcntl.fcntl(lifeline, fcntl.F_SETOWN, -self.pid)
            fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
        except BaseException:
            os.close(self._lifeline)
            raise
        finally:
            os.close(lifeline)

    def wait(self) -> int:
        """Wait for the command to end, kill what is left of the group, and return the exit status."""
        try:
            with suppress(ChildProcessError):
                os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOWAIT)
        finally:
            status = self.kill()
        return status

    def kill(self) -> int:
        """Kill the group, and return the command's exit status."""
        if self._process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)  # the leader has not been reaped, so the id is still ours
            self._process.wait()
            os.close(self._lifeline)
        return self._process.wait()
