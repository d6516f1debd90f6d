"""Recognize an app that cannot start.  Its exception is the whole explanation, so it is shown before any further run."""

from ...properties.history import Incident
from ...properties.invariants.safety import HANGS
from ...report.formatting import clean
from ...sim.record import Record
from ...sim.scenario import Scenario
lazy from ..inspection.cost import list_apps

__all__ = ["is_failed_start", "list_crash_cause"]

_START_SECONDS = 0.1
"""How long a start may take in virtual time.  Imports take none, but a launcher polls for its children."""


def is_failed_start(record: Record, scenario: type[Scenario]) -> bool:
    """Return True if an app crashes as it starts, or in a loop, although nothing has disturbed or called it."""
    crash = _find_fault_free_crash(record)
    if crash is None or record.schedule.overrides:
        return False
    if crash.detail.get("error") == "CrashLoop":
        is_starting = not record.schedule.actions
    else:
        is_starting = crash.time <= _START_SECONDS and not record.history.operations and not record.statistics.messages_delivered
    return is_starting and crash.host in list_apps(scenario.mutant(record.schedule.mutant))


def list_crash_cause(record: Record) -> list[str]:
    """Return the indented lines that show the exception and the last output of a crash without faults.  Other runs have none."""
    crash = _find_fault_free_crash(record)
    if crash is None:
        return []
    detail = crash.detail
    lines = [f"{detail.get('error')}: {detail.get('message', '')}".removesuffix(": ")]
    if where := detail.get("where"):
        lines.append(f"at {where}")
    output = detail.get("output") or detail.get("printed_errors")
    if isinstance(output, tuple):
        lines += [str(row) for row in output if str(row) not in lines[0]]
    return [f"    {clean(line, 400)}" for line in lines]


def _find_fault_free_crash(record: Record) -> Incident | None:
    evidence = None if record.failure is None else record.failure.evidence
    if evidence is None or any(strike.struck for strike in record.strikes):
        return None
    for event in record.history:
        if isinstance(event, Incident) and event.kind == "crash" and event.index in evidence.events:
            return None if event.detail.get("error") in HANGS else event
    return None
