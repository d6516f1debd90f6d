"""Locate one release of a server, from Debian or from conda-forge."""

import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import NamedTuple


class MissingError(Exception):
    """A release is not installed.  The message says how to install it."""


class Release(NamedTuple):
    """A release of a server.

    Attributes:
        package: The name of its package.
        version: Its version, or the first numbers of the version.
        program: The absolute path of Debian 12's executable, or the name of conda-forge's.
        extras: Packages of conda-forge that it needs and does not declare.
    """

    package: str
    version: str
    program: str
    extras: tuple[str, ...] = ()

    def locate(self, servers: Path) -> tuple[str, str]:
        """Return the executable and its full version.  Prefer `servers/PACKAGE-VERSION/bin` to the installed program.

        Raises:
            MissingError: No executable has this version.
        """
        prefix = servers.absolute() / f"{self.package}-{self.version}"
        own = prefix / "bin" / Path(self.program).name
        others = ""
        for path in filter(None, [shutil.which(str(own)), shutil.which(self.program)]):
            version = _read_version(path)
            if f"{version}.".startswith(f"{self.version}."):
                return path, version
            others += f" ({path} has version {version})"
        if Path(self.program).is_absolute():
            advice = f"run `apt install {self.package}` on Debian 12, or put the program at {own}"
        else:
            words = ["micromamba", "create", "-y", "-p", str(prefix), "-c", "conda-forge", f"{self.package}={self.version}", *self.extras]
            advice = f"run `{shlex.join(words)}`"
        raise MissingError(f"{self.package} {self.version} is missing{others}: {advice}")


def _read_version(path: str) -> str:
    try:
        output = subprocess.check_output([path, "--version"], text=True, errors="replace")
    except OSError, subprocess.CalledProcessError:
        return "unknown"
    number = re.search(r"\d+(\.\d+)+", output)
    return number[0] if number else "unknown"
