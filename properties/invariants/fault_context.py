"""Summarize the outages and reports of hosts during an operation, to help explain why it did not succeed."""

from __future__ import annotations

from .._secrets.masking import mask
from ..history import Event, Incident, Observe, Value, render
from .selectors import SHOWN

__all__ = ["FaultContext"]

_ENDS = {"kill": "was killed", "power-loss": "lost power", "exit": "ended its program", "crash": "crashed"}
"""The incidents that take a host down, each with its wording for messages."""

LONGEST = 200
"""The most characters of an observed string that are shown."""


class FaultContext:
    """A tracker of each host's latest outage and latest observation.  Cost: constant per event."""

    def __init__(self) -> None:
        self._down: dict[str, tuple[Incident, Incident | None]] = {}
        """For each host, the incident that began its last outage, and the one that ended it, if any."""
        self._last_observation: dict[str, Observe] = {}
        self._has_host_events = False
        """Whether the history records host starts, so that the absence of outages is meaningful."""

    def feed(self, event: Event) -> None:
        """Process the next event."""
        if isinstance(event, Observe):
            self._last_observation[event.host] = event
        elif isinstance(event, Incident) and event.host is not None:
            if event.kind in _ENDS:
                self._down[event.host] = event, None
            elif event.kind in ("start", "restart"):
                self._has_host_events = True
                if event.host in self._down:
                    self._down[event.host] = self._down[event.host][0], event
            elif event.kind == "remove":
                self._down.pop(event.host, None)

    def describe_outages(self, since: int) -> dict[str, str]:
        """Map each host that was down after the event index `since` to a description of its last outage."""
        return {
            host: f"{host} {_describe_outage_cause(began)} at {began.time:.3f} s, "
            f"and {f'was back at {ended.time:.3f} s' if ended else 'was still down'}"
            for host, (began, ended) in self._down.items()
            if ended is None or ended.index > since
        }

    def describe_hosts(self, since: int) -> tuple[str, ...]:
        """Describe the outages and each host's latest observation after the event index `since`.

        If no host was down and the history records host starts, the first line states that.
        """
        lines = [*self.describe_outages(since).values()] or ["no host was down meanwhile"] * self._has_host_events
        for host, event in self._last_observation.items():
            if event.index > since:
                told = ", ".join(f"{name} {_format_value(value)}" for name, value in event.values.items())
                lines.append(f"{host} last reported, at {event.time:.3f} s: {told}")
        rest = len(lines) - 2 * SHOWN
        return (*lines[: 2 * SHOWN], *([f"and {rest} more lines of this kind"] if rest > 0 else []))


def _describe_outage_cause(event: Incident) -> str:
    error = event.detail.get("error")
    return f"{_ENDS[event.kind]}{f' with {error}' if event.kind == 'crash' and error else ''}"


def _format_value(value: Value) -> str:
    return mask(value)[:LONGEST] if isinstance(value, str) else render(value)
