"""Run hosts for some virtual time, and read what they have printed."""

from killpoint import Scenario, Schedule
from killpoint.sim.session import run

REAL_LIBC = """
import ctypes, os
def real(name):
    libc = ctypes.CDLL("libc.so.6")
    libc.dlvsym.restype = ctypes.c_void_p
    version = b"GLIBC_2.2.5" if os.uname().machine == "x86_64" else b"GLIBC_2.17"
    return ctypes.CFUNCTYPE(ctypes.c_int)(libc.dlvsym(ctypes.c_void_p(libc._handle), name.encode(), version))
"""
"""The source of `real`, which returns a function of the C library itself, and not the preloaded one."""


def declare(hosts, seconds=5.0, **attributes):
    return type("Hosts", (Scenario,), {"hosts": hosts, "clients": 1, "run_for": seconds, "calm": 0.1, **attributes})


def play(hosts, *actions, seed=0, seconds=5.0, persistence="posix", **attributes):
    return run(Schedule("hosts", seed, actions, budget="unlimited", persistence=persistence), declare(hosts, seconds, **attributes))


def printed(record, host=None):
    """Return the lines of the standard output, after checking that nothing has failed."""
    assert record.status == "valid", (record.verdicts, [line.text for line in record.logs])
    return [line.text for line in record.logs if line.level == "print" and host in (None, line.host)]
