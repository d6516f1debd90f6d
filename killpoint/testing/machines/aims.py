"""The faults that the directed search can place in a sequence of steps, and the hits at which it places them."""

from __future__ import annotations

from collections.abc import Hashable
from typing import NamedTuple

from ...explore.nemeses.single_faults.call_sites import CallSite
from ...sim.fault import Fault
from ...sim.schedule import Boundary

__all__ = ["Aim", "Hit"]


class Aim(NamedTuple):
    """A fault, and its place in a sequence.

    Attributes:
        key: Its identity in every sequence.
        family: The identity of its line of code.
        item: The position of the item before which it is armed.
        boundary: Its injection point, counted from there, if it waits for one.
        time: The virtual time at which it takes effect, or None for a fault between two items.
        timeout: For a held step, the time limit of the open call in seconds, or else 0.  None for any other fault.
        crashes: The crashes that follow a held sync, the mildest first.  Only a restart shows the state of the files.
        crashes_early: Whether they come just after the first write that meets the hold, and not after the recovery.
        kept_from: The point that a held sync must not pass at `time`, counted like `boundary`.
    """

    key: Hashable
    family: Hashable
    name: str
    fault: Fault
    item: int
    boundary: Boundary | None = None
    time: float | None = None
    timeout: float | None = None
    crashes: tuple[Fault, ...] = ()
    crashes_early: bool = False
    kept_from: Boundary | None = None


class Hit(NamedTuple):
    """A pass of a host through an injection point.  `boundary` counts from the start of the item at position `item`."""

    place: CallSite
    item: int
    boundary: Boundary
    time: float
