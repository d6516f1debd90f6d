"""Capture the hosts' output, log records and warnings as lines with a host and a virtual time.

Partial lines are buffered per incarnation, so the output of different hosts never mixes.  A kill discards a partial line.

A warning is logged once per incarnation and location.  The process's warning filters are ignored, so a schedule gives the same run inside
and outside pytest.

**A coroutine that was never awaited** crashes its host, because the author believes that the operation, such as an fsync, took place.
CPython reports it at the statement that drops the last reference, so this is deterministic.  A coroutine that a cancelled
asyncio task held gets only the usual warning.
"""

import io
import logging
import sys
import traceback
import warnings
from itertools import takewhile
from types import CoroutineType, FrameType
from typing import TYPE_CHECKING, Any, TextIO

from ..base.frames import defined_at, is_installed, is_program
from ..cpython.opcodes import is_discarding
from ..engines.error_log import HostWarning
from ..engines.unawaited import is_excused
from ..interpose import current as running
from ..threaded.context import here
from ..trio_engine.engine import TrioEngine

if TYPE_CHECKING:
    from ..machine import MachineWorld

__all__ = ["HostLogs", "HostOutput", "HostWarnings"]

_UNAWAITED = "_warn_unawaited_coroutine"
"""The hook in `warnings` that CPython calls when a coroutine is freed without having started."""


def _record_output(world: MachineWorld, level: str, text: str) -> None:
    world.event_log.log(level, text)
    machine = running.machine()
    if machine is not None and machine.read_output is not None:
        machine.read_output(text)


class HostOutput(io.TextIOBase):
    """A replacement for a standard stream.  Output from outside hosts goes to `real`."""

    real: TextIO

    def __init__(self, world: MachineWorld, level: str) -> None:
        self._world = world
        self._level = level
        self._unfinished: dict[str, tuple[int, str]] = {}

    def write(self, text: str) -> int:
        """Log each complete line and buffer the rest."""
        machine = running.machine()
        if machine is None:
            return self.real.write(text)
        incarnation, begun = self._unfinished.get(machine.name, (0, ""))
        if incarnation == machine.incarnation:
            text = begun + text
        *lines, rest = text.split("\n")
        self._unfinished[machine.name] = (machine.incarnation, rest)
        for line in lines:
            _record_output(self._world, self._level, line)
        return len(text)

    @property
    def buffer(self) -> Any:
        """The binary interface of the stream."""
        return self.real.buffer if running.machine() is None else _Bytes(self)

    @property
    def encoding(self) -> str:  # type: ignore[override]
        """Always UTF-8."""
        return "utf-8"

    # `input()` offers line editing only if these three describe the terminal.

    @property
    def errors(self) -> str | None:  # type: ignore[override]
        """The error handler of the real stream.  Hosts have none."""
        return self.real.errors if running.machine() is None else None

    def fileno(self) -> int:
        """Return the descriptor of the real stream.  Hosts have none."""
        return self.real.fileno() if running.machine() is None else super().fileno()

    def isatty(self) -> bool:
        """Return True if the real stream is a terminal and the caller is not a host."""
        return running.machine() is None and self.real.isatty()

    def reconfigure(self, **options: Any) -> None:
        """Reconfigure the real stream if the caller is not a host.  A host's lines are never buffered."""
        if running.machine() is None:
            self.real.reconfigure(**options)  # type: ignore[attr-defined]

    def close(self) -> None:
        """Do nothing, because all hosts share the stream."""

    def flush(self) -> None:
        """Flush the real stream if the caller is not a host."""
        if running.machine() is None:
            self.real.flush()


class _Bytes(io.BufferedIOBase):
    """`sys.stdout.buffer` of a host."""

    def __init__(self, stream: HostOutput) -> None:
        super().__init__()
        self._stream = stream

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._stream.write(bytes(data).decode("utf-8", "replace"))
        return len(data)

    def close(self) -> None:
        """Do nothing, because all hosts share the stream."""


class HostLogs(logging.Handler):
    """The handler that captures the hosts' log records at the root logger."""

    def __init__(self, world: MachineWorld) -> None:
        super().__init__()
        self._world = world

    def emit(self, record: logging.LogRecord) -> None:
        """Log the record.  An error in formatting it is logged, not raised."""
        try:
            text = record.getMessage()
        except Exception as error:  # noqa: BLE001  # raised by the program's own objects
            text = f"{record.msg!s:.200} ({type(error).__name__} in its arguments)" if isinstance(record.msg, str) else repr(error)
        if record.exc_info and record.exc_info[1] is not None:
            text += "\n" + "".join(traceback.format_exception_only(record.exc_info[1])).rstrip()
        _record_output(self._world, record.levelname.lower(), f"{record.name}: {text}")


class HostWarnings:
    """A context manager that captures the hosts' warnings and passes other warnings on."""

    def __init__(self, world: MachineWorld) -> None:
        self._world = world
        self._seen: set[tuple[str, int, type[Warning], str, str, int]] = set()

    def __enter__(self) -> None:
        self._elsewhere = warnings.filters, warnings.showwarning
        self._unawaited_elsewhere = getattr(warnings, _UNAWAITED)
        self._catching = warnings.catch_warnings()
        self._catching.__enter__()
        warnings.filterwarnings("always", message=".*")  # the pattern distinguishes it from a host's own filter
        self._catch_all = warnings.filters[0]
        warnings.showwarning = self._show  # type: ignore[assignment]  # a file to write to is never given
        setattr(warnings, _UNAWAITED, self._unawaited)

    def __exit__(self, *_: object) -> None:
        setattr(warnings, _UNAWAITED, self._unawaited_elsewhere)
        self._catching.__exit__(None, None, None)

    def _show(self, message: Warning | str, category: type[Warning], filename: str, lineno: int, *_: object) -> None:
        machine = running.machine()
        if machine is None:
            with warnings.catch_warnings():
                warnings.filters, warnings.showwarning = self._elsewhere  # catch_warnings puts them back
                warnings.warn_explicit(message, category, filename, lineno)
            return
        text = str(message)
        place = machine.name, machine.incarnation, category, text, filename, lineno
        if place not in self._seen:
            self._seen.add(place)
            self._world.event_log.log("warning", f"{category.__name__}: {text} ({filename}:{lineno})")
            own_filters = tuple(takewhile(self._catch_all.__ne__, warnings.filters))
            self._world.errors.report_warning(HostWarning(message, category, filename, lineno, own_filters))

    def _unawaited(self, coroutine: CoroutineType[object, object, object]) -> None:
        """Handle a coroutine that was freed without having started."""
        world = self._world
        machine = world.running
        if machine is None or running.in_debugger():
            self._unawaited_elsewhere(coroutine)
        elif machine.alive and not world.stopped:
            if is_excused(coroutine):
                self._unawaited_elsewhere(coroutine)
                return
            where, made_there = _find_drop_site(sys._getframe(1))
            in_library = is_installed(where) and is_installed(coroutine.cr_code.co_filename)
            if in_library and not made_there and here.thread is not None:
                return  # as in `asyncio.run(serve(), option=fails())`: reporting it would hide the exception that dropped it
            advice = "write `await` before the call" if made_there else "`await` is missing where it was made, before it was discarded here"
            message = f"coroutine {coroutine.__qualname__!r} was never awaited: {advice}"
            own = is_program(coroutine.cr_code.co_filename)
            world.crash(machine, "NeverAwaited", message, where or defined_at(coroutine if own else machine.program), ())
            world.stopped = True


def _find_drop_site(frame: FrameType | None) -> tuple[str, bool]:
    """Return `file:line in function` of the running user code, and whether that line discards a value that it just created."""
    innermost = frame
    while frame is not None and frame.f_code is not TrioEngine.slice.__code__:
        code = frame.f_code
        if is_program(code.co_filename):
            thrown_away = frame is innermost and is_discarding(frame)
            return f"{code.co_filename}:{frame.f_lineno} in {code.co_name}", thrown_away
        frame = frame.f_back
    return "", False
