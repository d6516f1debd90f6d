"""A run that is to be shown to people, told with whom its clients asked.

While exploring nobody notes that, since it takes a trace.  So the one run that is shown is made once more.
"""

from __future__ import annotations

from contextlib import suppress

import msgspec

from ..sim.call_targets import Sendings
from ..sim.record import Record
from ..sim.runtime.debugging import ignoring_breakpoints
from ..sim.scenario import Scenario
from ..sim.schedule import Call
from ..sim.session import run
from ..sim.user_errors import AuthorError

__all__ = ["retold"]


def retold(record: Record, scenario: type[Scenario]) -> Record:
    """The same record, with whom each call asked.  `scenario` is the class as its author wrote it.

    Cost: the run again, unless the system has one host.  Where that comes out otherwise, the record stays as it is.
    """
    schedule = record.schedule
    kind = scenario.mutant(schedule.mutant).fitted(schedule.settings)
    if len(kind.hosts) + len(kind.spares) < 2 or not any(isinstance(action, Call) for action in schedule.actions):
        return record
    with suppress(AuthorError), ignoring_breakpoints():
        again = run(schedule, scenario, trace_to=Sendings())
        if again.digest == record.digest:
            return msgspec.structs.replace(record, asked=again.asked)
    return record
