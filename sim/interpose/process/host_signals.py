"""Simulated signals: those that a host's program sends to itself, its alarms in virtual time, and the SIGTERM of a graceful stop.

Handlers belong to one incarnation and run in the main thread.  If the main thread sends the signal itself, the handler runs at once.
Otherwise it interrupts the main thread's wait.  A signal without a handler has its default action from signal(7), which usually ends the
program.  That counts as a crash if the program sent the signal itself.  A signal that the main thread blocks stays pending.
"""

import _thread
import errno
import operator
import os
import signal
import sys
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from ...engines.host_errors import HostInterrupt
from ...engines.patches import Patch, for_hosts, patch_each
from ...threaded import blocking as threads
from ...threaded.context import here, stop_if_halted
from ...trio_engine.signals import defer_interrupt
from ..native import in_place
from .credentials import is_own_process

if TYPE_CHECKING:
    from ...machine import Machine
    from ...threaded.thread import SimThread

__all__ = ["PATCHES", "WAITS", "Signals", "die", "send_signal"]

_INTERVALS = {signal.ITIMER_REAL: signal.SIGALRM, signal.ITIMER_VIRTUAL: signal.SIGVTALRM, signal.ITIMER_PROF: signal.SIGPROF}
_IGNORED = (signal.SIGCHLD, signal.SIGURG, signal.SIGWINCH, signal.SIGCONT)
_STOPPING = (signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
_FIXED = (signal.SIGKILL, signal.SIGSTOP)
_RETRY_SECONDS = 0.01
"""The time between two attempts to interrupt a main thread that did not run the handler, for example because the host is paused."""


def _interrupt(number: int, _frame: object) -> None:
    """Replace `signal.default_int_handler` for hosts, and the handler that `trio.run` puts in its place for SIGINT."""
    if number == signal.SIGINT and here.thread is None and defer_interrupt():
        return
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
        self.masks: dict[object, set[int]] = {}
        """The blocked signals of each thread that has set them.  The key of the main thread is None."""
        self.pending: dict[int, Callable[[], None]] = {}
        """For each blocked signal that has arrived, the function that delivers it."""

    def give_to_waiter(self, number: int) -> bool:
        """Give a signal to a thread that waits for it in `sigwait`.  Return False if there is none."""
        for thread, accepted, received in self.waits:
            if number in accepted and not received:
                received.append(int(number))
                thread.wake()
                return True
        return False


def _signals_of(machine: Machine) -> Signals:
    signals: Signals | None = machine.signals
    if signals is None or signals.handle is not machine.handle:
        signals = machine.signals = Signals(machine.handle)
    return signals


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


def send_signal(machine: Machine, number: int, end_process: Callable[[], object]) -> None:
    """Send a signal to a host from outside.  If its action is to end the process, call `end_process`."""
    signals = _signals_of(machine)
    if signals.give_to_waiter(number):
        machine.world.schedule_timer(machine.world.now, machine, partial(machine.world.run, machine))
    elif number in signals.masks.get(None, ()):
        signals.pending[number] = partial(send_signal, machine, number, end_process)
    elif callable(_getsignal(machine, number)):
        _handle_in_main_thread(machine, number)
    elif _getsignal(machine, number) == signal.SIG_DFL:
        end_process()


def _raise(machine: Machine, number: int) -> None:
    """Deliver a signal that the program sends to itself."""
    handler, signals = _getsignal(machine, number), _signals_of(machine)
    if signals.give_to_waiter(number):
        return
    if number in signals.masks.get(None, ()):
        signals.pending[number] = partial(_raise, machine, number)
    elif callable(handler) and threads.in_main_thread():
        _call_handler(machine, number)
    elif callable(handler):
        _handle_in_main_thread(machine, number)
    elif handler == signal.SIG_DFL and number not in _IGNORED:
        if number in _STOPPING:
            machine.world.pause(machine)
            stop_if_halted()
        else:
            name = signal.Signals(number).name if number in set(signal.Signals) else f"signal {int(number)}"
            die(machine, f"the program sent itself {name}, for which it has no handler", 128 + int(number))


def _call_handler(machine: Machine, number: int) -> None:
    """Call the handler of a signal in the calling thread, if the signal still has one."""
    handler, signals = _getsignal(machine, number), _signals_of(machine)
    if not callable(handler):
        return
    if handler is signal.default_int_handler:
        handler = _interrupt
    wakeup = machine.kernel().sockets.get(signals.wakeup_descriptor) if here.thread is not None else None
    if wakeup is not None:
        wakeup.send(bytes([number]))  # this is how asyncio learns of a signal
    signals.handled += 1
    for thread in signals.paused:
        thread.wake()
    try:
        handler(int(number), sys._getframe(2))
    except HostInterrupt:
        raise
    except KeyboardInterrupt as error:  # it must not pass for the user's Ctrl-C
        raise HostInterrupt(*error.args).with_traceback(error.__traceback__) from None


def _handle_in_main_thread(machine: Machine, number: int) -> None:
    """Have the main thread call the handler of a signal as soon as it can."""
    world, handle = machine.world, machine.handle
    pending = True

    def call_once() -> None:
        nonlocal pending
        if pending:
            pending = False
            _call_handler(machine, number)

    def interrupt() -> None:
        if not pending or machine.handle is not handle or handle is None:
            return
        handle.engine.interrupt_main(call_once)
        world.run(machine)
        if pending:
            world.schedule_timer(world.now + _RETRY_SECONDS, machine, interrupt)

    # A timer runs between slices.  Right now the main thread may be in the middle of a system call.
    world.schedule_timer(world.now, machine, interrupt)


def _interrupt_main(machine: Machine, _real: object, number: int = signal.SIGINT, /) -> None:
    """Simulate `_thread.interrupt_main`, which does nothing for a signal without a handler."""
    if not callable(_getsignal(machine, operator.index(number))):
        return
    if threads.in_main_thread():
        _call_handler(machine, number)
    else:
        _handle_in_main_thread(machine, number)


def die(machine: Machine, why: str, status: int) -> NoReturn:
    """End the host's process at once, without cleanup.  This counts as a crash, unless it completes a graceful stop."""
    machine.world.exit_now(machine, why, status)
    stop_if_halted()
    raise SystemExit(status)


def _kill(machine: Machine, pid: int, number: int) -> None:
    """Simulate `os.kill`.  The host's own process is the only one."""
    if not is_own_process(machine, pid):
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
    if seconds:
        _start_timer(machine, which, float(seconds), float(interval))
    return before


def _getitimer(machine: Machine, which: int) -> tuple[float, float]:
    due, interval, _ = _signals_of(machine).timers.get(which, (0.0, 0.0, None))
    return (max(due - machine.clock.monotonic(), 1e-6) if due else 0.0), interval


def _start_timer(machine: Machine, which: int, seconds: float, interval: float) -> None:
    signals, mark = _signals_of(machine), object()
    due = machine.clock.monotonic() + seconds
    signals.timers[which] = due, interval, mark

    def ring() -> None:
        """Fire the timer.  This runs in the host's event loop."""
        if signals.timers.get(which, (0.0, 0.0, None))[2] is mark:
            del signals.timers[which]
            if interval:
                _start_timer(machine, which, interval, interval)
            _raise(machine, _INTERVALS[which])

    def later() -> None:
        if machine.handle is signals.handle and signals.timers.get(which, (0.0, 0.0, None))[2] is mark:
            assert machine.handle is not None
            machine.handle.engine.interrupt_main(ring)  # `trio.run` may have switched the engine since the timer was set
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


def _accept(machine: Machine, thread: SimThread, numbers: Iterable[int], seconds: float | None = None) -> int | None:
    """Wait for one of the signals, without calling its handler.  Return its number, or None after `seconds`."""
    if seconds is not None and seconds < 0:
        raise ValueError("timeout must be non-negative")
    signals, accepted = _signals_of(machine), set(map(_check_signal, numbers))
    waits = signals.waits
    received = sorted(accepted.intersection(signals.pending))[:1]
    if received:
        del signals.pending[received[0]]
    waits.append(wait := (thread, accepted, received))
    try:
        thread.wait_for(lambda: received, None if seconds is None else float(seconds))
    finally:
        waits.remove(wait)
    return received[0] if received else None


def _sigwait(machine: Machine, thread: SimThread, numbers: Iterable[int]) -> int:
    number = _accept(machine, thread, numbers)
    assert number is not None
    return _as_enum(number)


def _as_enum(number: int) -> int:
    return signal.Signals(number) if number in set(signal.Signals) else number


WAITS: dict[str, Callable[..., Any]] = {"pause": _pause, "sigwait": _sigwait}
"""The functions of `signal` that wait, by name.  Each takes the machine and the calling thread first."""

if sys.platform != "darwin":

    def _sigtimedwait(
        machine: Machine, thread: SimThread, numbers: Iterable[int], seconds: float | None = None
    ) -> signal.struct_siginfo | None:
        number = _accept(machine, thread, numbers, seconds)
        return None if number is None else signal.struct_siginfo((number, 0, 0, os.getpid(), 0, 0, 0))

    WAITS.update(sigwaitinfo=_sigtimedwait, sigtimedwait=_sigtimedwait)


def _nothing(_machine: Machine, *_: Any) -> None:
    """Ignore `signal.siginterrupt`, because signals never interrupt simulated system calls."""


def _mask(machine: Machine, how: int, mask: Iterable[int]) -> set[int]:
    """Simulate `signal.pthread_sigmask`.  Only the main thread's mask holds signals back, and other threads start with that mask."""
    signals, numbers = _signals_of(machine), set(map(_check_signal, mask)).difference(_FIXED)
    thread = None if threads.in_main_thread() else threads.current()
    before = signals.masks.get(thread, signals.masks.get(None, set()))
    masks: dict[int, set[int]] = {signal.SIG_BLOCK: before | numbers, signal.SIG_UNBLOCK: before - numbers, signal.SIG_SETMASK: numbers}
    if how not in masks:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    signals.masks[thread] = masks[how]
    for number in sorted(set(signals.pending).difference(signals.masks.get(None, ()))):
        signals.pending.pop(number)()
        stop_if_halted()
    return set(map(_as_enum, before))


def _list_pending(machine: Machine) -> set[int]:
    return set(map(_as_enum, _signals_of(machine).pending))


abort = partial(die, why="the program called os.abort()", status=128 + signal.SIGABRT)
"""The replacement for `os.abort`."""

_FUNCTIONS = {
    "signal": _signal,
    "getsignal": _getsignal,
    "pthread_kill": _pthread_kill,
    "alarm": _alarm,
    "setitimer": _setitimer,
    "getitimer": _getitimer,
    "set_wakeup_fd": _set_wakeup_fd,
    "siginterrupt": _nothing,
    "pthread_sigmask": _mask,
    "sigpending": _list_pending,
}
PATCHES = (
    *patch_each(signal, for_hosts, _FUNCTIONS),
    *patch_each(os, for_hosts, {"kill": _kill, "abort": abort}),
    # Another reference to these two would kill or interrupt the simulator without any audit event.
    Patch(signal, "raise_signal", lambda machine, _real, number: _raise(machine, number), in_place),
    Patch(_thread, "interrupt_main", _interrupt_main, in_place),
)
