"""What a campaign would try in vain, whatever the schedule: kinds of fault that cannot strike, and `Progress` with nothing to look at.

It is said before the campaign.
"""

from __future__ import annotations

from ...properties.invariants.recovery import Progress
from ...sim.scenario import Scenario

__all__ = ["pointless"]

ALONE = {
    "partition": "a partition is between hosts; flap and swizzle cut a host off from its clients as well",
    "disk-swap": "a disk is swapped with another host's; disk-loss gives it an empty one",
    "remove-host": "nothing would be left; kill and power-loss take it away for a while",
}
"""Kinds that need a second host, and what would strike instead."""


def pointless(scenario: type[Scenario]) -> list[str]:
    """A sentence for each."""
    lines = []
    if len(scenario.hosts) == 1:
        kinds = dict.fromkeys(scenario.faults.names())
        lines += [f"{kind} cannot strike, as {scenario.label()} has one host: {why}" for kind, why in ALONE.items() if kind in kinds]
    looks = any(isinstance(each, Progress) for each in (*scenario.properties, *scenario.liveness))
    if looks and not any(operation.final for operation in scenario.operations().values()):
        what = "it looks at what is called after all faults have ended, and nothing is"
        lines.append(f"Progress cannot fail: {what}; give {scenario.label()} an @operation(final=True)")
    return lines
