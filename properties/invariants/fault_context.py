"""What hosts went through while an operation was under way, as far as a history tells: a hint why it did not succeed."""

from __future__ import annotations

from ..history import Event, Incident, Observe, Value, render
from .selectors import SHOWN

__all__ = ["Meanwhile"]

_ENDS = {"kill": "was killed", "power-loss": "lost power", "exit": "ended its program", "crash": "crashed"}
"""The incidents after which a host is down, in words."""

LONGEST = 200
"""Characters of a text that a host said; more are cut off."""


class Meanwhile:
    """Follows what happens to hosts, and what they say.  Cost: constant for each event; of each host it keeps the last of both."""

    def __init__(self) -> None:
        self._down: dict[str, tuple[Incident, Incident | None]] = {}
        """By host, how its last outage began, and how it ended if it did."""
        self._said: dict[str, Observe] = {}
        self._told = False
        """Whether the history tells of hosts at all."""

    def feed(self, event: Event) -> None:
        """Take the next event."""
        if isinstance(event, Observe):
            self._said[event.host] = event
        elif isinstance(event, Incident) and event.host is not None:
            if event.kind in _ENDS:
                self._down[event.host] = event, None
            elif event.kind in ("start", "restart"):
                self._told = True
                if event.host in self._down:
                    self._down[event.host] = self._down[event.host][0], event
            elif event.kind == "remove":
                self._down.pop(event.host, None)

    def down(self, since: int) -> dict[str, str]:
        """The hosts that were down at any time since the event with that index, each with a sentence on its last outage."""
        return {
            host: f"{host} {_how(began)} at {began.time:.3f} s, and {f'was back at {ended.time:.3f} s' if ended else 'was still down'}"
            for host, (began, ended) in self._down.items()
            if ended is None or ended.index > since
        }

    def lines(self, since: int) -> tuple[str, ...]:
        """The same for people, and the last that each host said since.  That no host was down is said, too, where the history can tell."""
        lines = [*self.down(since).values()] or ["no host was down meanwhile"] * self._told
        for host, event in self._said.items():
            if event.index > since:
                told = ", ".join(f"{name} {_text(value)}" for name, value in event.values.items())
                lines.append(f"{host} said last, at {event.time:.3f} s: {told}")
        rest = len(lines) - 2 * SHOWN
        return (*lines[: 2 * SHOWN], *([f"and {rest} more lines of this kind"] if rest > 0 else []))


def _how(event: Incident) -> str:
    error = event.detail.get("error")
    return f"{_ENDS[event.kind]}{f' with {error}' if event.kind == 'crash' and error else ''}"


def _text(value: Value) -> str:
    return value[:LONGEST] if isinstance(value, str) else render(value)
