"""Find the doubts of a crash sweep."""

from collections.abc import Iterator
from functools import partial

import msgspec

from ...properties.verdict import Status
from ...report.campaigns.gaps import Gap, list_unjudged
from ...report.campaigns.ledger import Ledger
from ...report.campaigns.stats import Tally
from ...sim.base.doubts import Doubt, Severity
from ...sim.base.marks import skip
from ...sim.recording import property_name
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import run
from ..crash_points.points import KILL, POWER_LOSS
from ..crashes.results import SweepTally
from ..crashes.script import Script
from ..crashes.script_schedules import UNFINISHED
from .coverage import make_empty_tally, owe_checks
from .finish import FAULT_FREE, finish_run
from .preflight import find_guard_doubts
from .search_state import SearchState
from .sweep_jobs import SweepStarted

__all__ = ["count_baseline", "find_sweep_doubts", "find_sweep_gaps", "find_workload_doubts"]

_OF_WORKLOAD = ("nothing-ok", "never-written", "no-properties", "ignored-setting")


def count_baseline(scenario: type[Scenario], workload: Schedule) -> Tally:
    """Run a sweep's workload without a crash, and return its counts.  Unless it loses messages, it is the run without faults."""
    state = SearchState(scenario, make_empty_tally(scenario, workload.mutant), workload.seed, keeps_runs=False)
    state.tally.operations.clear()  # a short workload need not call them all
    rerun = partial(run, scenario=scenario)
    reason = "every run of the sweep has the workload's noise"
    state.count(0, finish_run(rerun(workload), scenario, 0, rerun=rerun, first_run_seed=None, refuse_fault_free=lambda: reason))
    return state.tally


def find_sweep_gaps(scenario: type[Scenario], tally: SweepTally, baseline: Tally) -> list[Gap]:
    """Return the declared checks that were judged after no crash.  A sweep owes recovery from the kinds of crash that it has tried."""
    if tally.violations or tally.crashes == sum(row.undecided for row in tally.rows):  # other doubts void the whole sweep
        return []
    tried = {KILL: any(row.kills for row in tally.rows), POWER_LOSS: any(row.power_losses for row in tally.rows)}
    ledger = Ledger()
    ledger.merge(tally.checks)
    owe_checks(ledger, scenario, [kind for kind, is_tried in tried.items() if is_tried])
    if FAULT_FREE in baseline.checks.accounts:
        ledger.owe(FAULT_FREE, baseline.checks.accounts[FAULT_FREE].example)
    for prop in scenario.liveness:
        ledger.owe(property_name(prop), skip("the crashes exceed `tolerates`", code=""))
    return list(list_unjudged(ledger, tally.crashes))


def find_sweep_doubts(scenario: type[Scenario], begun: SweepStarted, tally: SweepTally) -> Iterator[Doubt]:
    """Yield the doubts about the plan and its runs.  A sweep claims to be complete, so every crash without a verdict voids it."""
    if unreached := sum(row.unreached for row in tally.rows):
        message = f"{unreached:,} of the planned crashes did not happen: {tally.unreached}."
        remedy = "Every run must do the same up to its crash: look for state or randomness that Killpoint does not control."
        yield Doubt("crash-not-reached", Severity.UNKNOWN, message, remedy)
    if undecided := sum(row.undecided for row in tally.rows):
        message = f"The verdict is undecided after {undecided:,} of the crashes: {tally.undecided or 'see the table'}."
        yield Doubt("undecided", Severity.UNKNOWN, message, "Remove the cause.")
    if begun.verdict is Status.UNKNOWN:
        message = f"The verdict of the run without a crash is undecided: {begun.outcome.property}: {begun.outcome.reason}."
        if issubclass(scenario, Script) and "process=True" in message:
            # The refusal has ended `main`, so the doubts about its length and its points would mislead.
            refusal = begun.outcome.reason.partition(": this call escapes")[0].replace(
                "killpoint.app(..., process=True)", "`process = True`"
            )
            message = f"The script needs a process host, so no crash was tried: {refusal}."
            yield Doubt("undecided", Severity.UNKNOWN, message, "Add the line `process = True` to the script.")
            return
        yield Doubt("undecided", Severity.UNKNOWN, message, "Remove the cause.")
    if scenario._kp_private_hooks().is_unfinished(boundary.event for boundary in begun.boundaries):
        yield UNFINISHED
    if not tally.total and tally.left_out:
        yield Doubt("no-crashes", Severity.UNKNOWN, "No crash was tried: --most is 0.", "Raise it.")
    elif not tally.total:
        message = "No crash was tried: no host reached an injection point."
        yield Doubt("no-crashes", Severity.UNKNOWN, message, "Let the program write a file or send a message.")
    yield from find_guard_doubts(scenario)
    yield from begun.outcome.doubts
    known = {doubt.code for doubt in begun.outcome.doubts}
    yield from (doubt for doubt in tally.doubts.values() if doubt.code not in known)


def find_workload_doubts(baseline: Tally) -> Iterator[Doubt]:
    """Yield the doubts about the calls and the declaration.  `baseline` has counted the run without a crash."""
    has_written = any(baseline.operations.get(name, {}).get("ok") for name in baseline.writers or ())
    for doubt in (*baseline.doubts, *baseline.waived):
        if doubt.code in _OF_WORKLOAD:
            yield doubt
        elif doubt.code == "write-never-ok" and not has_written:  # every crash repeats these calls, so none can lose a write
            yield msgspec.structs.replace(doubt, severity=Severity.UNKNOWN)
