"""What this package needs from a world, beyond what a machine needs.  `World` documents the members."""

# ruff: noqa: D102  # the classes that implement these protocols document their members

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from ..machine import Machine, MachineWorld

if TYPE_CHECKING:
    from .activation import Drive

__all__ = ["ControlledWorld"]


class ControlledWorld(MachineWorld, Protocol):
    """A world that can be driven and torn down."""

    @property
    def drive(self) -> Drive: ...
    def wake(self, machine: Machine, deadline: float) -> None: ...
    def resume(self, machine: Machine, cause: int | None = None) -> None: ...
    def tear_down(self) -> None: ...
