"""Find the task or thread that a delay or cancellation has affected.  Such a decision is made in an event loop, outside every task."""

from collections.abc import Iterator

from ....sim.base.frames import is_installed
from .conflicts import find_gap
from .files import shorten_path
from .timeline import Actor, Decision, Disturbance, LineVisit, Timeline

__all__ = ["attribute_decisions", "format_location", "list_turns"]

_DECISIONS = 200
"""How many of the last decisions are attributed."""
_HORIZON = 5_000
"""How many visits after a decision are searched."""
_DELIVERY = 0.01
"""The virtual seconds after the end of a delay within which its timeout must have cancelled a task."""


def attribute_decisions(timeline: Timeline) -> list[Disturbance]:
    """Return a disturbance for each of the last decisions of a timeline whose actor is found."""
    disturbances = []
    for decision in timeline.decisions[-_DECISIONS:]:
        actor = _find_actor(timeline, decision)
        if actor is not None:
            disturbances.append(
                Disturbance(decision.kind, actor, decision.position, decision.time, decision.seconds, origin=decision.where)
            )
    return disturbances


def list_turns(timeline: Timeline, start: int) -> Iterator[int]:
    """Yield the positions from `start` on at which another actor takes over or time has passed."""
    visits = timeline.visits
    for position in range(start, min(start + _HORIZON, len(visits))):
        visit, previous = visits[position], visits[position - 1]
        if position == start or visit.actor is not previous.actor or visit.time != previous.time:
            yield position


def _find_actor(timeline: Timeline, decision: Decision) -> Actor | None:
    visits = timeline.visits
    resumed = [visits[position] for position in list_turns(timeline, decision.position)]
    if decision.kind in ("timeout", "cancellation"):
        cancelled = [visit for visit in visits[decision.position : decision.position + _HORIZON] if visit.cancelled]
        if decision.kind == "cancellation":  # the tasks that it awaits get the exception first
            cancelled = [visit for visit in cancelled if _locate(visit) == decision.where]
        else:
            due = decision.time + decision.seconds
            cancelled = [visit for visit in cancelled if due <= visit.time <= due + _DELIVERY]
        if cancelled:
            return cancelled[0].actor
    if decision.kind in ("wakeup", "sockets"):
        return resumed[0].actor if resumed else None
    for actor in dict.fromkeys(visit.actor for visit in resumed):
        before = find_gap(timeline, actor, decision.position).before
        if any(_locate(visits[position]) == decision.where for position in before):
            return actor
    return next((visit.actor for visit in reversed(visits[: decision.position]) if _locate(visit) == decision.where), None)


def _locate(visit: LineVisit) -> str:
    return format_location(visit.code.co_filename, visit.line)


def format_location(filename: str, line: int) -> str:
    """Return a line as `DelayNoise.where` gives it."""
    path = shorten_path(filename)
    if not is_installed(filename):
        path = path.rpartition("/")[2]
    return f"{path}:{line}"
