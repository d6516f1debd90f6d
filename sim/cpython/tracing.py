"""Find out whether a thread is executing a debugger's code rather than the program that the debugger has stopped.

A debugger runs on top of the program's stack, in one of two ways:

- Inside a callback of `sys.settrace`, `sys.setprofile` or `sys.monitoring`.  This covers prompts, conditional breakpoints and an IDE's
  evaluation of expressions.  CPython counts the nested callbacks of each thread, and that counter is read here.
- Inside a call that the program made, such as `breakpoint()`.  `sim/engines/debugging.py` marks the frame of that call.

Cost: one integer comparison while no debugger is active.
"""

import ctypes
import threading
from types import CodeType, FrameType

__all__ = ["Probe", "callback_depth"]


_thread_state = ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_Get", ctypes.pythonapi))
_enter_tracing = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyThreadState_EnterTracing", ctypes.pythonapi))
_leave_tracing = ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyThreadState_LeaveTracing", ctypes.pythonapi))

_SEARCHED = 128
"""The number of bytes at the start of a thread state that are searched for the counter."""
_INCREMENT = 7
"""The amount by which the search raises the counter.  No other field changes by exactly this much meanwhile."""


def _find_counter() -> int:
    """Return the offset of the `tracing` field of a thread state.  The offset differs between versions, so it is found by changing it."""
    state = _thread_state()
    fields = (ctypes.c_int * (_SEARCHED // ctypes.sizeof(ctypes.c_int))).from_address(state)
    before = fields[:]
    for _ in range(_INCREMENT):
        _enter_tracing(state)
    during = fields[:]
    for _ in range(_INCREMENT):
        _leave_tracing(state)
    (place,) = (place for place, (old, new) in enumerate(zip(before, during, strict=True)) if new == old + _INCREMENT)
    return place * ctypes.sizeof(ctypes.c_int)


_OFFSET = _find_counter()


class _Counters(threading.local):
    # There is no `__init__`, because a signal handler could interrupt it and then find the attribute missing.
    depth: ctypes.c_int | None = None


_counters = _Counters()


def _get_counter() -> ctypes.c_int:
    """Return a live view of the current thread's counter."""
    depth = _counters.depth
    if depth is None:
        depth = _counters.depth = ctypes.c_int.from_address(_thread_state() + _OFFSET)
    return depth


def callback_depth() -> int:
    """Return the number of trace, profile, monitoring and audit callbacks that the current thread is inside."""
    return _get_counter().value


class Probe:
    """Reports debugger activity in the thread that created it, for as long as that thread lives.

    Callbacks that were already open at creation do not count, so a world can be driven from a debugger's prompt.  No debugger is active
    while `depth.value == idle`.  Otherwise `is_active` decides.
    """

    __slots__ = ("_base", "_call", "depth", "idle")

    def __init__(self) -> None:
        self.depth = _get_counter()
        self.idle = self._base = self.depth.value
        # The frame is known by its address: a reference would keep the program's objects alive and delay their finalizers.
        self._call: tuple[int, CodeType, int | None] | None = None

    def mark(self, frame: FrameType, *, only_this_call: bool = False) -> None:
        """Treat everything as a debugger's code until `frame` returns, or until the call that it is making returns."""
        self._call = id(frame), frame.f_code, frame.f_lasti if only_this_call else None
        self.idle = -1

    def is_active(self, top: FrameType | None, *, own_callbacks: int = 0) -> bool:
        """Return True if a debugger is executing.  `top` is the thread's innermost frame.  `own_callbacks` are not a debugger's."""
        return self.depth.value > self._base + own_callbacks or self.in_marked_call(top)

    def in_marked_call(self, top: FrameType | None) -> bool:
        """Return True if the marked call is on the stack whose innermost frame is `top`."""
        call = self._call
        if call is None:
            return False
        address, code, instruction = call
        while top is not None and id(top) != address:
            top = top.f_back
        return top is not None and top.f_code is code and instruction in (None, top.f_lasti)

    def reset(self) -> None:
        """Forget the marked call, which has returned."""
        self._call, self.idle = None, self._base
