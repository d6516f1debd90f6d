"""Describe the state of hosts that do not answer."""

from collections.abc import Sequence

from ...properties.history import Event, Incident
from ..record import Handling
from ..recording.last_output import list_last_output
from ..world import World

__all__ = ["Symptoms"]

_MOST_ERRORS = 3
"""The handled exceptions that a report shows.  One cause often has a few."""


class Symptoms:
    """Collects the errors that hosts have from now on.  `events` is the growing history of the probes."""

    def __init__(self, world: World, events: Sequence[Event]) -> None:
        self._world = world
        self._events = events
        self._counts = world.errors.counts.copy()

    def find_client_crashes(self) -> dict[str, Incident]:
        """Return the first crash of each client's host."""
        crashes = (event for event in reversed(self._events) if isinstance(event, Incident) and event.kind == "crash")
        return {str(event.host): event for event in crashes if event.host in self._world.clients}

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
                message = world.errors.messages.get((handling, error, where))
                lines.append(f"{handling} {times} times: {error} at {where}" + (f": {message}" if message else ""))
        for name in world.system:
            if not world.machines[name].alive:
                output = list_last_output(name, (), world.event_log.logs)
                lines.append("; its last output: ".join([f"{name} is not running", *output[-1:]]))
        return list(dict.fromkeys(lines))
