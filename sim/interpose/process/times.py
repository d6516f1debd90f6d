"""Redirect `time` and `datetime` to the host's virtual clocks, in UTC.

`datetime.now` and `datetime.utcnow` read the system clock in C.  Each lookup of such a method creates a new function object, so they are
replaced in the class while a world is driven.  Function objects that were looked up earlier, such as a dataclass's `default_factory`, are
patched permanently.  Callers outside hosts still get the real time.

`today` calls `time.time` and needs no patch, except for `date.today` itself.
"""

import gc
import logging
import os
import sys
import time
from collections.abc import Callable, Iterable
from datetime import UTC, date, datetime, tzinfo
from functools import partial
from inspect import isbuiltin
from types import BuiltinFunctionType
from typing import TYPE_CHECKING, Any

from ...base.frames import is_simulator
from ...base.subclasses import list_subclasses
from ...cpython.objects import TypeMethods
from ...engines.busy_loops import CLOCK_READING
from ...engines.patches import Patch, Real, Toggle, for_hosts
from ...threaded import blocking as threads
from ...threaded.timeouts import check_timeout
from .. import current as running
from .. import escapes
from ..native import Native
from ..packages.time_travel import list_originals, unless_travelling, watch_travels

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["DATETIME", "NATIVES", "PATCHES", "Dates", "Zone", "rebind", "uses_dates", "wall_clock"]


_IMPORTER = sys.modules["_frozen_importlib"]
_NANO = 1_000_000_000
_WALL = (time.CLOCK_REALTIME, *((5, 8, 11) if sys.platform == "linux" else ()))
"""The ids of wall clocks.  Linux adds CLOCK_REALTIME_COARSE, CLOCK_REALTIME_ALARM and CLOCK_TAI, which has no leap seconds here."""
_PROCESSOR = (time.CLOCK_PROCESS_CPUTIME_ID, time.CLOCK_THREAD_CPUTIME_ID)

_log_readings: list[None] = []
"""Has an item for each reading that `logging` is making.  Unlike a counter, a list is safe among real threads."""


class _TimeForLogging:
    """The module `time` as `logging` sees it.  It announces its readings, so that other readings need not inspect the stack."""

    def __getattr__(self, name: str) -> Any:
        value = getattr(time, name)
        return partial(_read_for_logging, value) if name in ("time", "time_ns") else value


def _read_for_logging(read: Callable[[], float]) -> float:
    _log_readings.append(None)
    try:
        return read()
    finally:
        _log_readings.pop()


def _read_wall(machine: Machine, _real: Real | None = None) -> float:
    """Read the wall clock.  Log records and imports do not advance it, because they depend on the log level and on earlier runs."""
    if (_log_readings or _IMPORTER._module_locks) and _is_logging_or_importing():
        return machine.clock.wall()
    return machine.clock.read_distinct()


def _is_logging_or_importing() -> bool:
    """Return True if `logging` or the import of a shared module is calling.  This is slow, because frames raise audit events."""
    caller = sys._getframe(2)
    while caller.f_back is not None and is_simulator(caller.f_code.co_filename):
        caller = caller.f_back
    if caller.f_globals is vars(logging):
        return True
    return bool(_IMPORTER._module_locks) and escapes.is_importing_shared_module(caller)


def _wall_ns(machine: Machine, _real: Real) -> int:
    return machine.clock.nanoseconds("wall", _read_wall(machine))


def _monotonic(machine: Machine, _real: Real) -> float:
    if not _IMPORTER._module_locks:  # an import depends on earlier runs, and holds a real lock
        threads.repeat(machine, CLOCK_READING)
    return machine.clock.monotonic()


def _monotonic_ns(machine: Machine, real: Real) -> int:
    return machine.clock.nanoseconds("monotonic", _monotonic(machine, real))


def _processor(machine: Machine, _real: Real) -> float:
    return machine.clock.processor()


def _processor_ns(machine: Machine, _real: Real) -> int:
    return machine.clock.nanoseconds("processor", machine.clock.processor())


def _times(machine: Machine) -> os.times_result:
    return os.times_result((machine.clock.processor(), 0.0, 0.0, 0.0, machine.clock.monotonic()))


def _sleep(machine: Machine, real: Real, seconds: Any) -> None:
    """Simulate `time.sleep`.  See `threads.block`."""
    if isinstance(seconds, int | float) and seconds < 0:
        real(seconds)  # raises the error
    threads.block(machine, check_timeout(seconds))


def _clock_gettime(machine: Machine, real: Real, clock: int) -> float:
    return _read_wall(machine) if clock in _WALL else machine.clock.other(real, clock, processor=clock in _PROCESSOR)


def _clock_gettime_ns(machine: Machine, real: Real, clock: int) -> int:
    return _wall_ns(machine, real) if clock in _WALL else int(machine.clock.other(real, clock, _NANO, processor=clock in _PROCESSOR))


def _find_thread_clock(_machine: Machine, _real: Real, _thread: int) -> int:
    """Simulate `pthread_getcpuclockid`, which would use a simulated thread's id as a pointer.  All threads share one processor clock."""
    return time.CLOCK_THREAD_CPUTIME_ID


def _time_tuple(machine: Machine, real: Real, seconds: float | None = None) -> Any:
    """Simulate `gmtime`, `localtime` or `ctime`, with the host's clock as the default time."""
    return real(machine.clock.wall() if seconds is None else seconds)


def _asctime(machine: Machine, real: Real, *moment: Any) -> str:
    return str(real(*(moment or (time.localtime(),))))


def _strftime(machine: Machine, real: Real, form: str, *moment: Any) -> str:
    return str(real(form, *(moment or (time.localtime(),))))


DATETIME = sys.modules[datetime.__module__]

_DATETIME_CLASS = (datetime,)
"""The real class.  freezegun replaces every global of every module that refers to it directly."""
_DATE_CLASS = (date,)
"""The same for `date`, whose `today` reads the system clock in C."""

_real = {name: vars(datetime)[name] for name in ("now", "utcnow")}


def _now(machine: Any, kind: type[datetime], zone: tzinfo | None = None) -> datetime:
    return kind.fromtimestamp(_read_wall(machine), zone)


def _utcnow(machine: Any, kind: type[datetime]) -> datetime:
    return kind.fromtimestamp(_read_wall(machine), UTC).replace(tzinfo=None)


_SIMULATED: dict[str, Callable[..., datetime]] = {"now": _now, "utcnow": _utcnow}


class Dates(TypeMethods):
    """A patch for `datetime.now` and `datetime.utcnow`."""

    def __init__(self, caller: Callable[[], Any] = running.machine) -> None:
        def now(cls: type[datetime], tz: tzinfo | None = None) -> Any:
            """Simulate `datetime.now`."""
            machine = caller()
            return _real["now"].__get__(None, cls)(tz) if machine is None else _now(machine, cls, tz)

        def utcnow(cls: type[datetime]) -> Any:
            """Simulate `datetime.utcnow`."""
            machine = caller()
            return _real["utcnow"].__get__(None, cls)() if machine is None else _utcnow(machine, cls)

        super().__init__(*_DATETIME_CLASS, {"now": classmethod(now), "utcnow": classmethod(utcnow)})


def _today(kind: type[date], *_: object) -> date:
    return kind.fromtimestamp(time.time())


def _patch_today(kind: type[date]) -> TypeMethods:
    """Return a patch that makes `date.today` call `time.time`."""

    def today(cls: type[date]) -> date:
        """Simulate `date.today`."""
        return _today(cls)

    return TypeMethods(kind, {"today": classmethod(today)})


def uses_dates(values: Iterable[object]) -> bool:
    """Return True if a module with these globals may have references for `rebind`."""
    return any(value is DATETIME or value is DATETIME.datetime or value is DATETIME.date for value in values)


def rebind(caller: Callable[[], Any] = running.machine) -> None:
    """Patch all existing references to `datetime.now`, `datetime.utcnow` and `date.today`."""
    for thing in gc.get_referrers(*list_subclasses(*_DATETIME_CLASS), *_DATE_CLASS):
        if type(thing) is BuiltinFunctionType and (simulated := _find_simulated(thing.__self__, thing.__name__)):
            native = Native(thing, simulated, unless_travelling(caller))
            native.replace()
            _kept.append(native)


def _find_simulated(kind: Any, name: str) -> Callable[..., date] | None:
    """Return the replacement of a class method, or None if it does not read the system clock."""
    if name == "today" and kind in _DATE_CLASS:
        return partial(_today, kind)
    if name in _SIMULATED and isinstance(kind, type) and issubclass(kind, _DATETIME_CLASS):
        return partial(_of_class, kind, _SIMULATED[name])
    return None


def _of_class(kind: type[datetime], simulated: Callable[..., datetime], machine: Any, _real: Any, *args: Any, **kwargs: Any) -> datetime:
    if "tz" in kwargs:
        kwargs["zone"] = kwargs.pop("tz")
    return simulated(machine, kind, *args, **kwargs)


_kept: list[Native] = []
"""Keeps the patches alive, because the function objects point into them."""


_WALL_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "time": _read_wall,
    "time_ns": _wall_ns,
    "clock_gettime": _clock_gettime,
    "clock_gettime_ns": _clock_gettime_ns,
    "gmtime": _time_tuple,
    "localtime": _time_tuple,
    "strftime": _strftime,
}
"""The functions of `time` that time-machine patches too."""


def wall_clock(caller: Callable[[], Any] = running.machine) -> tuple[Native | TypeMethods, ...]:
    """Return patches for all wall-clock functions.  `caller` returns an object with a `clock`, or None for the real time."""
    return (
        *(Native(getattr(time, name), simulated, unless_travelling(caller)) for name, simulated in _WALL_FUNCTIONS.items()),
        Native(time.ctime, _time_tuple, caller),
        Native(time.asctime, _asctime, caller),
        Dates(unless_travelling(caller)),
        *map(_patch_today, _DATE_CLASS),
    )


NATIVES: tuple[Native | TypeMethods, ...] = (
    *wall_clock(),
    *list_originals(_WALL_FUNCTIONS | {name: partial(_of_class, datetime, simulated) for name, simulated in _SIMULATED.items()}),
    # A process host may import Killpoint.  Its finest clocks are not built in, and call `clock_gettime`.
    *(Native(function, _monotonic) for function in (time.monotonic, time.perf_counter) if isbuiltin(function)),
    *(Native(function, _monotonic_ns) for function in (time.monotonic_ns, time.perf_counter_ns) if isbuiltin(function)),
    *(Native(function, _processor) for function in (time.process_time, time.thread_time)),
    *(Native(function, _processor_ns) for function in (time.process_time_ns, time.thread_time_ns)),
    Native(time.sleep, _sleep),
)
if sys.platform == "linux" and hasattr(time, "pthread_getcpuclockid"):
    NATIVES += (Native(time.pthread_getcpuclockid, _find_thread_clock),)
PATCHES: tuple[Patch | Toggle, ...] = (
    *(Toggle(native.replace, native.restore) for native in NATIVES),
    Patch(logging, "time", _TimeForLogging()),
    Patch(os, "times", _times, for_hosts),
)

watch_travels(lambda: (*NATIVES, *_kept))


class Zone:
    """A context manager that sets the process's time zone to UTC.  `datetime` and `time.mktime` read the zone from the C library."""

    def __enter__(self) -> None:
        """Switch to UTC if necessary."""
        self._saved: tuple[str | None] | None = None
        if time.daylight or time.timezone or time.tzname[0] != "UTC":
            self._saved = (os.environ.get("TZ"),)
            os.environ["TZ"] = "UTC"
            time.tzset()

    def __exit__(self, *_: object) -> None:
        """Restore the previous time zone."""
        if self._saved is not None:
            (zone,) = self._saved
            if zone is None:
                del os.environ["TZ"]
            else:
                os.environ["TZ"] = zone
            time.tzset()
