"""Give a run up if a thread or its event loop keeps polling and never waits.

Such polls let virtual time pass, so the watchdog sees only short slices.  But a virtual second then costs real seconds, and the run may
never reach its end.  Other threads and tasks still get their turns, so the verdict is `unknown` and not a failure.
A loop whose variables change may be a finite batch, so it gets more time.
"""

import time
from typing import TYPE_CHECKING

from ..engines.driving import outside
from ..engines.spins import describe_loops
from ..engines.stacks import list_program_entries, list_running_frames, running_stack
from ..engines.watchdog import watchdog
from .variables import Variables, read_stack

if TYPE_CHECKING:
    from .engine import ThreadEngine

__all__ = ["HOST_WAITS", "PATIENT_ROUNDS", "Spin"]

HOST_WAITS = "HostWaits"
"""The name of the verdict."""
PATIENT_ROUNDS = 20
"""The rounds in which polls take about their real time.  They last 20 ms, which covers the start of a thread or a short sleep."""
_LEAST_ROUNDS = 2500
"""The rounds that any loop may take, which are about 150,000 polls.  A batch of slow steps may yield between them."""
_BATCH_FACTOR = 10
"""The multiple of the watchdog's limit that a loop gets if its variables have changed in the last of those rounds."""


class Spin:
    """The CPU time of one thread since it last waited by itself.

    Attributes:
        is_working: Whether the variables of the thread's stack have changed in the last of the `PATIENT_ROUNDS`.
    """

    def __init__(self) -> None:
        self.is_working = False
        self._own_variables: Variables | None = None
        self._seconds = 0.0
        self._resumed = _read_cpu()
        self._awaited: dict[object, object] | None = None
        self._variables: Variables | None = None
        self._limit = watchdog.limit

    def resume(self) -> None:
        """Begin the next round of polls."""
        self._resumed = _read_cpu()

    def check(self, engine: ThreadEngine, rounds: int, verdict: str) -> None:
        """End a round of polls, and give the run up with the name `verdict` after `_LEAST_ROUNDS` and its limit of CPU time."""
        self._seconds += _read_cpu() - self._resumed
        if rounds == PATIENT_ROUNDS - 2:
            self._own_variables = read_stack()
        elif self._own_variables is not None:
            self.is_working = not self._own_variables.matches(read_stack())
            self._own_variables = None
        if rounds == _LEAST_ROUNDS - 1:  # at a fixed round, because the copy keeps objects alive
            self._variables = _read_variables(engine)
        elif self._variables is not None:
            if not self._variables.matches(_read_variables(engine)):
                self._limit *= _BATCH_FACTOR
            self._variables = None
        if rounds < _LEAST_ROUNDS or not 0 < self._limit <= self._seconds:
            return
        # One more round shows the busy tasks: they are ready to run, or they await another future by then.
        before = self._awaited
        waits = [wait for wait in engine.list_waits() if hasattr(wait.waiter, "_fut_waiter")]
        self._awaited = awaited = {wait.waiter: wait.waiter._fut_waiter for wait in waits}
        if before is None:
            return
        own = running_stack()
        entries = [] if own is None else list(own.entries)
        for wait in waits:
            if awaited[wait.waiter] is None or awaited[wait.waiter] is not before.get(wait.waiter):
                entries += list_program_entries(reversed(wait.frames))
        places = [(entry.frame.f_code.co_filename, entry.line, entry.frame.f_code.co_name) for entry in entries]
        problem = f"{engine.machine.name} polled for over {self._limit:g} s of real time without waiting, {describe_loops(places)}"
        reason = f"{problem}.  Let that loop sleep or end, or raise KILLPOINT_WATCHDOG"
        engine.world.give_up(verdict, reason)


def _read_variables(engine: ThreadEngine) -> Variables:
    frames = [*list_running_frames(), *(frame for wait in engine.list_waits() for frame in wait.frames)]
    return Variables(entry.frame for entry in list_program_entries(frames))


def _read_cpu() -> float:
    with outside():
        return time.process_time()
