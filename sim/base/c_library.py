"""Compile the C files that ship with Killpoint, on first use, into the user's cache.

This keeps the wheel pure Python.  A library is named by a hash of its source and the platform, and appears under that name atomically, so
any number of processes and versions of Killpoint can share the cache.  Call these functions outside hosts: they use real files.
"""

import hashlib
import os
import shlex
import shutil
import stat
import subprocess
import sys
import tempfile
from pathlib import Path

from .user_errors import AuthorError

__all__ = ["BuildError", "build_library", "find_cache_folder", "list_macros"]

_FLAGS = ("-O2", "-shared", "-fPIC", "-U_FORTIFY_SOURCE")
_MORE_FLAGS = "KILLPOINT_CFLAGS"
"""The variable with more flags, such as those for warnings and sanitizers."""
_COMPILERS = ("cc", "gcc", "clang")


class BuildError(AuthorError):
    """A C library cannot be built on this machine.  The message says what to install."""


def build_library(source: Path, purpose: str = "this feature") -> Path:
    """Return the path of the shared library for one C file or a folder of them, and compile it if it is not in the cache.

    `purpose` is the subject of error messages, such as "killpoint.servers".

    Raises:
        BuildError: The platform is not Linux with glibc, there is no compiler, or the compiler fails.
    """
    platform = _describe_platform(purpose)
    files = sorted(source.glob("*.[ch]")) if source.is_dir() else [source]
    flags = (*_FLAGS, *shlex.split(os.environ.get(_MORE_FLAGS, "")))
    key = hashlib.sha256(b"".join(map(Path.read_bytes, files)) + repr((platform, flags)).encode()).hexdigest()[:16]
    library = find_cache_folder("libraries") / f"{source.stem}-{key}.so"
    if not library.exists():
        _compile([*flags, *(str(file) for file in files if file.suffix == ".c")], library, purpose)
    return library


def list_macros(header: str) -> str:
    """Return the `#define` lines of a system header.

    Raises:
        BuildError: There is no compiler.
    """
    command = [*_find_compiler("this report"), "-E", "-dM", "-include", header, "-x", "c", os.devnull]
    return subprocess.run(command, capture_output=True, text=True, errors="replace", check=False).stdout  # noqa: S603


def find_cache_folder(name: str) -> Path:
    """Return a folder of Killpoint's cache that only this user can write to, and create it if necessary.

    A user without a writable home, as in many containers, gets a private folder in the temporary directory.

    Raises:
        BuildError: There is no such folder.
    """
    home = os.environ.get("XDG_CACHE_HOME", "")
    if not Path(home).is_absolute():
        home = os.path.expanduser("~/.cache")  # noqa: PTH111  # Path.expanduser raises for a user without a home
    for root in (Path(home, "killpoint"), Path(tempfile.gettempdir(), f"killpoint-cache-{os.geteuid()}")):
        if root.is_absolute() and _make_private(root) and _make_private(root / name):
            return root / name
    raise BuildError(f"Killpoint cannot keep a private cache in {home}: set XDG_CACHE_HOME to a folder that only you can write to")


def _make_private(folder: Path) -> bool:
    """Create a folder if it is missing.  Return True if this user can write to it, and no other user can change or replace it."""
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        own, parent = folder.lstat(), folder.parent.stat()
    except OSError:
        return False
    if parent.st_mode & stat.S_IWOTH and not parent.st_mode & stat.S_ISVTX:
        return False
    if own.st_uid != os.geteuid() or own.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        return False
    return os.access(folder, os.W_OK)


def _describe_platform(purpose: str) -> str:
    """Return the processor and the version of glibc."""
    try:
        glibc = os.confstr("CS_GNU_LIBC_VERSION")
    except ValueError, OSError:
        glibc = None
    if sys.platform != "linux" or not glibc:
        raise BuildError(f"{purpose} needs Linux with glibc: run the tests in a Debian or Ubuntu container, such as Docker's python image")
    return f"{os.uname().machine} {glibc}"


def _find_compiler(purpose: str) -> list[str]:
    """Return the command in `CC`, or else the first compiler on the path."""
    for command in (shlex.split(os.environ.get("CC", "")), *([name] for name in _COMPILERS)):
        if command and shutil.which(command[0]):
            return command
    raise BuildError(f"{purpose} needs a C compiler once, to build a small library: install one, as with `apt install gcc libc6-dev`")


def _compile(arguments: list[str], library: Path, purpose: str) -> None:
    compiler = _find_compiler(purpose)
    with tempfile.TemporaryDirectory(dir=library.parent) as folder:
        output = Path(folder, library.name)
        command = [*compiler, *arguments, "-o", str(output), "-ldl", "-pthread"]
        result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False)  # noqa: S603
        if result.returncode or not output.exists():
            advice = "install the C library's headers, as with `apt install gcc libc6-dev`"
            raise BuildError(f"{purpose} needs a small library, which {compiler[0]} could not compile: {advice}\n{result.stderr[-1000:]}")
        output.chmod(0o755)
        output.replace(library)
