"""Warn in a test if the kernel cannot confine the apps that are process hosts."""

from ..explore.campaign.preflight import list_guard_warnings
from ..sim.scenario import Scenario
from .errors import warn_without_failing

__all__ = ["warn_about_guards"]


def warn_about_guards(scenario: type[Scenario]) -> None:
    """Issue a `KillpointWarning` for each missing guard.  Call this before the first process starts."""
    for message in list_guard_warnings(scenario):
        warn_without_failing(message)
