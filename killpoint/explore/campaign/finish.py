"""Finish a run in the same way for every entry point, so that its verdict does not depend on which one has made it.

One execution of a schedule cannot decide everything.  `finish_run` adds further runs in four cases:

- Unless schedule 0 shows that an app works, the app runs without faults (`first_run.py`).  A mistake in its set-up would waste the search.
- If only the final state is wrong, the run is repeated with time to catch up (`support/catch_up.py`).
- A passing run that has changed older objects is repeated with own memory for each start of a host (`sim/session/own_memory.py`).
- Some passing schedules are repeated without their faults (`fault_free.py`), because only such a run shows a hang that needs no fault.

A caller omits a step only through an argument.
"""

from collections.abc import Callable
from typing import Protocol

from msgspec.structs import replace

from ...sim.base.marks import HELD, Mark, skip
from ...sim.base.run_options import FULL, RunOptions
from ...sim.record import HeldSteps, Record, ShortRun, SingleFault
from ...sim.scenario import Scenario
from ...sim.schedule import Schedule
from ...sim.session import check_own_memory
from ..generate import calibrate
from ..support.catch_up import repeat_with_catch_up
from ..support.limits import has_cut_check
from .fault_free import find_fault_free_failure, plan_fault_free_run
from .first_run import check_first_run

__all__ = ["FAULT_FREE", "finish_run", "label_run", "mark_fault_free"]

FAULT_FREE = "hangs without faults"
"""The check that a search owes if it may refuse the reruns without faults."""

_REMEDY = "Let `killpoint explore` or a plain `machine(...)` search the scenario too."


class _Listed(Protocol):
    @property
    def single_fault(self) -> SingleFault | None: ...
    @property
    def held_steps(self) -> HeldSteps: ...
    @property
    def short_run(self) -> ShortRun | None: ...


def finish_run(
    record: Record,
    scenario: type[Scenario],
    number: int,
    *,
    rerun: Callable[[Schedule], Record],
    first_run_seed: int | None,
    refuse_fault_free: Callable[[], str] | None,
    options: RunOptions = FULL,
) -> Record:
    """Return the run that decides a schedule.  Cost: usually no run.

    Args:
        record: The schedule's own run.
        scenario: The scenario class.
        number: The position of the run in its search.
        rerun: Executes the schedule again, with time to catch up or with own memory.
        first_run_seed: The seed of the calls in an app's first run, or None to omit that run.  It only reports early what the search
            would report as a crash, or with the doubts `nothing-ok` and `operation-never-ok`.
        refuse_fault_free: Returns the reason why the run must not be repeated without its faults, or "".  A search in which it refuses
            every such rerun gets the doubt `not-judged`.
        options: The options of the run without faults.

    Raises:
        ScenarioError: The first run shows that an app cannot serve clients.
    """
    if number == 0 and first_run_seed is not None:
        record = check_first_run(scenario, record, first_run_seed) or record
    record = repeat_with_catch_up(record, rerun)
    record = check_own_memory(record, scenario, options, run=lambda schedule: repeat_with_catch_up(rerun(schedule), rerun))
    if record.failure is not None or has_cut_check():  # a request to stop should not wait for another run
        return record
    if refuse_fault_free is not None and plan_fault_free_run(scenario, number, record) is not None:
        if reason := refuse_fault_free():
            return mark_fault_free(record, skip(reason, _REMEDY, warn_after=None))
        record = mark_fault_free(record, HELD)
    return find_fault_free_failure(scenario, number, record, options) or record


def mark_fault_free(record: Record, mark: Mark) -> Record:
    """Return a run that says whether its repetition without faults takes place."""
    return replace(record, marks={**record.marks, FAULT_FREE: mark})


def label_run(record: Record, scenario: type[Scenario], nemeses: tuple[str, ...], listed: _Listed | None) -> Record:
    """Return a finished run with the facts that a session does not know.  `listed` is None unless it has applied all drawn actions."""
    record = replace(record, nemeses=nemeses, failover=calibrate(scenario).report_failover())
    if listed is None:
        return record
    return replace(record, single_fault=listed.single_fault, held_steps=listed.held_steps, short_run=listed.short_run)
