"""Estimate whether a scenario's runs are expensive, without measuring time.

Calibration and shrinking spend fewer runs on an expensive scenario.  Their results must not depend on the speed of the machine, so the
estimate uses only the declaration.
"""

from __future__ import annotations

from ...sim.scenario import Scenario

__all__ = ["is_expensive", "is_protocol", "list_apps"]

_SERVERS = "killpoint.sim.servers."
_APPS = "killpoint.sim.apps."
_PROCESS_PACKAGES = (_APPS, _SERVERS)
"""The packages whose host programs start a whole application or server.  They are named here so that asking does not import them."""


def is_expensive(scenario: type[Scenario]) -> bool:
    """Return True if a host is an `app` or a real server.  A run then typically takes 100 ms or more."""
    programs = (*scenario.hosts.values(), *scenario.outsiders.values())
    return any(type(program).__module__.startswith(_PROCESS_PACKAGES) for program in programs)


def is_protocol(scenario: type[Scenario]) -> bool:
    """Return True if several hosts may stand in for each other, which makes long runs pay.  An application with its database does not."""
    if len(scenario.hosts) < 2:
        return False
    programs = (*scenario.hosts.values(), *scenario.outsiders.values())
    return bool(scenario.roles) or not any(type(program).__module__.startswith(_SERVERS) for program in programs)


def list_apps(scenario: type[Scenario]) -> list[str]:
    """Return the system hosts that run an app of either kind."""
    return [name for name, program in scenario.hosts.items() if type(program).__module__.startswith(_APPS)]
