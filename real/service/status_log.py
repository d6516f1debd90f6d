"""What a process in service says of itself: the latest of everything for `status`, and a line for what operators should read later."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import TextIO

from ...properties.history import Value

__all__ = ["Journal"]


class Journal:
    """Observations of a program, and events of its process.

    `kept` names the observations that are written down whenever they change; the others change with every request.
    """

    def __init__(self, name: str, stream: TextIO, kept: tuple[str, ...] = ()) -> None:
        self._name = name
        self._stream = stream
        self._kept = frozenset(kept)
        self.observed: dict[str, Value] = {}

    def observe(self, values: Mapping[str, Value]) -> None:
        """Take what the program says of itself."""
        news = {name: value for name, value in values.items() if name in self._kept and self.observed.get(name) != value}
        self.observed.update(values)
        if news:
            self.write("state", **news)

    def write(self, event: str, **facts: Value) -> None:
        """One line: the time in UTC, who, what, and the facts.  A full disk stops the log and not the service."""
        time = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        told = "".join(f" {name}={_told(value)}" for name, value in facts.items())
        with suppress(OSError, ValueError):
            self._stream.write(f"{time} {self._name} {event}{told}\n")
            self._stream.flush()


def _told(value: Value) -> str:
    """A value without blanks stands as it is; anything else in quotes, on one line."""
    text = str(value)
    return text if text.isprintable() and text and not any(character in text for character in " \"'=") else repr(text)
