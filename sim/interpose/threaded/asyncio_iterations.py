"""Run the ordinary iterations of an asyncio loop with fewer calls than asyncio makes.

These functions work on the loop's own queue, heap and selector, and leave them as the stock methods would.  So any iteration can go to the
stock method instead, and the run stays the same.  That happens in debug mode, for subclasses, for replaced methods, and for rare
housekeeping.  Callbacks, their errors and transports always use asyncio's code.
"""

import asyncio
import selectors
import sys
from asyncio import base_events, events
from asyncio.selector_events import BaseSelectorEventLoop
from contextvars import copy_context
from heapq import heappop
from math import ceil, ulp
from select import POLLIN, POLLOUT
from time import monotonic
from typing import Any

from ...engines.busy_loops import CLOCK_READING
from ...threaded.blocking import repeat
from ...threaded.context import here
from ...threaded.thread import SimThread
from .epoll import ThreadEpoll

__all__ = ["call_soon", "find_stock", "has_plain_handles", "loop_time", "run_iteration", "run_stock_iteration"]


def find_stock(kind: Any, name: str) -> Any:
    """Return a method of the standard library.  If it was replaced before this import, return an object that equals no method."""
    method = getattr(kind, name)
    is_stock = getattr(method, "__globals__", None) is vars(sys.modules[kind.__module__])
    return method if is_stock else object()


_Base: Any = asyncio.BaseEventLoop
_Handle: Any = asyncio.Handle
_new = object.__new__

run_stock_iteration = _Base._run_once
_select = find_stock(selectors.DefaultSelector, "select")
_process_events = find_stock(BaseSelectorEventLoop, "_process_events")
_call_soon, _append_handle = find_stock(_Base, "call_soon"), find_stock(_Base, "_call_soon")
_init_handle = find_stock(_Handle, "__init__")

_HANDLE_SLOTS = {"__weakref__", "_args", "_callback", "_cancelled", "_context", "_loop", "_repr", "_source_traceback"}
_IS_KNOWN = set(_Handle.__slots__) == _HANDLE_SLOTS and run_stock_iteration is find_stock(_Base, "_run_once")
_FAST_LOOP: Any = asyncio.SelectorEventLoop if _IS_KNOWN else None
"""The only class of loops that gets fast iterations, or None if asyncio is not as expected."""
_LONGEST_POLL: int = vars(base_events)["MAXIMUM_SELECT_TIMEOUT"]
_FEW_TIMERS: int = vars(base_events)["_MIN_SCHEDULED_TIMER_HANDLES"]
_MANY_TIMERS = CLOCK_READING.free // 4
"""Each new timer reads the clock.  A program that starts this many is not in a busy loop."""
_CANCELLED_SHARE: float = vars(base_events)["_MIN_CANCELLED_TIMER_HANDLES_FRACTION"]


def loop_time(loop: Any) -> float:
    """Replace `loop.time`."""
    thread = here.thread
    if thread is None:
        return monotonic()
    if len(loop._scheduled) < _MANY_TIMERS:
        repeat(thread.engine.machine, CLOCK_READING)
    return thread.engine.clock.monotonic()


def run_iteration(thread: SimThread, loop: Any) -> None:
    """Wait until the loop has work, and run the callbacks that are ready then."""
    epoll = _find_epoll(loop)
    if epoll is None:
        run_stock_iteration(loop)
        return
    ready, timers = loop._ready, loop._scheduled
    # No other variable may hold a handle.  It would delay finalizers, and with them the closing of a dropped socket.
    while timers and timers[0]._cancelled:
        handle = heappop(timers)
        handle._scheduled = False
        loop._timer_cancelled_count -= 1
    seconds = None
    if ready or loop._stopping:
        seconds = 0.0
    elif timers:
        seconds = _round_timeout(timers[0]._when - thread.engine.clock.monotonic())
        if seconds is None:
            run_stock_iteration(loop)
            return
    try:
        found = epoll.wait(thread, seconds, len(loop._selector._fd_to_key) or 1)
    except InterruptedError:  # from a signal handler; selectors swallow it
        found = []
    for descriptor, mask in found:
        _queue_io(loop, descriptor, mask)
    if timers:
        now = thread.engine.clock.monotonic()
        horizon = now + loop._clock_resolution
        if horizon == now:  # the resolution was lost in rounding
            horizon += ulp(now)
        handle = None
        while timers and not timers[0]._when >= horizon:  # a deadline of NaN is due
            timers[0]._scheduled = False
            ready.append(heappop(timers))
    remaining = len(ready)
    while remaining:
        remaining -= 1
        handle = ready.popleft()
        if not handle._cancelled:
            handle._run()
    handle = None  # the traceback of a callback's exception can keep this frame


def _find_epoll(loop: Any) -> ThreadEpoll | None:
    """Return the loop's epoll object, or None if its next iteration needs the stock method."""
    if type(loop) is not _FAST_LOOP or loop._debug:
        return None
    try:
        if loop._selector.select.__func__ is not _select or loop._process_events.__func__ is not _process_events:
            return None
        if loop.time.__func__ is not loop_time:
            return None
    except AttributeError:  # the replacement is not a method
        return None
    if loop._timer_cancelled_count and _FEW_TIMERS < len(loop._scheduled) < loop._timer_cancelled_count / _CANCELLED_SHARE:
        return None  # the stock iteration rebuilds the heap
    epoll = getattr(loop._selector, "_selector", None)
    return epoll if type(epoll) is ThreadEpoll and not epoll.closed else None


def _round_timeout(seconds: float) -> float | None:
    """Round a wait up to epoll's milliseconds.  Return None if it is too long for one poll, or NaN."""
    if seconds <= 0:
        return 0.0
    if seconds <= _LONGEST_POLL:
        return ceil(seconds * 1000) * 0.001
    return None


def _queue_io(loop: Any, descriptor: int, mask: int) -> None:
    """Queue the callbacks for the `poll` events of a descriptor.  An error or a hang-up is for both the reader and the writer."""
    key = loop._selector._fd_to_key.get(descriptor)
    if key is None:
        return
    reader = key.data[0]
    if mask == POLLIN and reader is not None and not reader._cancelled:
        loop._ready.append(reader)
        return
    directions = key.events
    if mask == POLLIN:
        directions &= selectors.EVENT_READ
    elif mask == POLLOUT:
        directions &= selectors.EVENT_WRITE
    loop._process_events([(key, directions)])


def has_plain_handles(loop: Any) -> bool:
    """Return True if the constructor of a handle for this loop would only store its arguments."""
    return type(loop) is _FAST_LOOP and not loop._debug and _Handle.__init__ is _init_handle and events.Handle is _Handle


def call_soon(loop: Any, callback: Any, *args: Any, context: Any = None) -> Any:
    """Replace `loop.call_soon`."""
    is_replaced = _Base.call_soon is not _call_soon or type(loop)._call_soon is not _append_handle
    if is_replaced or not has_plain_handles(loop) or loop._closed:
        return _hide_frame(super(BaseSelectorEventLoop, loop).call_soon(callback, *args, context=context))
    handle = _new(_Handle)
    handle._loop, handle._context = loop, copy_context() if context is None else context
    handle._callback, handle._args = callback, args
    handle._source_traceback = handle._repr = None
    handle._cancelled = False
    loop._ready.append(handle)
    return handle


def _hide_frame(handle: Any) -> Any:
    """Remove `call_soon` from the stack that debug mode has recorded, so that the handle names the caller."""
    stack = getattr(handle, "_source_traceback", None)
    if stack and stack[-1].filename == __file__:
        stack.pop()
    return handle
