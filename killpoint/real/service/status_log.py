"""The status log of a service process: its latest observed values, and log lines for operators."""

from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import TextIO

from ...properties.history import Value

__all__ = ["StatusLog"]


class StatusLog:
    """The latest values that a program observed, and a log of its process's events.

    Changes to the values named in `kept` are logged.  Other values change too often to log.
    """

    def __init__(self, name: str, stream: TextIO, kept: tuple[str, ...] = ()) -> None:
        self._name = name
        self._stream = stream
        self._kept = frozenset(kept)
        self.observed: dict[str, Value] = {}

    def observe(self, values: Mapping[str, Value]) -> None:
        """Store observed values, and log those in `kept` that changed."""
        changed = {name: value for name, value in values.items() if name in self._kept and self.observed.get(name) != value}
        self.observed.update(values)
        if changed:
            self.write("state", **changed)

    def write(self, event: str, **facts: Value) -> None:
        """Log one line with the UTC time, process name, event and `facts`.  Ignore write errors, so a full disk does not stop the service."""
        time = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        fields = "".join(f" {name}={_format_value(value)}" for name, value in facts.items())
        with suppress(OSError, ValueError):
            self._stream.write(f"{time} {self._name} {event}{fields}\n")
            self._stream.flush()


def _format_value(value: Value) -> str:
    """Format a value for the log, quoting it if it is empty or has spaces, quotes, `=` or unprintable characters."""
    text = str(value)
    return text if text.isprintable() and text and not any(character in text for character in " \"'=") else repr(text)
