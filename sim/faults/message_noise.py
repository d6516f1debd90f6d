"""Keep the noise and the faults that a search adds within a scenario's `message_noise`.

A session executes any schedule as it is.  The faults of a scenario's mix, and those that a user injects, are never held back.
"""

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from ..fault import Fault
from ..schedule import Noise
from . import Delay, Duplicate, Loss, PartialBroadcast, Reorder

__all__ = ["allows_fault", "restrict_noise"]

_NOISE_NEEDS = {"loss": "loss", "duplicate": "duplicate", "reorder": "reorder", "latency": "reorder"}
"""The name that each level of noise needs.  Latencies are drawn for each message, so they reorder too."""

_FAULT_NEEDS: Mapping[type[Fault], tuple[str, ...]] = {
    Loss: ("loss",),
    Duplicate: ("duplicate",),
    Reorder: ("reorder",),
    Delay: ("reorder",),  # when it ends, new messages overtake the delayed ones
    PartialBroadcast: ("loss", "reorder"),
}


def restrict_noise(noise: Noise, allowed: Collection[str]) -> Noise:
    """Return the noise without the levels that `allowed` rules out."""
    return replace(noise, **{level: 0.0 for level, name in _NOISE_NEEDS.items() if name not in allowed})


def allows_fault(kind: type[Fault], allowed: Collection[str]) -> bool:
    """Return True if a search may add this kind of fault to a network with the `allowed` noise."""
    return all(name in allowed for name in _FAULT_NEEDS.get(kind, ()))
