"""Warn before a campaign about faults that can never be injected and properties that can never fail."""

from __future__ import annotations

from ...properties.invariants.recovery import Progress
from ...sim.execution import list_readers, list_spelling_warnings
from ...sim.processes import find_process_hosts, list_missing_guards, list_refused_kinds
from ...sim.scenario import Scenario

__all__ = ["list_guard_warnings", "preflight_warnings"]

ALONE = {
    "disk-swap": "there is no other disk to swap with; use disk-loss to give the host an empty disk",
    "remove-host": "no host would be left; use kill or power-loss to stop the host for a while",
}
"""The fault kinds that need a second host, each with an explanation that suggests alternatives."""


def list_guard_warnings(scenario: type[Scenario]) -> tuple[str, ...]:
    """Return a warning for each guard that the kernel lacks, if one of the scenario's apps is a process host."""
    if any(program.is_app for _, program in find_process_hosts(scenario)):
        return list_missing_guards()
    return ()


def preflight_warnings(scenario: type[Scenario]) -> list[str]:
    """Return a warning for a likely misspelling, a fault kind that cannot be injected, and `Progress` without a final operation."""
    lines = list_spelling_warnings(scenario)
    if len(scenario.hosts) == 1:
        kinds = dict.fromkeys(scenario.faults.names())
        lines += [f"{kind} cannot be injected, as {scenario.label()} has one host: {why}" for kind, why in ALONE.items() if kind in kinds]
    lines += list_guard_warnings(scenario)
    servers = [name for name, _ in find_process_hosts(scenario) if name in scenario.hosts]
    refused = list_refused_kinds(scenario.faults)
    if servers and refused:
        why = "the disk and the memory of process hosts are not simulated; use kill or power-loss to test their recovery"
        lines.append(f"{', '.join(refused)} cannot be injected into {', '.join(dict.fromkeys(servers))}: {why}")
    checks_progress = any(isinstance(each, Progress) for each in (*scenario.properties, *scenario.liveness))
    operations = scenario.operations()
    if checks_progress and not any(operation.final for operation in operations.values()) and not list_readers(operations):
        what = "it checks the calls made after all faults have ended, and there are none"
        lines.append(f"Progress cannot fail: {what}; give {scenario.label()} an @operation(final=True)")
    return lines
