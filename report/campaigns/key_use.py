"""Warn if the workload of a campaign could not have shown that writes were lost."""

from __future__ import annotations

from ...sim.record import KeyUse

__all__ = ["describe_key_use"]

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
