"""Redirect the standard library for simulated threads.

These patches are installed after `activation/patching.py`, and only in a world with a threaded host.  trio worlds do not pay for them.
Each replacement calls the function that it replaced unless the caller is a simulated thread.
"""

import asyncio
import concurrent.futures
import select
import selectors
import ssl
from asyncio.selector_events import BaseSelectorEventLoop

import trio

from ...engines.patches import Patch, Toggle, patch_each
from ...threaded import locks, task_waits
from ...threaded.context import for_threads
from ..network import kqueue
from ..packages import uvloop_guard
from . import (
    asyncio_api,
    asyncio_delays,
    asyncio_dns,
    asyncio_iterations,
    asyncio_registrations,
    asyncio_sets,
    background_errors,
    loggers,
    pipes,
    polls,
    real_pollers,
    threading_api,
)
from .epoll import ThreadEpoll
from .tls import TlsSocket
from .trio_run import run_trio

__all__ = ["PATCHES"]

PATCHES: tuple[Patch | Toggle, ...] = (
    *threading_api.PATCHES,
    *asyncio_dns.PATCHES,
    *asyncio_registrations.PATCHES,
    *asyncio_sets.PATCHES,
    *locks.PATCHES,
    *task_waits.PATCHES,
    *pipes.PATCHES,
    *polls.PATCHES,
    *real_pollers.PATCHES,
    *loggers.PATCHES,
    *background_errors.PATCHES,
    *uvloop_guard.PATCHES,
    *patch_each(select, for_threads, {"epoll": ThreadEpoll}),
    Patch(trio, "run", run_trio, for_threads),
    Patch(ssl.SSLContext, "wrap_socket", lambda _thread, *args, **kwargs: TlsSocket(*args, **kwargs), for_threads),
    Patch(asyncio.BaseEventLoop, "create_future", asyncio_api.create_future),
    Patch(asyncio.BaseEventLoop, "time", asyncio_iterations.loop_time),
    Patch(asyncio.BaseEventLoop, "_run_once", asyncio_api.run_once),
    Patch(BaseSelectorEventLoop, "call_soon", asyncio_iterations.call_soon),
    Patch(asyncio.events, "TimerHandle", asyncio_api.TimerHandle),
    Patch(asyncio.CancelledError, "__init__", asyncio_delays.CancellationInit()),
    Patch(asyncio.tasks, "Task", asyncio_api.Task),
    *asyncio_api.patch_tasks(),
    Patch(vars(asyncio.tasks)["_GatheringFuture"], "__hash__", threading_api.hash_by_age),
    Patch(concurrent.futures.Future, "__hash__", threading_api.hash_by_age),
)
if hasattr(selectors, "EpollSelector"):
    PATCHES += (Patch(selectors.EpollSelector, "_selector_cls", ThreadEpoll, lambda real, ours: staticmethod(for_threads(real, ours))),)
if kqueue.SELECTOR is not None:
    PATCHES += (Patch(kqueue.SELECTOR, "__init__", lambda thread, self: kqueue.set_up_selector(self, ThreadEpoll(thread)), for_threads),)
