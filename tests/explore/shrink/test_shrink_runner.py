"""A candidate may violate another property before it reaches the original failure."""

from typing import ClassVar

import pytest
from explore_scenarios import Deaf

from killpoint.explore.shrink import shrink
from killpoint.properties import Complete, Event, Evidence, Incident, Status, Verdict
from killpoint.sim.faults import Pause
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run


class Reads:
    """A property that fails after more than `most` reads of None.  With `until_paused`, it stops counting at the first pause."""

    def __init__(self, name: str, most: int, *, until_paused: bool = False) -> None:
        self.name, self._most, self._until_paused = name, most, until_paused
        self._seen = 0
        self._paused = False

    def start(self) -> Reads:
        return Reads(self.name, self._most, until_paused=self._until_paused)

    def feed(self, event: Event) -> Verdict | None:
        self._paused |= self._until_paused and isinstance(event, Incident) and event.kind == "pause"
        self._seen += isinstance(event, Complete) and event.result is None and not self._paused
        if self._seen <= self._most:
            return None
        return Verdict(self.name, Status.INVALID, "too many", Evidence(f"{self.name}-nothing", ("nothing was read",)))

    def finish(self) -> Verdict:
        return Verdict(self.name, Status.VALID, "few enough")


class Impatient(Deaf):
    """One property stops a run at the first such read, the other at the second."""

    properties: ClassVar = [Reads("Once", 0, until_paused=True), Reads("Twice", 1)]


@pytest.mark.smoke
@pytest.mark.slow
def test_a_failure_that_another_property_would_have_stopped_sooner_is_still_the_same() -> None:
    reads = Call(0.5, "c1", "read"), Call(0.7, "c1", "read")
    record = run(Schedule("it", 1, (Inject(0.1, Pause(target="n1", duration=0.1)), *reads)), Impatient)
    assert record.failure is not None
    assert record.failure.name == "Twice"
    shrunk = shrink(Impatient, record)
    assert [action.operation for action in shrunk.schedule.actions if isinstance(action, Call)] == ["read", "read"]
    assert shrunk.actions == 2, "the pause only kept the other property from looking"
