"""Repeat the calls of a schedule one at a time, without faults or noise.  A removal that fails even then has broken the program."""

from collections.abc import Iterable, Iterator
from itertools import cycle, islice

from msgspec.structs import replace

from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.schedule import Call, Load, Noise, Schedule, Trigger
from ...sim.session import Session, run_with

__all__ = ["run_serially"]

_STEP, _PATIENCE = 0.05, 60.0
"""The virtual seconds between two looks at a busy client, and those after which its call counts as blocked."""
_MOST_TURNS = 1000
"""The calls that are kept of each load."""


def run_serially(schedule: Schedule, scenario: type[Scenario]) -> Record:
    """Return the run in which each call waits for the previous one.  A blocked call is the last, because any other would overlap it."""

    def play(session: Session) -> None:
        now = 0.0
        for call in _list_calls(schedule):
            began = now = max(now, call.at)
            session.apply(replace(call, at=began))
            while now == began or not session.is_idle(call.client):
                now = round(now + _STEP, 6)
                session.advance_to(now)
                if session.stopped or now - began > _PATIENCE:
                    return

    header = schedule.replace(actions=(), noise=Noise(), overrides=(), keeps_fault=False)
    return run_with(play, header, scenario, ())


def _list_calls(schedule: Schedule) -> Iterator[Call]:
    for action in schedule.actions:
        if isinstance(action, Load):
            yield from _renew_values(action.at, islice(cycle(action.pattern), min(action.count, _MOST_TURNS)))
        elif isinstance(action, Call):
            yield action
        elif isinstance(action.boundary, Trigger):
            yield from _renew_values(action.at, action.boundary.calls)


def _renew_values(at: float, calls: Iterable[Call]) -> list[Load]:
    """Return each call as a load of one turn, which gets new `unique` values."""
    return [Load.repeat(at, [call], 1, _STEP) for call in calls]
