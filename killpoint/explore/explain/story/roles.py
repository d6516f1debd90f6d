"""Describe the changes of role, and find those by which two hosts lead the same term."""

from collections.abc import Sequence

from ....report.formatting import seconds, value_text
from ....report.hosts import LEADING_ROLES, TERMS
from ....sim.recording.trace import TraceEvent

__all__ = ["describe_role_changes"]


def describe_role_changes(trace: Sequence[TraceEvent]) -> dict[int, tuple[str, bool]]:
    """Return the text of each change by its event, and whether another host has reported the same leading role and term.

    A host's first role is a change only in that case.  Followers and candidates share their terms in every healthy run.
    """
    changes: dict[int, tuple[str, bool]] = {}
    states: dict[str | None, tuple[str, str]] = {}
    firsts: dict[tuple[str, str], TraceEvent] = {}
    for event in trace:
        if event.kind != "observe":
            continue
        previous = states.get(event.host)
        role, term = previous or ("", "")
        if "role" in event.detail:
            role = value_text(event.detail["role"])
        term = next((f" in {name} {value_text(event.detail[name])}" for name in TERMS if name in event.detail), term)
        if not role or (role, term) == previous:
            continue
        states[event.host] = role, term
        text = f"reports the role {role}{term}"
        first = firsts.setdefault((role, term), event) if term and role.lower() in LEADING_ROLES else event
        if first.host != event.host:
            changes[first.index] = text, True
            changes[event.index] = f"{text}, as {first.host} did at {seconds(first.time)}", True
        elif previous is not None and previous[0] != role:
            changes[event.index] = text, False
    return changes
