"""Stop a host that uses a real `epoll`, `kqueue` or `poll` object.

A module that is imported outside the simulation may create an event loop.  That loop would never see a simulated socket, and would block
in the kernel, where the watchdog cannot interrupt it.  An exception is not enough, because event loops catch and log those.
"""

import select
import sys
import traceback
from typing import Any

from ...base.frames import is_installed, is_program, list_crash_frames
from ...engines.patches import Patch
from ...engines.refused_calls import advise_host
from ...threaded.context import for_threads, stop_if_halted
from ...threaded.thread import SimThread
from .. import current as running
from ..current import machine_of

__all__ = ["PATCHES"]


def _stop(thread: SimThread) -> None:
    with running.outside():
        stack = traceback.walk_stack(sys._getframe())
        frames = [(frame, line) for frame, line in stack if is_program(frame.f_code.co_filename)]
        summary = traceback.StackSummary.extract(reversed(frames))
    packages = [frame.f_globals.get("__name__", "").partition(".")[0] for frame, _ in frames if is_installed(frame.f_code.co_filename)]
    own = [entry for entry in summary if not is_installed(entry.filename)] or summary
    where = f"{own[-1].filename}:{own[-1].lineno} in {own[-1].name}" if own else ""
    advice = f'run the program with killpoint.app(..., reload=["{packages[0]}"])' if packages else "create it in the host's program"
    advice = advise_host(advice, for_test="create it in the test or in a function-scoped fixture")
    message = f"this event loop or selector was created outside the simulation, such as at import, so it would wait for real; {advice}"
    machine = machine_of(thread.engine)
    if machine.alive:
        machine.world.errors.note_fatal_refusal(machine, message, where)
    lines = [*map(str.rstrip, summary.format()), f"EscapeError: {message}"]
    machine.world.crash_now(machine, "EscapeError", message, where, lines, list_crash_frames(summary))
    stop_if_halted()
    raise RuntimeError(message)  # cleanup code of a dead host


def _guard(real: Any) -> Any:
    def call(thread: SimThread, *args: Any, **kwargs: Any) -> Any:
        if running.machine() is not None:  # not in a signal handler of the real process
            _stop(thread)
        return real(*args, **kwargs)

    return for_threads(real, call)


_METHODS: dict[type, tuple[str, ...]] = {type(select.poll()): ("register", "poll")}
if hasattr(select, "epoll"):
    _METHODS[select.epoll] = ("register", "poll")
if hasattr(select, "kqueue"):
    _METHODS[select.kqueue] = ("control",)

PATCHES = tuple(Patch(kind, name, _guard(vars(kind)[name])) for kind, names in _METHODS.items() for name in names)
