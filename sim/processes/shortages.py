"""Recognize that the real machine has less of something than a process host is told, which is never the program's failure."""

import errno
import os
import resource
import shutil
import signal
from collections.abc import Iterator
from contextlib import contextmanager

from .errors import ServerError
from .folders import find_folders_root

__all__ = [
    "SHORTAGES",
    "SmallStackError",
    "check_death",
    "check_real_limits",
    "describe_shortage",
    "explaining_shortages",
    "has_high_descriptors",
]

SHORTAGES = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EMFILE, errno.ENFILE})
"""The errors of the real kernel that end a run.  `library/limits.c` reports those of the host's own calls."""

_MIB = 1 << 20
_STACK = 8 * _MIB
_ROOMY_LIMIT = 2048
"""This must match `library/lockstep.h`."""
_NEEDED = (
    (resource.RLIMIT_NOFILE, 520, "open files", "-n"),  # the library's descriptors have fixed numbers
    (resource.RLIMIT_FSIZE, _MIB // 2, "bytes in a file", "-f"),  # its shared memory is a file
)


class SmallStackError(Exception):
    """A process may have died only because the real machine limits its stack.  The message has the cause and the remedy."""


def has_high_descriptors() -> bool:
    """Return True if the real limit has room for the library's descriptors above the program's."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[1] >= _ROOMY_LIMIT


def check_real_limits() -> None:
    """Raise `ServerError` if a hard limit is too low for any process host."""
    for kind, needed, unit, option in _NEEDED:
        _, hard = resource.getrlimit(kind)
        if 0 <= hard < needed:
            problem = f"the real machine allows only {hard:,} {unit}, and the process hosts in {find_folders_root().parent} need {needed:,}"
            raise ServerError(f"{problem}: start Killpoint from a shell with a higher `ulimit {option}`")


def check_death(status: int) -> None:
    """Raise `OSError` or `SmallStackError` if a shortage has killed the process with this wait status, which then could not report it."""
    number = os.WTERMSIG(status)
    if number == signal.SIGXFSZ and resource.getrlimit(resource.RLIMIT_FSIZE)[1] != resource.RLIM_INFINITY:
        raise OSError(errno.EFBIG, "SIGXFSZ")
    if number == signal.SIGBUS and shutil.disk_usage(find_folders_root()).free < _MIB:  # a store to a mapped file
        raise OSError(errno.ENOSPC, "SIGBUS")
    if number == signal.SIGSEGV and 0 <= resource.getrlimit(resource.RLIMIT_STACK)[1] < _STACK:
        raise SmallStackError("a process got SIGSEGV, and the real machine allows less than 8 MiB of stack: raise `ulimit -s`")


def describe_shortage(number: int, place: str = "") -> str:
    """Return the cause and the remedy for one of `SHORTAGES`.  `place` is by default the parent of the hosts' folders."""
    folder = place or find_folders_root().parent
    if number == errno.EMFILE:
        return "the real machine allows too few open files: raise `ulimit -n`"
    if number == errno.ENFILE:
        return "the real machine has too many open files: use fewer jobs, or raise the sysctl fs.file-max"
    if number == errno.EFBIG:
        return f"the real machine limits the size of the files in the folder {folder}: raise `ulimit -f`"
    return f"the real folder {folder} is full ({os.strerror(number)}): free some space, or set TMPDIR to a larger file system"


@contextmanager
def explaining_shortages(host: str) -> Iterator[None]:
    """Raise `ServerError` for a shortage while a host is prepared, when there is no run to end."""
    try:
        yield
    except OSError as error:
        if error.errno is None or error.errno not in SHORTAGES:
            raise
        place = f"of {error.filename or 'temporary files or of the cache'}"
        raise ServerError(f"{host} could not be prepared, because {describe_shortage(error.errno, place)}") from None
