"""Delay an app's processes at their scheduling points, and inject faults there.  `library/scheduling_points.c` is the other side.

A **scheduling point** is a call through which processes can affect each other or their disk.  Calls take no virtual time, so without
delays two processes would overlap only where one of them blocks.  Two kinds of noise add delays:

- `steps` adds a long delay at a few points, so that one process overtakes another.
- `step_time` delays all actions briefly and equally, so that processes which begin together check a condition before either acts on it.

Schedules and traces spell a scheduling point `step`, as in these two names and in `StepNoise`.  They are stored, so that spelling stays.

Cost: one exchange with the process per point.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from ...properties.history import Value
from ..base.decisions import StepNoise
from ..base.disk_points import list_disk_points
from ..engines.delays import Allowance
from ..injecting.targeting import CHILD_POINT
from ..recording.digest import Tag
from ..recording.trace import TraceEvent
from .errors import HostKilledError
from .protocol import CHANGES, KILL_SELF, POINT_KINDS, Message

if TYPE_CHECKING:
    from ..machine import Machine
    from .engine import LockstepEngine
    from .lockstep import Process

__all__ = ["LONGEST_DELAY", "SchedulingPoints", "read_scheduling_points"]

_SHORTEST_DELAY, LONGEST_DELAY = 0.001, 0.05
"""The range of a drawn delay, in seconds."""
_ALLOWANCE = 0.1
"""The seconds of delays that a host can have in a row.  Without a limit, a loop of writes would exceed any timeout."""
_ACTIONS = frozenset(("lock", "signal", *CHANGES))
"""The calls that take `step_time`.  A series of equal ones takes it once."""
_UNSTABLE = re.compile(r"\d{12,}")
"""An address or a time stamp in a file's name.  It would detach a delay from its point."""


class SchedulingPoints:
    """The scheduling points of one incarnation.  `first_pid` is the id of its process 0."""

    def __init__(self, machine: Machine, engine: LockstepEngine, first_pid: int) -> None:
        self._machine = machine
        self._engine = engine
        self._first_pid = first_pid
        self._visits: Counter[tuple[int, str, str]] = Counter()
        self._latest: dict[int, tuple[str, str]] = {}
        self.locking: dict[int, str] = {}
        """The file or semaphore of each process whose latest point asks for a lock."""
        self._delayed_until = 0.0
        # The preparations of a single thread must not use up the delays that its workers need to overlap.
        self._alone, self._together = Allowance(_ALLOWANCE), Allowance(_ALLOWANCE)

    def handle(self, message: Message) -> int:
        """Handle a scheduling point of the running process.  Return the nanoseconds for which its thread must wait, or `KILL_SELF`.

        Raises:
            HostKilledError: A fault has killed the host before the call.
        """
        process = self._engine.lockstep.running
        call = POINT_KINDS[message.first]
        if call == "exit" and len(process.threads) > 1:  # the other threads would run on in libraries that have shut down
            return 0
        path = _UNSTABLE.sub("*", message.payload.decode(errors="replace"))
        is_change = _changes_disk(call, path)
        self._inject(process, call, is_change=is_change)
        if process.is_killed:
            return KILL_SELF
        self.locking[process.number] = path if call == "lock" else ""
        visit = self._visits[process.number, call, path]
        self._visits[process.number, call, path] = visit + 1
        seconds = self._decide_delay(process.number, call, path, visit)
        self._record(process, call, path, visit, seconds, is_change=is_change)
        if is_change:  # after the record, whose delays the shrinker turns into overrides
            seconds += self._machine.count_disk_delay()
        return round(seconds * 1e9) or int(self._engine.halted)  # a paused host must not make the call yet

    def _inject(self, process: Process, call: str, *, is_change: bool) -> None:
        """Count the call as a hit on its injection points, and inject the fault that waits for it."""
        machine, engine = self._machine, self._engine
        events = [CHILD_POINT] if process.number and CHILD_POINT in machine.armed else []
        if not events and not is_change:
            return
        engine.lockstep.poll()  # what the process has sent before the call is on its way
        if engine.poisoned:
            raise HostKilledError
        if is_change:
            events += list_disk_points(call)
            machine.disk_operations += 1
            machine.count_hit(events[-1])
        if machine.armed:
            machine.world.targeting.hit(machine, *events)
        if engine.poisoned:
            raise HostKilledError

    def _decide_delay(self, process: int, call: str, path: str, visit: int) -> float:
        """Return the seconds of the point's override, or else of a drawn delay."""
        machine, noise = self._machine, self._machine.world.noise
        if not (noise.process_delays or noise.amount.steps or noise.amount.step_time):
            return 0.0
        address = machine.name, machine.incarnation, process, call, path, visit
        override = noise.process_delays.get(("step", *address))
        if override is None:
            is_action = call in _ACTIONS and self._latest.get(process) != (call, path)
            seconds = self._afford(self._draw_delay(address, is_action=is_action))
        else:
            seconds = override.seconds
        self._latest[process] = call, path
        if seconds and noise.keep:
            noise.kept.append(StepNoise(*address, seconds, round(machine.world.now, 6)))
        return seconds

    def _draw_delay(self, address: tuple[object, ...], *, is_action: bool) -> float:
        noise = self._machine.world.noise
        whether, length, *_ = noise.draw("|".join(map(str, ("s", *address))))
        if whether < noise.amount.steps:
            return round(_SHORTEST_DELAY * float((LONGEST_DELAY / _SHORTEST_DELAY) ** length), 4)
        if is_action and self._engine.lockstep.is_concurrent:
            return round(noise.amount.step_time * (0.9 + 0.2 * length) / 1000, 6)  # with equal times, the oldest would win every tie
        return 0.0

    def _afford(self, seconds: float) -> float:
        """Return `seconds` if the allowance covers them, and else 0.  Time in which another delay lasts costs nothing more."""
        now = self._machine.world.now
        cost = seconds - max(self._delayed_until - now, 0.0)
        if cost <= 0:
            return seconds
        allowance = self._together if self._engine.lockstep.is_concurrent else self._alone
        if cost > allowance.available(now):
            return 0.0
        allowance.spend(cost)
        self._delayed_until = now + seconds
        return seconds

    def _record(self, process: Process, call: str, path: str, visit: int, seconds: float, *, is_change: bool) -> None:
        """Trace a change as a `disk` event, and any other point as a `step` event.  Only changes and delays enter the digest."""
        machine, log = self._machine, self._machine.world.event_log
        if seconds:
            log.note((Tag.PROCESS_DELAY, machine.world.now, machine.index, process.number, call, seconds))
        if is_change:
            log.disk_operation(machine, call, path, 0, 0, 0, "")
        else:
            log.next_index()
        if log.trace is None:
            return
        address = machine.incarnation, process.number, visit
        detail: dict[str, Value] = {"process": self._first_pid + process.number, "step": address, "delay": seconds}
        if is_change:
            log.amend(log.index, detail)
        else:
            log.traced(log.index, "step", machine.name, None, {"operation": call, "path": path, **detail})


def read_scheduling_points(trace: Iterable[TraceEvent]) -> Iterator[StepNoise]:
    """Yield the address of each scheduling point of a trace, with its delay."""
    for event in trace:
        match event.kind, event.detail:
            case "step" | "disk", {"step": (int(incarnation), int(process), int(visit)), "delay": float(seconds)}:
                call, path = str(event.detail["operation"]), str(event.detail["path"])
                yield StepNoise(str(event.host), incarnation, process, call, path, visit, seconds, round(event.time, 6))


def _changes_disk(call: str, path: str) -> bool:
    """Return True if a crash before the call and a crash after it can leave different files."""
    if call == "fsync":
        return True
    return call in CHANGES and "/" in path and not path.startswith("/dev/shm/")  # noqa: S108
