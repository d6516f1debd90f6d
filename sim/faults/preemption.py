"""The fault that preempts threads at one line.  The shrinker uses it in place of random preemptions."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from ..fault import Fault, FaultOutcome
from ..noise import ForcedPreemption

if TYPE_CHECKING:
    from ..world import World

__all__ = ["Preemption"]


class Preemption(Fault, frozen=True):
    """The operating system suspends a thread for `seconds` just before it executes a line, while the host's other threads run on.

    `file` is the name of one of your own files, without its folder.  `hit` selects the n-th time from now that a thread reaches the line,
    and 0 means every time.  Only lines that run while the host has several threads count.  This kind is never drawn, because the `tasks`
    noise preempts threads at random.  It appears in shrunk schedules.
    """

    target: str
    file: str
    line: int
    seconds: float = 0.01
    hit: int = 0

    def __post_init__(self) -> None:
        if self.line < 1 or self.hit < 0 or not 0 <= self.seconds < 1e9:
            raise ValueError(f"a preemption needs line >= 1, hit >= 0 and seconds >= 0, not {self.line}, {self.hit} and {self.seconds}")

    def strike(self, world: World) -> FaultOutcome:
        """Watch the line for `duration` seconds."""
        hosts = tuple(machine.name for machine in world.resolve_several(self.target, world.strike_action))
        for host in hosts:
            forced = ForcedPreemption(host, self.file, self.line, self.seconds, self.hit)
            world.noise.force(forced)
            world.watch_effect(world.strike_action, forced.count_preemptions)
            world.end_later(self.duration, partial(world.noise.forced.remove, forced))
        return FaultOutcome("struck" if hosts else "nothing", hosts)

    def describe(self) -> str:
        """Return the host, the line and the length of the preemption."""
        which = f"hit {self.hit} of " if self.hit else ""
        return f"preempt {self.target} for {self.seconds * 1000:g} ms before {which}{self.file}:{self.line}"
