"""Recognize the frames and objects of the replacements, for tools that trace a host or read its stack."""

import sys
from _thread import LockType, RLock
from builtins import id  # noqa: A004  # the replacement for hosts is slower
from types import FrameType
from typing import Any

import trio

from ..base.frames import is_module, walk_frames
from ..cpython.operands import read_slot
from ..threaded.thread import SimThread
from ..trio_engine.delays import DelayedDeadlines
from .filesystem.files import HostFile
from .filesystem.host_files import HostFiles
from .network.host_socket import HostSocket
from .network.polling import Epoll
from .process.mutexes import HostLock
from .threaded import asyncio_api, jobs

__all__ = ["creates_thread_or_task", "handles_job", "is_lock", "is_lost_resource", "opens_file", "read_job", "submits_job", "within_sqlite"]

_LOCKS = (LockType, RLock, HostLock)
_CONSTRUCTORS = {id(vars(kind)["__init__"].__code__) for kind in (SimThread, asyncio_api.Task, trio.lowlevel.Task)}
_SUBMITTING = {id(jobs.slow_job.__code__): "function", id(DelayedDeadlines.slow_job.__code__): "call"}
_JOBS = {**_SUBMITTING, id(jobs._run_job.__code__): "function", id(DelayedDeadlines._run_job.__code__): "call"}
"""The functions that delay a job, by the address of their code, each with the parameter that holds the job's function."""


def is_lost_resource(value: Any) -> bool:
    """Return True for a thread that teardown has cut off, and for a host's open socket, poller or file, or its database connection."""
    kind = type(value)
    if kind is SimThread:
        return bool(value.unwinds)
    if issubclass(kind, HostSocket):
        return not value._closed
    if issubclass(kind, Epoll | HostFile):
        return not value.closed
    connections = sys.modules.get("killpoint.sim.sqlite.connections")  # it is a higher layer, and is loaded at its first use
    return connections is not None and issubclass(kind, connections.Connection)


def is_lock(value: object) -> bool:
    """Return True for a real or simulated lock of `threading`, without calling the program's code."""
    return issubclass(type(value), _LOCKS)


def creates_thread_or_task(frame: FrameType) -> bool:
    """Return True if a frame initializes a new thread or task, which is its first argument."""
    return id(frame.f_code) in _CONSTRUCTORS


def handles_job(frame: FrameType) -> bool:
    """Return True if a frame submits or runs a job of a worker thread."""
    return id(frame.f_code) in _JOBS


def submits_job(frame: FrameType) -> bool:
    """Return True if a frame submits a job."""
    return id(frame.f_code) in _SUBMITTING


def read_job(frame: FrameType) -> object:
    """Return the function of the job that a frame submits or runs."""
    code = frame.f_code
    return read_slot(frame, code.co_varnames.index(_JOBS[id(code)]))


def opens_file(frame: FrameType) -> bool:
    """Return True if a frame opens a simulated file."""
    return frame.f_code is HostFiles.open_path.__code__


def within_sqlite() -> bool:
    """Return True if the current stack includes a call into the simulator's SQLite support."""
    return any(is_module(frame.f_code.co_filename, "killpoint.sim.sqlite") for frame in walk_frames(sys._getframe(1)))
