"""The table of a survey of crashes: per kind of boundary how often it was crossed and crashed at, and what failed."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from ..sim.disk.states import COUNTLESS
from .formatting import clean, counted
from .verdicts import columns

__all__ = ["Coverage", "Row", "coverage_text", "crash_table"]


class Row(msgspec.Struct):
    """One kind of boundary of one host.

    `crossed` counts in the run without a crash; `skipped` are crashes that would have left what an earlier one did.  `again` are second
    crashes, during the recovery from a first one at any boundary.  `unreached` are planned crashes that did not happen.
    """

    host: str
    event: str
    crossed: int = 0
    skipped: int = 0
    kills: int = 0
    power_losses: int = 0
    again: int = 0
    undecided: int = 0
    failed: dict[str, int] = {}
    """How many of its crashes made a property fail, by the property's name."""
    unreached: int = 0

    @property
    def crashes(self) -> int:
        """How many runs had their last crash here."""
        return self.kills + self.power_losses + self.again


class Coverage(msgspec.Struct):
    """How many of the disk states that the model allows a sweep covers.

    `complete` and `sampled` count boundaries.  `covered` and `possible` count states, summed over the sampled boundaries.  `possible` is
    an upper bound, which stops growing at `COUNTLESS`.
    """

    complete: int = 0
    sampled: int = 0
    covered: int = 0
    possible: int = 0


def coverage_text(coverage: Coverage, limit: int) -> str:
    """Describe the coverage of a sweep that tries at most `limit` disk states at a boundary before it samples."""
    if not coverage.sampled:
        return f"Disk states: all of them at every boundary (the limit is --states {limit})."
    share = coverage.covered / coverage.possible
    possible = "too many to count" if coverage.possible >= COUNTLESS else f"at most {coverage.possible:,}"
    return (
        f"Disk states: all of them at {coverage.complete:,} of {coverage.complete + coverage.sampled:,} boundaries.  "
        f"The rest have more than --states {limit}, and were sampled: {coverage.covered:,} of {possible} "
        f"({f'{share:.1%}' if share >= 0.001 else 'under 0.1%'})."
    )


_NUMBERS = {
    "crossed": "crossed",
    "kills": "killed",
    "power_losses": "power lost",
    "again": "again",
    "skipped": "skipped",
    "undecided": "undecided",
    "unreached": "not reached",
}
"""Fields of a row, and how their columns are called."""


def crash_table(rows: Iterable[Row]) -> list[str]:
    """One line per kind of boundary, hosts together; what failed by host, since that says where to look."""
    kinds: dict[str, list[Row]] = {}
    for row in rows:
        kinds.setdefault(row.event, []).append(row)
    sums = {event: {name: sum(getattr(row, name) for row in same) for name in _NUMBERS} for event, same in kinds.items()}
    shown = [name for name in _NUMBERS if name in ("crossed", "kills", "power_losses") or any(numbers[name] for numbers in sums.values())]
    table = [("boundary", "hosts", *(_NUMBERS[name] for name in shown), "failed")]
    for event, same in kinds.items():
        hosts = " ".join(clean(row.host, 40) for row in same)
        numbers = (f"{sums[event][name]:,}" for name in shown)
        table.append(
            (clean(event, 60), hosts, *numbers, "; ".join(_failed(row, alone=len(same) == 1) for row in same if row.failed) or "-")
        )
    return columns(table)


def _failed(row: Row, *, alone: bool) -> str:
    what = ", ".join(f"{clean(name, 60)} {counted(number, 'time')}" for name, number in row.failed.items())
    return what if alone else f"{clean(row.host, 40)}: {what}"
