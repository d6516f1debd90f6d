"""Resolve names in the thread of an asyncio loop.

asyncio would start an executor, and a search would then look for data races in a program that has no threads of its own.  A lookup still
behaves like a job: it takes two iterations of the loop, can be cancelled, and has a job's timing noise.  Only a lookup that blocks,
because of a fault, goes to the executor.
"""

import asyncio
import socket
import sys
from asyncio.selector_events import BaseSelectorEventLoop
from collections.abc import Callable
from typing import Any

import outcome

from ...engines.deadlines import locate_caller
from ...engines.delays import DelaySource
from ...engines.patches import Patch
from ...threaded import blocking
from ...threaded.context import here
from ...threaded.thread import SimThread
from ..current import machine_of
from ..network import dns
from .asyncio_delays import list_loop_deadlines, list_main_sleep

__all__ = ["PATCHES"]

_STOCK = dict(vars(asyncio.BaseEventLoop))
_RESOLVERS = {patch.name: patch for patch in dns.PATCHES}


async def _getaddrinfo(loop: Any, host: Any, port: Any, *, family: int = 0, type: int = 0, proto: int = 0, flags: int = 0) -> Any:  # noqa: A002
    thread = here.thread
    if thread is None or _needs_executor(loop, "getaddrinfo"):
        return await super(BaseSelectorEventLoop, loop).getaddrinfo(host, port, family=family, type=type, proto=proto, flags=flags)
    resolve = loop._getaddrinfo_debug if loop._debug else socket.getaddrinfo
    return await _look_up(thread, loop, resolve, host, port, family, type, proto, flags)


async def _getnameinfo(loop: Any, sockaddr: Any, flags: int = 0) -> Any:
    thread = here.thread
    if thread is None or _needs_executor(loop, "getnameinfo"):
        return await super(BaseSelectorEventLoop, loop).getnameinfo(sockaddr, flags)
    return await _look_up(thread, loop, socket.getnameinfo, sockaddr, flags)


def _needs_executor(loop: Any, name: str) -> bool:
    """Return True if the program could notice that the lookup does not run in the executor."""
    if loop._default_executor is not None or loop._executor_shutdown_called:  # a full pool delays lookups, and a closed one refuses them
        return True
    if getattr(loop.run_in_executor, "__func__", None) is not _STOCK["run_in_executor"]:
        return True
    if getattr(asyncio.BaseEventLoop, name) is not _STOCK[name]:
        return True
    return getattr(socket, name) is not _RESOLVERS[name].replacement  # the program's own resolver may block


async def _look_up(thread: SimThread, loop: Any, resolve: Callable[..., Any], *arguments: object) -> Any:
    delays = thread.engine.machine.delays
    where = "" if delays is None else locate_caller(sys._getframe())
    started = loop.create_future()
    loop.call_soon(_wake, started)
    await started
    if delays is not None:
        await _wait_out(loop, delays, delays.choose_duration(where))
        overrun = delays.choose_overrun(loop.time(), lambda: list_loop_deadlines(loop) + list_main_sleep(thread))
        await _wait_out(loop, delays, overrun)
        await _wait_out(loop, delays, delays.choose_duration(where))
    machine = machine_of(thread.engine)
    if machine.world.resolver.would_wait(machine):
        return await loop.run_in_executor(None, resolve, *arguments)
    with machine.world.resolver.defer_waits() as waits:  # an outage can begin at this very lookup
        result = outcome.capture(resolve, *arguments)
    for seconds in waits:
        await loop.run_in_executor(None, blocking.block, machine, seconds)
    return result.unwrap()


async def _wait_out(loop: Any, delays: DelaySource, seconds: float) -> None:
    """Suspend the calling task for a delay.  `asyncio.sleep` would count as a margin of the program, which limits forced timeouts."""
    now = loop.time()
    end = now + seconds
    while (until := delays.next_check(now, end)) is not None:
        elapsed = loop.create_future()
        timer = loop.call_at(until, _wake, elapsed)
        try:
            await elapsed
        finally:
            timer.cancel()
        now = until


def _wake(future: asyncio.Future[None]) -> None:
    if not future.cancelled():
        future.set_result(None)


# These go into a subclass, so that they do not replace a mock that a test has put into `BaseEventLoop`.
PATCHES = (Patch(BaseSelectorEventLoop, "getaddrinfo", _getaddrinfo), Patch(BaseSelectorEventLoop, "getnameinfo", _getnameinfo))
