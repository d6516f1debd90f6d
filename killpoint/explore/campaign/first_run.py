"""Check the set-up of an application in its cheapest run: start each host and call each operation once, without faults or noise.

This **first run** is reported in place of schedule 0.  It is not needed if that schedule has passed, and each operation has succeeded in it.

A failed call proves nothing, because a host may start slowly and an operation may fail on an empty system.  So a search stops only if a
host reports an error, and a second run with many later calls serves no client either.
"""

import re
from collections.abc import Sequence

from msgspec.structs import replace

from ...report.formatting import clean
from ...report.handled import label_call_error, rejection_lines
from ...sim.record import Record
from ...sim.recording import list_last_output
from ...sim.scenario import Scenario, ScenarioError
from ...sim.scenario.unique_values import number_in_order
from ...sim.schedule import Call, Noise
from ...sim.session import run
from ..calibration import RUNS
from ..generate import generate
from ..inspection.cost import list_apps

__all__ = ["check_first_run"]

_FIRST_CALL, _LONGEST_WAIT = 0.5, 5.0
"""The virtual seconds before the first call, and the most between two calls."""

_LATE_CALLS, _LATE_SPAN = 40, 60.0
"""The most drawn calls of the second run, and the virtual seconds over which they are spread."""

_ERROR = re.compile(r"Traceback \(most recent call last\)|\b(ERROR|CRITICAL|FATAL)\b|\wError\b")


def check_first_run(scenario: type[Scenario], searched: Record, seed: int) -> Record | None:
    """Return the first run if a program crashes in it.  `searched` is the run of schedule 0.  Cost: at most two runs.

    Other violations are left to the search.

    Raises:
        ScenarioError: No call succeeds, and a host has reported an error.
    """
    header = searched.schedule
    owner = scenario.mutant(header.mutant)
    if not list_apps(owner) or _shows_service(owner, searched):
        return None
    quiet = header.replace(actions=(), noise=Noise(), overrides=())
    if not owner._kp_draws_calls():
        record = run(quiet, scenario)
        return record if _has_crashed(record) else None
    opening = [generate(scenario, seed, number, mutant=header.mutant, where=()) for number in range(RUNS)]
    calls = [action for schedule in opening for action in schedule.actions if isinstance(action, Call)]
    once = _call_each_once(owner, calls)
    for planned in (once, _spread([*calls[:_LATE_CALLS], *once])):
        actions = number_in_order(owner.operations(), tuple(planned))
        record = run(quiet.replace(actions=actions), scenario)
        if _has_crashed(record):
            return record
        if header.mutant is not None or not _is_broken(record):  # a planted bug is for the properties to find
            return None
    raise ScenarioError(_describe_errors(scenario, record))


def _shows_service(scenario: type[Scenario], record: Record) -> bool:
    """Return True if a run has no violation, and a success of each operation that the first run would call."""
    if record.failure is not None or not scenario._kp_draws_calls():
        return False
    served = {call.function for call in record.history.operations if call.ok}
    return all(spec.name in served for spec in scenario.operations().values() if spec.weight > 0 or spec.final)


def _call_each_once(scenario: type[Scenario], calls: Sequence[Call]) -> list[Call]:
    """Return one of the calls for each operation, in turn.  Final operations need none, because every run ends with them."""
    chosen = []
    at = _FIRST_CALL
    for spec in scenario.operations().values():
        call = next((call for call in calls if call.operation == spec.name), None)
        if call is not None and not spec.final:
            chosen.append(replace(call, at=at))
            at += min(spec.timeout, _LONGEST_WAIT)
    return chosen


def _spread(calls: Sequence[Call]) -> list[Call]:
    return [replace(call, at=round(_LATE_SPAN * number / len(calls), 4)) for number, call in enumerate(calls, 1)]


def _has_crashed(record: Record) -> bool:
    evidence = record.failure.evidence if record.failure else None
    return evidence is not None and evidence.category == "crash"


def _is_broken(record: Record) -> bool:
    """Return True if calls were made, none succeeded, and a host has reported an error."""
    operations = record.history.operations
    if not operations or any(operation.ok for operation in operations):
        return False
    return bool(_list_hosts_with_errors(record))


def _list_hosts_with_errors(record: Record) -> list[str]:
    hosts = {line.host for line in record.logs if line.level in ("error", "critical") or _ERROR.search(line.text)}
    return sorted(hosts)


def _describe_errors(scenario: type[Scenario], record: Record) -> str:
    lines = [f"{scenario.label()} served no client in {_LATE_SPAN:g} virtual seconds without faults, so the search did not begin."]
    last_calls = {operation.function: operation for operation in record.history.operations}
    lines += [f"{clean(name, 40)} ended with {label_call_error(operation)}" for name, operation in last_calls.items()]
    lines += rejection_lines(record)
    for host in _list_hosts_with_errors(record):
        lines.append(f"The last output of {clean(host, 40)}:")
        # The output of every start counts, because the latest one may not have reached its error yet.
        lines += [f"    {clean(row, 400)}" for row in list_last_output(host, (), record.logs)]
    lines.append("Check the app's arguments and environment.  To search anyway, run `killpoint explore` with --start 1.")
    return "\n".join(lines)
