"""The fault that preempts threads at one place.  The shrinker uses it in place of random preemptions."""

from functools import partial

from ..base.decisions import Place
from ..fault import Fault, FaultOutcome
from ..noise import ForcedPreemption
lazy from ..world import World

__all__ = ["Preemption"]


class Preemption(Fault, frozen=True):
    """The operating system suspends a thread for `seconds` just before it executes a line, while the host's other threads run on.

    Only lines that run while the host has several threads count.  This kind is never drawn, because noise preempts threads at random.  It
    appears in shrunk schedules.

    Attributes:
        file: The name of a project file without its folder, or `site-packages/` and the path of an installed file.
        hit: Selects the n-th time from now that a thread reaches the place.  0 means every time.
        call: Moves the preemption to just after the n-th call of the line.
        store: Moves the preemption to just before the line's n-th store to an attribute, an item or a shared variable.
        thread: Selects the n-th thread that the program started, where the main thread is 1.  0 means any thread.
        free_threaded: Preempt at this place in a package even if the GIL would prevent a switch there.
        under_lock: Whether a thread of a scenario is preempted in a package while it holds locks that its host has created.
    """

    target: str
    file: str
    line: int
    seconds: float = 0.01
    hit: int = 0
    call: int = 0
    store: int = 0
    thread: int = 0
    free_threaded: bool = False
    under_lock: bool = False

    def __post_init__(self) -> None:
        if self.line < 1 or self.hit < 0 or not 0 <= self.seconds < 1e9:
            raise ValueError(f"a preemption needs line >= 1, hit >= 0 and seconds >= 0, not {self.line}, {self.hit} and {self.seconds}")
        if self.thread < 0:
            raise ValueError(f"a preemption needs thread >= 0, not {self.thread}")
        self.place.check()

    @property
    def place(self) -> Place:
        """The place in the source."""
        return Place(self.file, self.line, self.call, self.store)

    def strike(self, world: World) -> FaultOutcome:
        """Watch the place for `duration` seconds."""
        hosts = tuple(machine.name for machine in world.resolve_several(self.target, world.strike_action))
        for host in hosts:
            forced = ForcedPreemption(host, self.place, self.seconds, self.hit, self.thread, self.free_threaded, self.under_lock)
            world.noise.force(forced)
            world.watch_effect(world.strike_action, forced.count_preemptions)
            world.end_later(self.duration, partial(world.noise.forced.remove, forced))
        return FaultOutcome("struck" if hosts else "nothing", hosts)

    def describe(self) -> str:
        """Return the host, the place and the length of the preemption."""
        who = f"thread {self.thread} of {self.target}" if self.thread else self.target
        length = f" for {self.seconds * 1000:g} ms" if self.seconds else ""
        build = " (the GIL does not switch here)" if self.free_threaded else ""
        return f"preempt {who}{length} {self.place.describe(self.hit)}{build}"
