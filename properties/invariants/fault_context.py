"""Summarize the outages and reports of hosts during an operation, to help explain why it did not succeed."""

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
        self._first_start: float | None = None
        """The time of the first start of a host.  If the history has none, the absence of outages means nothing."""
        self._set_ups: set[str] = set()
        """The hosts that start after the system's hosts and before time 0.  They are meant to end."""

    def feed(self, event: Event) -> None:
        """Process the next event."""
        if isinstance(event, Observe):
            self._last_observation[event.host] = event
        elif isinstance(event, Incident) and event.host is not None and event.host not in self._set_ups:
            if event.kind in _ENDS:
                self._down[event.host] = event, None
            elif event.kind in ("start", "restart"):
                self._note_start(event.host, event)
                if event.host in self._down:
                    self._down[event.host] = self._down[event.host][0], event
            elif event.kind == "remove":
                self._down.pop(event.host, None)

    def _note_start(self, host: str, event: Incident) -> None:
        if self._first_start is None:
            self._first_start = event.time
        elif event.kind == "start" and self._first_start < event.time < 0:
            self._set_ups.add(host)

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
        lines = [*self.describe_outages(since).values()]
        if not lines and self._first_start is not None:
            lines.append("no host was down meanwhile")
        for host, event in self._last_observation.items():
            if event.index > since:
                told = ", ".join(f"{name} {_format_value(value)}" for name, value in event.values.items())
                lines.append(f"{host} last reported, at {event.time:.3f} s: {told}")
        rest = len(lines) - 2 * SHOWN
        return (*lines[: 2 * SHOWN], *([f"and {rest} more lines of this kind"] if rest > 0 else []))


def _describe_outage_cause(event: Incident) -> str:
    error = event.detail.get("error")
    return f"{_ENDS[event.kind]}{f' with {error}' if error else ''}"


def _format_value(value: Value) -> str:
    return mask(value)[:LONGEST] if isinstance(value, str) else render(value)
