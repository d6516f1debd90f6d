"""The options of one run.  Together with the schedule and the code, they decide its record."""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Any, Protocol

import msgspec

__all__ = ["BRIEF", "FULL", "UNPROBED", "Horizon", "RunOptions", "Watcher"]

_BRIEF_WAIT = 30.0
"""The virtual seconds after which a glance ends.  They outlast most elections, retries and circuit breakers."""


@dataclass
class Horizon:
    """The virtual times that the replay behind a question has to reach.  `recovery/horizon.py` ends it afterwards.

    Attributes:
        since: The start of the period of interest.
        until: Its end.  Without one, the replay ends soon after it has shown a stall.
        stalled: The time by which the original run had stalled, if that is known.
        most_failures: The further probes that may fail after a failed round, if there is no `until`.
        ended: The time at which the latest replay was ended early.
    """

    since: float = 0.0
    until: float | None = None
    stalled: float = inf
    most_failures: float = inf
    ended: float | None = None


class Watcher(Protocol):
    """Checks a run without changing it.  It may stop the world."""

    def attach(self, session: Any) -> None:
        """Take the session, before its clients start."""

    def check(self) -> None:
        """Look at the run, which has started or has executed an action."""


class RunOptions(msgspec.Struct, frozen=True, kw_only=True):
    """How a schedule is executed and judged.  Only a record with the defaults of the last three may be saved or reported.

    Attributes:
        trace: Record the full trace.
        keep_noise: Record the noise decisions as overrides.
        judge: Check the properties.  Otherwise a violation does not stop the run.
        may_lose_power: Let servers keep copies of their synced data, which a power loss needs.
        start: Start the clients and run the set-ups when the session opens.  Otherwise its caller does that.
        watch: Creates the run's watcher, before its hosts exist.
        probes: Check `NoHang`.  A run with another failure is never probed, so its record does not depend on this.
        brief: Give `NoHang`, `Available` and catching up only a **glance**, with fewer calls and waits of seconds.  A glance can take a
            slow or excused recovery for a stall, or miss a rare one.  So it only selects among the variations of a run that is known to fail.
        horizon: End the run early.  Unlike a glance, it is the same as the full run for as long as it lasts.
    """

    trace: bool = False
    keep_noise: bool = False
    judge: bool = True
    may_lose_power: bool = True
    start: bool = True
    watch: Callable[[], Watcher] | None = None
    probes: bool = True
    brief: bool = False
    horizon: Horizon | None = None

    def replace(self, **changes: object) -> RunOptions:
        """Return a copy with the given fields changed."""
        return msgspec.structs.replace(self, **changes)

    def derive(self) -> RunOptions:
        """Return the options of another run that this one needs.  It inherits only the depth of the checks."""
        return RunOptions(probes=self.probes, brief=self.brief, horizon=self.horizon)

    def limit_wait(self, seconds: float) -> float:
        """Return the virtual seconds that a check waits for a deadline of `seconds`."""
        return min(seconds, _BRIEF_WAIT) if self.brief else seconds


FULL = RunOptions()
BRIEF = RunOptions(brief=True)
UNPROBED = RunOptions(probes=False)
