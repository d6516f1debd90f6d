"""Collect and print the statistics of a test whose examples run one at a time."""

from collections.abc import Mapping, Sequence
from typing import Any

from .internals import describe_statistics


class Statistics:
    """The data behind `--hypothesis-show-statistics`, for one run or a whole test."""

    def __init__(self) -> None:
        self._merged: dict[str, Any] = {}

    def add_example(self, status: str, seconds: float, events: Sequence[str], scores: Mapping[str, float] = frozendict()) -> None:
        """Add an example.  `status` is as in `Example`."""
        case = {"status": status, "runtime": seconds, "drawtime": 0.0, "events": events}
        phase = {"test-cases": [case], "duration-seconds": seconds, "distinct-failures": int(status == "interesting")}
        self._merge({"generate-phase": phase, "targets": dict(scores)})

    def merge(self, other: Statistics) -> None:
        """Add the examples of a later run."""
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
