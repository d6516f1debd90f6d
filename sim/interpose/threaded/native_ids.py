"""The kernel's ids of a host's threads, on every engine.  As on Linux, the main thread's id is the process id."""

import _thread
import threading
from typing import TYPE_CHECKING, Any

from ...engines import host_threads
from ...engines.patches import Patch, for_hosts
from ...engines.process_state import state_of
from ...threaded.context import here
from ...threaded.thread import SimThread
from .. import current as running

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "find_native_id"]

_real_get_ident, _real_main_thread = _thread.get_ident, threading.main_thread


def find_native_id(machine: Machine, thread: SimThread | host_threads.HostThread | None) -> int:
    """Return the id of a thread, creating it on first use.  None stands for the thread of trio's event loop."""
    if thread is None or (isinstance(thread, SimThread) and thread is thread.engine.main):
        return machine.pid
    if thread.native_id is None:
        thread.native_id = state_of(machine).create_thread_id(machine.pid)
    return thread.native_id


def _get_native_id(machine: Machine) -> int:
    return find_native_id(machine, here.thread or host_threads.current())


def _read_native_id(public: Any) -> Any:
    """Simulate `Thread.native_id`.  A trio host sees the objects of real threads, whose ids would differ between runs."""
    machine = running.machine()
    if machine is not None and public is _real_main_thread():
        return machine.pid
    if machine is not None and public.ident == _real_get_ident() and public.is_alive():
        return _get_native_id(machine)
    return public._native_id


PATCHES = (
    Patch(threading, "get_native_id", _get_native_id, for_hosts),
    Patch(_thread, "get_native_id", _get_native_id, for_hosts),
    Patch(threading.Thread, "native_id", property(_read_native_id)),
)
