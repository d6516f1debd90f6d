"""Repeat some schedules without their faults, to look for hangs.

A run with faults fails `NoHang` only if the system works without them (see `sim/execution/hangs.py`).  A hang that needs no fault
therefore needs a run that has none, and hardly any drawn schedule is like that.

Cost: one more run for every twentieth schedule, and for every fourth one that ends with unanswered calls.
"""

from __future__ import annotations

from msgspec.structs import replace

from ...sim.execution import find_silence, limit_loads
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Call
from ...sim.session import run

__all__ = ["find_fault_free_failure"]

_ALWAYS, _IF_SILENT = 20, 4


def find_fault_free_failure(scenario: type[Scenario], number: int, record: Record) -> Record | None:
    """Run the calls of a passing schedule without faults and losses, if it is due.  Return that run if it fails."""
    if not scenario.check_hangs or number % _IF_SILENT:
        return None
    if not record.statistics.messages_dropped and not any(strike.struck for strike in record.strikes):
        return None
    if number % _ALWAYS and find_silence(record.history) is None:
        return None
    schedule = record.schedule
    if record.loads:
        schedule = schedule.replace(actions=tuple(limit_loads(record)), catch_up=True)
    calls = tuple(action for action in schedule.actions if isinstance(action, Call))
    if not calls:
        return None
    again = run(schedule.replace(actions=calls, noise=replace(schedule.noise, loss=0.0), overrides=()), scenario)
    return again if again.failure is not None else None
