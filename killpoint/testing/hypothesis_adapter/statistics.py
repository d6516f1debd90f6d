"""Collect and print the statistics of a test that Hypothesis runs in batches."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from .internals import (
    describe_statistics,
    with_collector,
)


class Statistics:
    """The data behind `--hypothesis-show-statistics`, merged over all batches of a test."""

    def __init__(self) -> None:
        self._merged: dict[str, Any] = {}

    @property
    def has_targets(self) -> bool:
        """True if the test has called `hypothesis.target`."""
        return bool(self._merged.get("targets"))

    @contextmanager
    def collect(self) -> Iterator[None]:
        """Add the statistics of the Hypothesis test that runs in the block."""
        with with_collector(self._merge):
            yield

    def add_example(self, seconds: float, events: Sequence[str], *, failed: bool) -> None:
        """Add an example that ran without Hypothesis's engine."""
        case = {"status": "interesting" if failed else "valid", "runtime": seconds, "drawtime": 0.0, "events": events}
        self._merge({"generate-phase": {"test-cases": [case], "duration-seconds": seconds, "distinct-failures": int(failed)}})

    def merge(self, other: Statistics) -> None:
        """Add the examples that another process has run."""
        self._merge(other._merged)

    def describe(self, test: str, stop_reason: str) -> str:
        """Return the text that Hypothesis would print for the pytest node `test`."""
        return str(describe_statistics(self._merged | {"nodeid": test, "stopped-because": stop_reason}))

    def _merge(self, more: dict[str, Any]) -> None:
        for key, value in more.items():
            known = self._merged.setdefault(key, value)
            if known is value:
                continue
            if key.endswith("-phase"):
                known["test-cases"] += value["test-cases"]
                known["duration-seconds"] += value["duration-seconds"]
                known["distinct-failures"] = value["distinct-failures"]
            elif key == "targets":
                known.update({label: max(score, known.get(label, score)) for label, score in value.items()})
