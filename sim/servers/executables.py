"""Find a server's executable and its version."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Sequence
from functools import cache
from pathlib import Path

from ..processes.errors import ServerError

__all__ = ["find_executable", "read_version"]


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
