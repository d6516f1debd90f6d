"""The clocks, entropy, user and configuration files that libpq sees: the host's, and never the real machine's."""

import ctypes
import errno
import os
import struct
from collections.abc import Callable
from pathlib import Path

from ....engines.process_state import state_of
from ....engines.refused_calls import advise_host, note_refusal
from ....kernel.errors import raise_errno
from ....threaded.context import as_real_thread
from ... import current as running
from .hooks import Call, Simulated, write_memory
from .state import keep_string

__all__ = ["CLOCKS", "FUNCTIONS"]

_TIME = struct.Struct("qq")  # seconds, and their fraction
_USER = struct.Struct("PPIIPPP")  # name, password, user id, group id, full name, home, shell
_POINTER = struct.Struct("P")
_CLOCK_REALTIME = 0
_GSS_NO_CREDENTIALS = 7 << 16


def _gettimeofday(call: Call, output: int) -> int:
    write_memory(output, _TIME.pack(*divmod(round(call.machine.clock.wall() * 10**6), 10**6)))
    return 0


def _clock_gettime(call: Call, clock: int, output: int) -> int:
    seconds = call.machine.clock.wall() if clock == _CLOCK_REALTIME else call.machine.clock.monotonic()
    write_memory(output, _TIME.pack(*divmod(round(seconds * 10**9), 10**9)))
    return 0


def _time(call: Call, output: int) -> int:
    seconds = int(call.machine.clock.wall())
    if output:
        write_memory(output, struct.pack("q", seconds))
    return seconds


def _fill_with_entropy(call: Call, buffer: int, size: int) -> int:
    write_memory(buffer, call.machine.entropy.randbytes(size))
    return 1


def _getpwuid_r(call: Call, user: int, entry: int, _buffer: int, _size: int, output: int) -> int:
    """Describe a user.  libpq takes the default user name and the home folder from here."""
    name = f"user{user}".encode() if user else b"root"
    strings = [keep_string(call.machine, value) for value in (name, b"x", name, b"/", b"/bin/sh")]
    write_memory(entry, _USER.pack(*strings[:2], user % 2**32, user % 2**32, *strings[2:]))
    write_memory(output, _POINTER.pack(entry))
    return 0


def _create_memory_file() -> int:
    """Return a real descriptor.  Builds of Python for an old glibc, such as conda's, lack `os.memfd_create`."""
    descriptor: int = ctypes.CDLL(None, use_errno=True).memfd_create(b"killpoint", 0)
    if descriptor < 0:
        raise_errno(ctypes.get_errno())
    return descriptor


def _call_on_copy(path: int, call_real: Callable[[int], int]) -> int:
    """Copy a file of the host into memory, and pass the copy's path to a function of the C library."""
    file = Path(os.fsdecode(ctypes.string_at(path)))
    mode = file.stat().st_mode
    data = file.read_bytes()
    with as_real_thread(), running.outside(), open(_create_memory_file(), "wb") as copy:
        copy.write(data)
        copy.flush()
        os.fchmod(copy.fileno(), mode & 0o777)  # libpq ignores a password file that others can read
        name = ctypes.create_string_buffer(f"/proc/self/fd/{copy.fileno()}".encode())
        return call_real(ctypes.addressof(name))


def _stat(call: Call, path: int, output: int) -> int:
    return _call_on_copy(path, lambda copy: call.call_real(copy, output))


def _versioned_stat(call: Call, version: int, path: int, output: int) -> int:
    """Serve `stat` for a libpq that was built with glibc before 2.33."""
    return _call_on_copy(path, lambda copy: call.call_real(version, copy, output))


def _fopen(call: Call, path: int, mode: int) -> int:
    if set(ctypes.string_at(mode)) & set(b"wa+"):
        advice = advise_host("run the program with killpoint.app(..., process=True)")
        message = f"libpq can only read the files of a simulated host; {advice}"
        raise note_refusal(OSError(errno.EROFS, message), "writing a file in libpq")
    return _call_on_copy(path, lambda copy: call.call_real(copy, mode))


def _find_no_credentials(_call: Call, minor_status: int) -> int:
    """Report that the host has no Kerberos ticket, so that `gssencmode=prefer` connects without encryption."""
    write_memory(minor_status, bytes(4))
    return _GSS_NO_CREDENTIALS


CLOCKS = {
    "gettimeofday": Simulated(_gettimeofday, "p", always=True),
    "clock_gettime": Simulated(_clock_gettime, "ip", always=True),
    "time": Simulated(_time, "p", always=True),
}

FUNCTIONS = {
    "RAND_status": Simulated(lambda _call: 1, "", failure=0, always=True),
    "RAND_bytes": Simulated(_fill_with_entropy, "pi", failure=0),
    "getpid": Simulated(lambda _call: os.getpid(), "", always=True),
    "geteuid": Simulated(lambda call: state_of(call.machine).user.effective, "", always=True),
    "getpwuid_r": Simulated(_getpwuid_r, "ipppp", failure=errno.EIO),
    "stat": Simulated(_stat, "pp"),
    "stat64": Simulated(_stat, "pp"),
    "__xstat": Simulated(_versioned_stat, "ipp"),
    "__xstat64": Simulated(_versioned_stat, "ipp"),
    "fopen": Simulated(_fopen, "pp", failure=0),
    "fopen64": Simulated(_fopen, "pp", failure=0),
    "gss_acquire_cred": Simulated(_find_no_credentials, "p", failure=_GSS_NO_CREDENTIALS, always=True),
}
"""The other functions that libpq imports."""
