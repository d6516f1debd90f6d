"""Decide which hosts a partial broadcast misses, and how late it reaches the others.

The simulator has no broadcast primitive.  A *broadcast* consists of the messages that one machine sends to two or more system hosts at one
virtual instant.  Its fate depends only on the run's seed, the sender and that instant, not on the order of the sends.
"""

from collections.abc import Sequence

from ..noise import keyed_integer

__all__ = ["decide_broadcast"]


def decide_broadcast(
    seed: int, sender: str, sent: float, receivers: Sequence[str], *, member: bool, rate: float
) -> tuple[Sequence[str], float]:
    """Return the receivers that miss a broadcast, and its delay as a fraction of the longest delay.

    Only a fraction `rate` of all broadcasts is affected.  Those reach the smallest possible majority.  A sender that is a `member` of the
    system counts towards that majority even if it sends nothing to itself.
    """
    number = keyed_integer(seed, "broadcast", sender, sent)
    if len(receivers) < 2 or number & 0xFFFF_FFFF >= rate * 2**32:
        return (), 0.0
    group = len(receivers) + (member and sender not in receivers)
    ranked = sorted(receivers, key=lambda name: keyed_integer(number, name))
    return ranked[: (group - 1) // 2], (number >> 32) / 2**32
