"""Find the doubts that a scenario's declaration gives before anything runs."""

from collections.abc import Iterator

from ...properties.invariants.recovery import Progress
from ...report.doubts import format_doubt
from ...sim.activation.patching import find_hook_doubts
from ...sim.base.doubts import Doubt, Severity, list_waived
from ...sim.fault import Fault
from ...sim.faults.disk import BitRot, Scar, TruncatedFile
from ...sim.processes import find_process_hosts, list_missing_guards, list_refused_kinds
from ...sim.scenario import Scenario
from ...sim.scenario.key_theft import KeyTheft, find_theft_doubts, find_unchecked_hosts
from ...sim.scenario.keys import list_read_back
from ...sim.scenario.settings import list_misplaced

__all__ = ["find_declaration_doubts", "find_guard_doubts", "list_guard_warnings", "preflight_warnings"]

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


def find_guard_doubts(scenario: type[Scenario]) -> Iterator[Doubt]:
    """Yield a doubt for each guard of the scenario's hosts that is off on this machine."""
    yield from find_hook_doubts()
    for warning in list_guard_warnings(scenario):
        yield Doubt("guard-off", Severity.NOTE, f"On this machine, {warning}.", "Run the test on a kernel with that feature too.")


def preflight_warnings(scenario: type[Scenario]) -> list[str]:
    """Return the lines to show before a search, so that the user need not wait for its summary to correct a mistake."""
    doubts = [*_check_settings(scenario), *_check_progress(scenario)]
    waived = list_waived(scenario.waive)
    return [*(format_doubt(doubt) for doubt in doubts if not doubt.is_waived(waived)), *list_guard_warnings(scenario)]


def find_declaration_doubts(scenario: type[Scenario]) -> Iterator[Doubt]:
    """Yield a doubt for each setting that has no effect, for each guard that is off, and if there are no faults or no properties."""
    yield from _check_settings(scenario)
    yield from find_guard_doubts(scenario)
    yield from _check_damage(scenario)
    if issubclass(scenario, KeyTheft):
        yield from find_unchecked_hosts(scenario)
        if "compromise-key" not in scenario.faults.names():  # otherwise the first theft reports it
            yield from find_theft_doubts(scenario)
    if not scenario._kp_private_hooks().serves_clients:  # a script or a marked test declares neither
        return
    # Programs without operations check themselves, and are often searched only for races.
    severity = Severity.WARNING if scenario.operations() else Severity.NOTE
    if not list(scenario.faults):
        yield Doubt("no-faults", severity, "The scenario declares no faults.", "Set `faults`, for example to `faults.kills()`.")
    if not scenario.properties and not scenario.liveness:
        yield Doubt(
            "no-properties", severity, "The scenario has no properties, so only exceptions and hangs can fail.", "Set `properties`."
        )


def _check_settings(scenario: type[Scenario]) -> Iterator[Doubt]:
    for setting in list_misplaced(scenario, scenario):
        yield Doubt("ignored-setting", Severity.WARNING, setting.describe("a scenario"), "Correct or remove it.")
    for kind, why in ALONE.items():
        if len(scenario.hosts) == 1 and kind in scenario.faults.names():
            message = f"{kind} cannot be injected, as {scenario.label()} has one host: {why}."
            yield Doubt("fault-not-applicable", Severity.WARNING, message, "Replace it in `faults`.")
    servers = dict.fromkeys(name for name, _ in find_process_hosts(scenario) if name in scenario.hosts)
    refused = list_refused_kinds(scenario.faults)
    if servers and refused:
        why = "process hosts use real files and real memory"
        message = f"{', '.join(refused)} cannot be injected into {', '.join(servers)}: {why}."
        yield Doubt("fault-not-applicable", Severity.NOTE, message, "Use kill or power-loss to test their recovery.")


def _check_damage(scenario: type[Scenario]) -> Iterator[Doubt]:
    """Note damage to files without a restart, because most servers read their files only when they start.

    A search drops the doubt once a host has read a damaged file.
    """
    kinds = [Fault.registry.get(name, Fault) for name in scenario.faults.names()]
    damages = {kind for kind in kinds if issubclass(kind, Scar)}
    restarts = any(kind.tagged() & {"crash", "restart"} for kind in kinds)
    if not damages or restarts:
        return
    has_processes = any(name in scenario.hosts for name, _ in find_process_hosts(scenario))
    if has_processes or not damages <= {BitRot, TruncatedFile}:
        message = "Files are damaged, but no fault restarts a host, and Killpoint cannot see whether a host reads this damage."
        yield Doubt("fault-ineffective", Severity.ADVICE, message, "Add `faults.kills()` if only a start reads the files.")
    else:
        message = "No host read a damaged file, and no fault restarts a host."
        yield Doubt("fault-ineffective", Severity.NOTE, message, "Add `faults.kills()`.")


def _check_progress(scenario: type[Scenario]) -> Iterator[Doubt]:
    """Predict the unmet need of a `Progress` without a final operation.  The search itself reports it from its counts."""
    checks_progress = any(isinstance(each, Progress) for each in (*scenario.properties, *scenario.liveness))
    operations = scenario.operations()
    if checks_progress and not any(operation.final for operation in operations.values()) and not list_read_back(operations):
        message = "Progress cannot fail: it checks the calls made after all faults have ended, and there are none."
        yield Doubt("need-unmet", Severity.WARNING, message, f"Give {scenario.label()} an @operation(final=True).")
