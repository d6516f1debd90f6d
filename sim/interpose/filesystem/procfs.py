"""The part of `/proc` that psutil reads, for the one process of a host; see proc(5).

Ids, threads, descriptors and the uptime describe the simulated process.  Memory is constant, and all counters stay 0.
`os.getloadavg` and `resource.getrusage` agree with these files.
"""

import os
import resource
import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from ...engines.patches import Patch
from ...engines.process_state import state_of
from ...fs.generated import GeneratedDirectory, Tree
from ...fs.nodes import BLOCK
from ...threaded.context import here
from ..native import in_place

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "create_proc"]

_TOTAL_KIB, _FREE_KIB, _RESIDENT_KIB, _VIRTUAL_KIB = 8 << 20, 6 << 20, 64 << 10, 256 << 10
_PAGE_KIB = BLOCK // 1024
_TICKS = 100
"""Clock ticks per second."""

_NAME = "python"
_STAT_FIELDS = 52
_UNUSED_MEMORY = ("Buffers", "Cached", "Active", "Inactive", "Shmem", "Slab", "SReclaimable", "SwapTotal", "SwapFree")
_IO_COUNTERS = ("rchar", "wchar", "syscr", "syscw", "read_bytes", "write_bytes", "cancelled_write_bytes")
_INTERFACES = (
    "Inter-|   Receive                                                |  Transmit\n"
    " face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed\n"
    f"    lo:{' 0' * 16}\n"
    f"  eth0:{' 0' * 16}\n"
)


def create_proc(machine: Machine) -> GeneratedDirectory:
    """Return the directory `/proc` of the running incarnation."""
    running_for = machine.clock.wall() - machine.began
    started = max(round((machine.clock.monotonic() - running_for) * _TICKS), 0)  # psutil identifies a process by this, so it is fixed
    return GeneratedDirectory(machine.disk.root, "proc", partial(_list_machine, machine, started), partial(_list_alias, machine, started))


def _list_alias(machine: Machine, started: int) -> Tree:
    """Return the entry of the real process that the host stands for.  A `psutil.Process` from import time looks for it."""
    identity = state_of(machine).identity
    if identity is None:
        return {}
    if identity.started is not None:
        started = identity.started
    return {str(identity.pid): _list_process(machine, identity.pid, started)}


def _list_machine(machine: Machine, started: int) -> Tree:
    pid = str(os.getpid())
    return {
        "cpuinfo": _describe_processors,
        "diskstats": lambda: "",
        "loadavg": lambda: f"0.00 0.00 0.00 1/{_count_threads()} {pid}\n",
        "meminfo": _describe_memory,
        "net": {"dev": lambda: _INTERFACES},
        "self": pid,
        "stat": partial(_describe_kernel, machine),
        "uptime": lambda: f"{machine.clock.monotonic():.2f} 0.00\n",
        "vmstat": lambda: "pswpin 0\npswpout 0\n",
        pid: _list_process(machine, os.getpid(), started),
    }


def _list_process(machine: Machine, pid: int, started: int) -> Tree:
    files = machine.files
    descriptors = {str(number): "/dev/null" for number in range(3)}
    if machine.stack is not None:
        descriptors |= {str(number): f"socket:[{each.inode}]" for number, each in machine.stack.descriptors.open.items()}
    descriptors |= {str(number): f"/{file.path}" for number, file in files.open.items()}
    return {
        "cmdline": lambda: "".join(f"{word}\0" for word in _list_arguments(machine)),
        "comm": lambda: f"{_NAME}\n",
        "cwd": f"/{files.directory.path()}",
        "exe": sys.executable,
        "fd": descriptors,
        "fdinfo": {str(number): partial("pos:\t{0.position}\nflags:\t0{0.flags:o}\n".format, file) for number, file in files.open.items()},
        "io": lambda: "".join(f"{name}: 0\n" for name in _IO_COUNTERS),
        "smaps_rollup": lambda: "[rollup]\n" + _format_sizes(dict.fromkeys(("Rss", "Pss", "Private_Dirty"), _RESIDENT_KIB)),
        "stat": partial(_describe_process, machine, pid, started),
        "statm": lambda: f"{_VIRTUAL_KIB // _PAGE_KIB} {_RESIDENT_KIB // _PAGE_KIB} 0 0 0 0 0\n",
        "status": partial(_describe_status, machine, pid),
    }


def _list_arguments(machine: Machine) -> list[str]:
    """Return the command line.  Only an app has its own `sys.argv`, and the real one depends on the command that runs the simulation."""
    return [_NAME, *sys.argv] if machine.files.is_app else [_NAME]


def _count_threads() -> int:
    thread = here.thread
    return 1 if thread is None else sum(not each.done for each in thread.engine.threads)


def _format_sizes(sizes: dict[str, int]) -> str:
    return "".join(f"{name}:\t{size} kB\n" for name, size in sizes.items())


def _describe_memory() -> str:
    return _format_sizes({"MemTotal": _TOTAL_KIB, "MemFree": _FREE_KIB, "MemAvailable": _FREE_KIB} | dict.fromkeys(_UNUSED_MEMORY, 0))


def _describe_processors() -> str:
    count = os.cpu_count() or 1
    return "".join(f"processor\t: {number}\ncpu MHz\t\t: 2000.000\nphysical id\t: 0\ncpu cores\t: {count}\n\n" for number in range(count))


def _describe_kernel(machine: Machine) -> str:
    names = ["cpu ", *(f"cpu{number}" for number in range(os.cpu_count() or 1))]
    booted = round(machine.clock.wall() - machine.clock.monotonic())
    return "".join(f"{name}{' 0' * 10}\n" for name in names) + f"intr 0\nctxt 0\nbtime {booted}\nsoftirq 0\n"


def _describe_process(machine: Machine, pid: int, started: int) -> str:
    state = state_of(machine)
    fields = {1: pid, 2: f"({_NAME})", 3: "R", 4: os.getppid(), 5: state.process_group, 6: state.session}
    fields |= {18: 20 + state.niceness, 19: state.niceness, 20: _count_threads(), 22: started}
    fields |= {23: _VIRTUAL_KIB * 1024, 24: _RESIDENT_KIB // _PAGE_KIB}
    return " ".join(str(fields.get(number, 0)) for number in range(1, _STAT_FIELDS + 1)) + "\n"


def _describe_status(machine: Machine, pid: int) -> str:
    state = state_of(machine)
    fields = {"Name": _NAME, "State": "R (running)", "Tgid": pid, "Pid": pid, "PPid": os.getppid()}
    for name, ids in (("Uid", state.user), ("Gid", state.group)):
        fields[name] = "\t".join(map(str, (*ids, ids.effective)))
    fields |= {"Threads": _count_threads(), "voluntary_ctxt_switches": 0, "nonvoluntary_ctxt_switches": 0}
    sizes = {"VmPeak": _VIRTUAL_KIB, "VmSize": _VIRTUAL_KIB, "VmHWM": _RESIDENT_KIB, "VmRSS": _RESIDENT_KIB}
    return "".join(f"{name}:\t{value}\n" for name, value in fields.items()) + _format_sizes(sizes)


def _get_load(machine: Machine, real: Callable[[], Any]) -> Any:
    return (0.0, 0.0, 0.0) if machine.world.event_log.repeatable else real()


def _get_usage(machine: Machine, real: Callable[[int], Any], who: int) -> Any:
    usage = real(who)  # raises the error for a bad argument
    if not machine.world.event_log.repeatable:
        return usage
    resident = 0 if who == resource.RUSAGE_CHILDREN else _RESIDENT_KIB
    return resource.struct_rusage((0.0, 0.0, resident, *[0] * (len(usage) - 3)))


PATCHES = (Patch(os, "getloadavg", _get_load, in_place), Patch(resource, "getrusage", _get_usage, in_place))
"""Celery's heartbeats contain the load, for example."""
