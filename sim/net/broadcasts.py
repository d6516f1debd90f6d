"""Partial broadcasts: what a host sends to several others at one moment reaches a bare majority, and late.

The simulator has no broadcast primitive.  A *broadcast* is all that one machine sends to two or more hosts of the system at one virtual
instant.  Its fate is drawn once, from the run's seed, the sender and that instant, so it does not depend on the order of the sends.
"""

from __future__ import annotations

from collections.abc import Sequence

from ..noise import keyed_integer

__all__ = ["fate"]


def fate(seed: int, sender: str, sent: float, receivers: Sequence[str], *, member: bool, rate: float) -> tuple[Sequence[str], float]:
    """Which receivers miss a broadcast, and how late it reaches the others, as a share (0 to 1) of the longest delay.

    Only the share `rate` of all broadcasts is affected.  As many receivers miss it as still leaves a majority.  A sender that is a `member`
    of the system counts towards that majority even if it sends nothing to itself.
    """
    number = keyed_integer(seed, "broadcast", sender, sent)
    if len(receivers) < 2 or number & 0xFFFF_FFFF >= rate * 2**32:
        return (), 0.0
    group = len(receivers) + (member and sender not in receivers)
    ranked = sorted(receivers, key=lambda name: keyed_integer(number, name))
    return ranked[: (group - 1) // 2], (number >> 32) / 2**32
