"""Warn if the workload of a campaign could not have shown that writes were lost."""

from __future__ import annotations

from ...sim.record import KeyUse
from ..formatting import clean, format_count

__all__ = ["describe_key_use", "describe_unreadable"]

FEW = 50
"""Fewer writes or keys are too few for a share."""


def describe_key_use(use: KeyUse) -> list[str]:
    """Return a warning for each reason why most writes were never read."""
    warnings = []
    if use.writes >= FEW and use.overwritten > use.writes / 2:
        warnings.append(
            f"{use.overwritten / use.writes:.0%} of the writes were overwritten before any read returned them, which hides lost writes.  "
            "Give the reads and writes an argument `key=any_key`, or append instead of overwriting."
        )
    if use.without_reader:
        warnings.append("No key was read back, because no operation is known to read `any_key`.  Give one `final=True`.")
    if use.keys >= FEW and use.unread > use.keys / 2:
        warnings.append(
            f"{use.unread / use.keys:.0%} of the written keys could not be read back, which hides lost writes.  "
            "Return None for a missing key, and raise `calm` if the system needs more time to recover."
        )
    return warnings


def describe_unreadable(runs: int, example: str) -> list[str]:
    """Return a warning if any runs had an acknowledged key that could not be read."""
    if not runs:
        return []
    problem = f"In {format_count(runs, 'run')}, an acknowledged key could not be read after recovery, while other keys could"
    remedy = "To fail such a run, return None for a missing key, or add Progress() to `liveness`"
    return [f"{problem} ({clean(example, 200)}).  Its data may be lost.  {remedy}."]
