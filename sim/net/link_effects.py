"""The effects of faults on one link, in addition to the run's noise.

Several faults can affect a link at once.  Delays add up and the lowest bandwidth applies.  Probabilities of loss, duplication and
reordering combine as independent events.  For other effects the largest value applies.  An unaffected link has no object and costs nothing.
"""

from math import fsum, inf
from typing import TYPE_CHECKING

import msgspec

from ..base.decisions import Noise

if TYPE_CHECKING:
    from ..machine import Delivery, Machine

__all__ = ["ActiveLinkEffects", "LinkEffect"]


class LinkEffect(msgspec.Struct, frozen=True):
    """The effect of one fault on a link.

    Attributes:
        delay: Extra seconds for every message.
        noise: Extra noise.
        bytes_per_second: The bandwidth limit.
        hold: Whether messages are held until the fault ends.
        corrupt: The fraction of messages that is corrupted.
        copy_delay: Extra seconds for duplicates.
        stragglers: The fraction of messages that is delayed by `straggler_delay` seconds.
        partial: The fraction of broadcasts that reaches only a majority, up to `broadcast_delay` seconds late.
    """

    delay: float = 0.0
    noise: Noise = Noise()
    bytes_per_second: float = inf
    hold: bool = False
    corrupt: float = 0.0
    copy_delay: float = 0.0
    stragglers: float = 0.0
    straggler_delay: float = 0.0
    partial: float = 0.0
    broadcast_delay: float = 0.0


class ActiveLinkEffects:
    """The combined effect of the active faults on one link.  `held` lists the held messages, with their sender's index and send count."""

    __slots__ = (
        "_busy", "_noise", "_troubles", "broadcast_delay", "copy_delay", "corrupt", "delay", "held", "hold", "noise", "partial", "rate",
        "straggler_delay", "stragglers",
    )  # fmt: skip

    def __init__(self, noise: Noise) -> None:
        self._noise = noise
        self._troubles: list[LinkEffect] = []
        self._busy = 0.0
        self.held: list[tuple[Delivery, Machine, int, float]] = []
        self._combine()

    def __bool__(self) -> bool:
        return bool(self._troubles)

    def add(self, trouble: LinkEffect) -> None:
        """Activate the effect of a fault."""
        self._troubles.append(trouble)
        self._combine()

    def remove(self, trouble: LinkEffect) -> None:
        """Deactivate the effect of a fault."""
        self._troubles.remove(trouble)
        self._combine()

    def lag(self, now: float, size: int) -> float:
        """Queue a message of `size` bytes and return its extra delay in seconds: queueing, transmission and the fixed delay."""
        start = max(now, self._busy)
        self._busy = start + size / self.rate
        return self._busy - now + self.delay

    def _combine(self) -> None:
        some = self._troubles
        self.delay = fsum(trouble.delay for trouble in some)
        self.rate = min((trouble.bytes_per_second for trouble in some), default=inf)
        self.hold = any(trouble.hold for trouble in some)
        self.corrupt = max((trouble.corrupt for trouble in some), default=0.0)
        self.copy_delay = max((trouble.copy_delay for trouble in some), default=0.0)
        self.stragglers = max((trouble.stragglers for trouble in some), default=0.0)
        self.straggler_delay = max((trouble.straggler_delay for trouble in some), default=0.0)
        self.partial = max((trouble.partial for trouble in some), default=0.0)
        self.broadcast_delay = max((trouble.broadcast_delay for trouble in some), default=0.0)
        noise = self._noise
        for trouble in some:
            noise = _combine_noise(noise, trouble.noise)
        self.noise = noise


def _combine_noise(one: Noise, other: Noise) -> Noise:
    """Combine two noise levels for a link.  Latencies add up, and probabilities combine as independent events."""
    return Noise(
        latency=one.latency + other.latency,
        loss=_combine_probability(one.loss, other.loss),
        duplicate=_combine_probability(one.duplicate, other.duplicate),
        reorder=_combine_probability(one.reorder, other.reorder),
    )


def _combine_probability(one: float, other: float) -> float:
    return 1.0 - (1.0 - one) * (1.0 - other) if one and other else one or other
