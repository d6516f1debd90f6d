"""The table of a crash sweep: hits, crashes and failures for each kind of injection point."""

from collections.abc import Iterable

import msgspec

from ...sim.disk.states import COUNTLESS
from ..formatting import clean, format_count
from ..verdicts import columns

__all__ = ["DiskStateCoverage", "Row", "coverage_text", "crash_table"]


class Row(msgspec.Struct):
    """The counts for one kind of injection point on one host.

    Attributes:
        crossed: Hits in the run without a crash.
        skipped: Crashes that were skipped because an earlier one leaves the same state.
        again: Second crashes here, during the recovery from a first crash at any injection point.
        unreached: Planned crashes that did not happen.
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
    """The number of crashes that made a property fail, by property name."""
    unreached: int = 0

    @property
    def crashes(self) -> int:
        """The number of runs whose last crash was here."""
        return self.kills + self.power_losses + self.again


class DiskStateCoverage(msgspec.Struct):
    """How many of the possible disk states a sweep covers.

    `complete` and `sampled` count injection points.  `covered` and `possible` count states, summed over the sampled points.  `possible` is
    an upper bound, capped at `COUNTLESS`.
    """

    complete: int = 0
    sampled: int = 0
    covered: int = 0
    possible: int = 0


def coverage_text(coverage: DiskStateCoverage, limit: int) -> str:
    """Describe the coverage of a sweep that samples where an injection point has more than `limit` disk states."""
    if not coverage.sampled:
        return f"Disk states: all of them at every injection point (the limit is --states {limit})."
    share = coverage.covered / coverage.possible
    possible = "too many to count" if coverage.possible >= COUNTLESS else f"at most {coverage.possible:,}"
    return (
        f"Disk states: all of them at {coverage.complete:,} of {coverage.complete + coverage.sampled:,} injection points.  "
        f"The rest have more than --states {limit}, and were sampled: {coverage.covered:,} of {possible} "
        f"({f'{share:.1%}' if share >= 0.001 else 'under 0.1%'})."
    )


_NUMBERS = {
    "crossed": "hits",
    "kills": "kills",
    "power_losses": "power losses",
    "again": "again",
    "skipped": "skipped",
    "undecided": "undecided",
    "unreached": "not reached",
}
"""The column heading for each field of `Row`."""


def crash_table(rows: Iterable[Row]) -> list[str]:
    """Return one line per kind of injection point.  Counts are summed over hosts, but failures are listed by host."""
    kinds: dict[str, list[Row]] = {}
    for row in rows:
        kinds.setdefault(row.event, []).append(row)
    sums = {event: {name: sum(getattr(row, name) for row in same) for name in _NUMBERS} for event, same in kinds.items()}
    shown = [name for name in _NUMBERS if name in ("crossed", "kills", "power_losses") or any(numbers[name] for numbers in sums.values())]
    table = [("injection point", "hosts", *(_NUMBERS[name] for name in shown), "failed")]
    for event, same in kinds.items():
        hosts = " ".join(clean(row.host, 40) for row in same)
        numbers = (f"{sums[event][name]:,}" for name in shown)
        table.append(
            (clean(event, 60), hosts, *numbers, "; ".join(_format_failures(row, alone=len(same) == 1) for row in same if row.failed) or "-")
        )
    return columns(table)


def _format_failures(row: Row, *, alone: bool) -> str:
    what = ", ".join(f"{clean(name, 60)} {format_count(number, 'time')}" for name, number in row.failed.items())
    return what if alone else f"{clean(row.host, 40)}: {what}"
