"""Estimate whether a scenario's runs are expensive, without measuring time.

Calibration and shrinking spend fewer runs on an expensive scenario.  Their results must not depend on the speed of the machine, so the
estimate uses only the kinds of the hosts.
"""

from ...sim.apps.app_hosts import find_apps
from ...sim.processes import ProcessProgram, find_process_hosts
from ...sim.scenario import Scenario
from ...sim.session import Session

__all__ = ["is_expensive", "is_protocol", "is_replicated", "list_apps"]


def is_expensive(scenario: type[Scenario]) -> bool:
    """Return True if a host is an `app` or a real server.  A run then typically takes 100 ms or more."""
    apps = find_apps(scenario, Session)
    programs = {**scenario.hosts, **scenario.outsiders}
    return any(name in apps or isinstance(program, ProcessProgram) for name, program in programs.items())


def is_protocol(scenario: type[Scenario]) -> bool:
    """Return True if several hosts may stand in for each other, which makes long runs pay.  An application with its database does not."""
    if len(scenario.hosts) < 2:
        return False
    programs = (*scenario.hosts.values(), *scenario.outsiders.values())
    return bool(scenario.roles) or not any(isinstance(program, ProcessProgram) and not program.is_app for program in programs)


def is_replicated(scenario: type[Scenario]) -> bool:
    """Return True for a protocol with roles or with a majority.  Two hosts without roles are usually a service and its store."""
    return is_protocol(scenario) and (bool(scenario.roles) or len(scenario.hosts) > 2)


def list_apps(scenario: type[Scenario]) -> list[str]:
    """Return the system hosts that run an app of either kind."""
    apps = {*find_apps(scenario, Session), *(name for name, program in find_process_hosts(scenario) if program.is_app)}
    return [name for name in scenario.hosts if name in apps]
