"""Add the hosts that each client call contacted to a record that will be displayed.

Collecting them needs a trace, which is too slow during exploration.  So only the displayed run is repeated with a trace.
"""

from __future__ import annotations

from contextlib import suppress

import msgspec

from ..sim.base.user_errors import AuthorError
from ..sim.execution.call_targets import ClientSendTrace
from ..sim.record import Record
from ..sim.runtime.debugging import ignoring_breakpoints
from ..sim.scenario import Scenario
from ..sim.schedule import Call
from ..sim.session import run

__all__ = ["add_contacted_hosts"]


def add_contacted_hosts(record: Record, scenario: type[Scenario]) -> Record:
    """Return a copy of `record` whose `asked` field lists the hosts that each call contacted.

    `scenario` is the class without the mutant.  The record is returned unchanged if it has them, the system has one host, the schedule
    has no calls, or the second run differs from the first.  Cost: one run.
    """
    schedule = record.schedule
    kind = scenario.mutant(schedule.mutant).fitted(schedule.settings)
    if record.asked or len(kind.hosts) + len(kind.spares) < 2 or not any(isinstance(action, Call) for action in schedule.actions):
        return record
    with suppress(AuthorError), ignoring_breakpoints():
        again = run(schedule, scenario, trace_to=ClientSendTrace())
        if again.digest == record.digest:
            return msgspec.structs.replace(record, asked=again.asked)
    return record
