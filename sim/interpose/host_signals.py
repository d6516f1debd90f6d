"""Simulated signals: those that a host's program sends to itself, and its alarms in virtual time.

Handlers belong to one incarnation.  `raise_signal` and `os.kill` call a handler at once.  An alarm calls it from the event loop, so it
cannot interrupt a blocking call.  A signal without a handler has its default action from signal(7), which usually ends the program and
counts as a crash.  There are no other processes to send signals.
"""

from __future__ import annotations

import errno
import os
import signal
import sys
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

import trio

from ..threaded.context import here, stop_if_halted
from . import threads
from .native import Native

if TYPE_CHECKING:
    from ..machine import Machine
    from ..threaded.thread import SimThread

__all__ = ["NATIVES", "REPLACED", "WAITS", "HostInterrupt", "Signals", "die"]

_INTERVALS = {signal.ITIMER_REAL: signal.SIGALRM, signal.ITIMER_VIRTUAL: signal.SIGVTALRM, signal.ITIMER_PROF: signal.SIGPROF}
_IGNORED = (signal.SIGCHLD, signal.SIGURG, signal.SIGWINCH, signal.SIGCONT)
_STOPPING = (signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
_FIXED = (signal.SIGKILL, signal.SIGSTOP)


class HostInterrupt(KeyboardInterrupt):
    """A SIGINT that a host sent to itself, as opposed to the user's Ctrl-C."""


def _interrupt(_number: int, _frame: object) -> NoReturn:
    """Replace `signal.default_int_handler` for hosts."""
    raise HostInterrupt


class Signals:
    """The signal handlers and interval timers of one incarnation."""

    def __init__(self, handle: object) -> None:
        self.handle = handle
        self.wakeup_descriptor = -1
        self.handlers: dict[int, Any] = {signal.SIGINT: signal.default_int_handler, signal.SIGPIPE: signal.SIG_IGN}
        self.timers: dict[int, tuple[float, float, object]] = {}
        """For each kind of timer: its due time on the host's clock, its interval, and a token that identifies this setting."""
        self.handled = 0
        """How often a handler was called."""
        self.paused: list[SimThread] = []
        self.waits: list[tuple[SimThread, set[int], list[int]]] = []
        """For each call of `sigwait`: the thread, the signals that it accepts, and a list for the one that it gets."""


def _signals_of(machine: Machine) -> Signals:
    if machine.signals is None or machine.signals.handle is not machine.handle:
        machine.signals = Signals(machine.handle)
    return machine.signals


def _check_signal(number: int) -> int:
    if not 0 < number < signal.NSIG:
        raise ValueError("signal number out of range")
    return int(number)


def _signal(machine: Machine, number: int, handler: Any) -> Any:
    """Simulate `signal.signal`."""
    if not threads.in_main_thread():
        raise ValueError("signal only works in main thread of the main interpreter")
    if handler not in (signal.SIG_IGN, signal.SIG_DFL) and not callable(handler):
        raise TypeError("signal handler must be signal.SIG_IGN, signal.SIG_DFL, or a callable object")
    if _check_signal(number) in _FIXED:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    before = _getsignal(machine, number)
    _signals_of(machine).handlers[int(number)] = handler
    return before


def _getsignal(machine: Machine, number: int) -> Any:
    return _signals_of(machine).handlers.get(_check_signal(number), signal.SIG_DFL)


def _raise(machine: Machine, number: int) -> None:
    """Deliver a signal to the program."""
    handler, signals = _getsignal(machine, number), _signals_of(machine)
    for thread, accepted, received in signals.waits:
        if number in accepted and not received:
            received.append(int(number))
            thread.wake()
            return
    if handler is signal.default_int_handler:
        handler = _interrupt
    if callable(handler):
        wakeup = machine.kernel().sockets.get(signals.wakeup_descriptor) if here.thread is not None else None
        if wakeup is not None:
            wakeup.send(bytes([number]))  # this is how asyncio learns of a signal
        signals.handled += 1
        for thread in signals.paused:
            thread.wake()
        handler(int(number), sys._getframe(1))
    elif handler == signal.SIG_DFL and number not in _IGNORED:
        if number in _STOPPING:
            machine.world.pause(machine)
            stop_if_halted()
        else:
            name = signal.Signals(number).name if number in set(signal.Signals) else f"signal {int(number)}"
            die(machine, f"the program sent itself {name}, for which it has no handler", 128 + int(number))


def die(machine: Machine, why: str, status: int) -> NoReturn:
    """End the host's process at once, without cleanup.  This counts as a crash, whatever the status."""
    machine.world.exit_now(machine, why)
    stop_if_halted()
    raise SystemExit(status)


def _kill(machine: Machine, pid: int, number: int) -> None:
    """Simulate `os.kill`.  The host's own process is the only one."""
    if pid not in (0, os.getpid()):
        raise ProcessLookupError(errno.ESRCH, os.strerror(errno.ESRCH))
    if number:
        _raise(machine, number)


def _pthread_kill(machine: Machine, _thread: int, number: int) -> None:
    """Simulate `signal.pthread_kill` by signalling the whole process."""
    if number:
        _raise(machine, number)


def _setitimer(machine: Machine, which: int, seconds: float, interval: float = 0.0) -> tuple[float, float]:
    """Simulate `signal.setitimer`.  Programs use no CPU time, so every kind of timer counts elapsed time."""
    if which not in _INTERVALS or seconds < 0 or interval < 0:
        raise signal.ItimerError(errno.EINVAL, os.strerror(errno.EINVAL))
    before = _getitimer(machine, which)
    _signals_of(machine).timers.pop(which, None)
    if seconds and here.thread is not None:
        _start_timer(machine, which, seconds, interval, here.thread.engine.interrupt_main)
    elif seconds:
        there = trio.lowlevel.current_trio_token
        token = there() if threads.current() is None else trio.from_thread.run_sync(there)
        _start_timer(machine, which, seconds, interval, token.run_sync_soon)
    return before


def _getitimer(machine: Machine, which: int) -> tuple[float, float]:
    due, interval, _ = _signals_of(machine).timers.get(which, (0.0, 0.0, None))
    return (max(due - machine.clock.monotonic(), 1e-6) if due else 0.0), interval


def _start_timer(machine: Machine, which: int, seconds: float, interval: float, run_soon: Callable[[Callable[[], None]], None]) -> None:
    signals, mark = _signals_of(machine), object()
    due = machine.clock.monotonic() + seconds
    signals.timers[which] = due, interval, mark

    def ring() -> None:
        """Fire the timer.  This runs in the host's event loop."""
        if signals.timers.get(which, (0.0, 0.0, None))[2] is mark:
            del signals.timers[which]
            if interval:
                _start_timer(machine, which, interval, interval, run_soon)
            _raise(machine, _INTERVALS[which])

    def later() -> None:
        if machine.handle is signals.handle and signals.timers.get(which, (0.0, 0.0, None))[2] is mark:
            run_soon(ring)
            machine.world.run(machine)

    machine.world.schedule_timer(machine.world.now + seconds / machine.clock.rate, machine, later)


def _alarm(machine: Machine, seconds: int) -> int:
    left, _ = _setitimer(machine, signal.ITIMER_REAL, float(seconds))
    return -int(-left // 1)


def _set_wakeup_fd(machine: Machine, descriptor: int, /, *, warn_on_full_buffer: bool = True) -> int:
    """Simulate `signal.set_wakeup_fd`."""
    signals = _signals_of(machine)
    before, signals.wakeup_descriptor = signals.wakeup_descriptor, descriptor
    return before


def _pause(machine: Machine, thread: SimThread) -> None:
    """Simulate `signal.pause`: wait until a handler has been called."""
    signals = _signals_of(machine)
    before = signals.handled
    signals.paused.append(thread)
    try:
        thread.wait_for(lambda: signals.handled != before, None)
    finally:
        signals.paused.remove(thread)


def _accept(machine: Machine, thread: SimThread, numbers: Iterable[int], seconds: float | None = None) -> Any:
    """Simulate `signal.sigtimedwait` and `sigwaitinfo`.  The signal's handler is not called."""
    if seconds is not None and seconds < 0:
        raise ValueError("timeout must be non-negative")
    waits = _signals_of(machine).waits
    received: list[int] = []
    waits.append(wait := (thread, set(map(_check_signal, numbers)), received))
    try:
        thread.wait_for(lambda: received, seconds)
    finally:
        waits.remove(wait)
    return signal.struct_siginfo((received[0], 0, 0, os.getpid(), 0, 0, 0)) if received else None


def _sigwait(machine: Machine, thread: SimThread, numbers: Iterable[int]) -> int:
    number: int = _accept(machine, thread, numbers).si_signo
    return signal.Signals(number) if number in set(signal.Signals) else number


WAITS: dict[str, Callable[..., Any]] = {"pause": _pause, "sigwait": _sigwait, "sigwaitinfo": _accept, "sigtimedwait": _accept}
"""The functions of `signal` that wait, by name.  Each takes the machine and the calling thread first."""


def _nothing(_machine: Machine, *_: Any) -> None:
    """Ignore `signal.siginterrupt`, because signals never interrupt simulated system calls."""


def _mask(_machine: Machine, _how: int, _mask: Any) -> set[int]:
    return set()


def _modules() -> tuple[tuple[Any, str, Callable[..., Any]], ...]:
    functions: dict[str, Callable[..., Any]] = {
        "signal": _signal,
        "getsignal": _getsignal,
        "pthread_kill": _pthread_kill,
        "alarm": _alarm,
        "setitimer": _setitimer,
        "getitimer": _getitimer,
        "set_wakeup_fd": _set_wakeup_fd,
        "siginterrupt": _nothing,
        "pthread_sigmask": _mask,
    }
    return (*((signal, name, function) for name, function in functions.items() if hasattr(signal, name)), (os, "kill", _kill))


REPLACED = _modules()
"""The replaced functions of `signal` and `os`, as (module, name, replacement)."""

NATIVES = (Native(signal.raise_signal, lambda machine, _real, number: _raise(machine, number)),)
"""`raise_signal` is patched in place.  An unpatched reference would kill the simulator without any audit event."""

abort = partial(die, why="the program called os.abort()", status=128 + signal.SIGABRT)
"""The replacement for `os.abort`."""
