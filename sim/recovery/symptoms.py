"""Describe the state of hosts that do not answer."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from ...properties.history import Event, Incident
from ...properties.verdict import Verdict
from ..record import Handling
from ..recording.last_output import list_last_output
from ..world import World

__all__ = ["Symptoms", "add_waits"]

_MOST_ERRORS = 3
"""The handled exceptions that a report shows.  One cause often has a few."""


class Symptoms:
    """Collects the errors that hosts have from now on.  `events` is the growing history of the probes."""

    def __init__(self, world: World, events: Sequence[Event]) -> None:
        self._world = world
        self._events = events
        self._counts = world.errors.counts.copy()

    def describe(self) -> list[str]:
        """Return a line for each crash, for the most frequent handled exceptions, and for each host whose program has ended."""
        world = self._world
        lines = []
        for event in self._events:
            if isinstance(event, Incident) and event.kind == "crash":
                crash = event.detail
                lines.append(f"{event.host} crashed with {crash['error']}: {crash['message']} at {crash['where']}")
        for (handling, error, where), times in (world.errors.counts - self._counts).most_common(_MOST_ERRORS):
            if handling in (Handling.LOGGED, Handling.TOLERATED, Handling.UNRETRIEVED, Handling.RESTARTED):
                lines.append(f"{handling} {times} times: {error} at {where}")
        for name in world.system:
            if not world.machines[name].alive:
                output = list_last_output(name, (), world.event_log.logs)
                lines.append("; its last output: ".join([f"{name} is not running", *output[-1:]]))
        return list(dict.fromkeys(lines))


def add_waits(verdict: Verdict, waits: Sequence[str]) -> Verdict:
    """Add the stacks of the hosts to the evidence of a call that made no progress.  Return other verdicts unchanged."""
    evidence = verdict.evidence
    if evidence is None or evidence.category not in ("no-progress", "in-flight"):
        return verdict
    return replace(verdict, evidence=replace(evidence, lines=(*evidence.lines, *waits)))
