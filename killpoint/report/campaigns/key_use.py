"""Warn if the workload of a campaign could not have shown that writes were lost."""

from collections.abc import Iterator

from ...sim.base.doubts import Doubt, Severity
from ...sim.record import KeyUse
from ..formatting import clean, format_count

__all__ = ["find_key_doubts", "find_unreadable_doubts"]

FEW = 50
"""Fewer writes or keys are too few for a share."""

MOST_OVERWRITTEN = 2 / 3
"""The highest share of overwritten writes without a warning.  An even mix of reads and writes of one register already has about half."""


def find_key_doubts(use: KeyUse) -> Iterator[Doubt]:
    """Yield a warning for each reason why most writes were never read."""
    if use.writes >= FEW and use.overwritten > use.writes * MOST_OVERWRITTEN:
        message = (
            f"{use.overwritten / use.writes:.0%} of the writes were overwritten before any read returned them, which hides lost writes."
        )
        remedy = "Give the reads and writes an argument `key=any_key`, or append instead of overwriting."
        yield Doubt("unread-writes", Severity.WARNING, message, remedy)
    if use.without_reader:
        message = "No key was read back, because no operation is known to read `any_key`."
        yield Doubt("unread-writes", Severity.WARNING, message, "Give one `final=True`.")
    if use.keys >= FEW and use.unread > use.keys / 2:
        message = f"{use.unread / use.keys:.0%} of the written keys could not be read back, which hides lost writes."
        remedy = "Return None for a missing key, and raise `calm` if the system needs more time to recover."
        yield Doubt("unread-writes", Severity.WARNING, message, remedy)


def find_unreadable_doubts(runs: int, example: str) -> list[Doubt]:
    """Return a warning if any runs had an acknowledged key that could not be read."""
    if not runs:
        return []
    problem = f"In {format_count(runs, 'run')}, an acknowledged key could not be read after recovery, while other keys could"
    remedy = "To fail such a run, return None for a missing key, or add Progress() to `liveness`."
    return [Doubt("unreadable-key", Severity.UNKNOWN, f"{problem} ({clean(example, 200)}).  Its data may be lost.", remedy)]
