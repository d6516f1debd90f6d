"""The part of a failure report that says where a lost item still is, and whether a longer wait brings it back."""

import msgspec

from ..formatting import clean

__all__ = ["HeldItem", "Redelivery", "redelivery_lines"]

_SHOWN = 6


class HeldItem(msgspec.Struct, frozen=True):
    """An item in a table or key.  `kind` is `table` or a type of Redis, and `database` is "" for the default one."""

    item: int | str
    host: str
    database: str
    kind: str
    name: str


class Redelivery(msgspec.Struct, frozen=True):
    """The lost items that servers held when a run ended.

    Attributes:
        fails_with: The longest `calm` with which the schedule was seen to fail, in virtual seconds.
        passes_with: A `calm` with which it passes, or None if none was found.
        lock: A lock without a timeout that is never released, such as `the lock jobs`, or "".
    """

    held: tuple[HeldItem, ...]
    fails_with: float
    passes_with: float | None = None
    lock: str = ""


def redelivery_lines(report: Redelivery | None) -> list[str]:
    """Return the places of the items, and the results of longer waits."""
    if report is None:
        return []
    lines = ["When the run ended, a server still held missing items:"]
    for held in report.held[:_SHOWN]:
        database = f", database {clean(held.database, 40)}" if held.database else ""
        lines.append(f"    {clean(repr(held.item), 60)} is in the {held.kind} {clean(held.name, 100)} on {clean(held.host, 40)}{database}")
    if len(report.held) > _SHOWN:
        lines.append(f"    and {len(report.held) - _SHOWN:,} more")
    if report.passes_with is not None:
        return [*lines, f"They are only late: this schedule passes with `calm = {report.passes_with:g}` in the scenario."]
    lines.append(f"They are still missing after {report.fails_with:,g} virtual seconds without faults.  No longer wait was tried.")
    if report.lock:
        return [*lines, f"Nothing releases {clean(report.lock, 100)}, which has no timeout."]
    return [*lines, "If the system may take longer to deliver them, set `calm` in the scenario above that time."]
