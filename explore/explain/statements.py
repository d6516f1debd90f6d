"""Build the table of SQL statements and Redis commands for a failing run."""

from __future__ import annotations

from contextlib import suppress

from ...report.statements import StatementReport
from ...report.wire import build_statement_report
from ...sim.base.user_errors import AuthorError
from ...sim.record import Record
from ...sim.runtime.debugging import ignoring_breakpoints
from ...sim.scenario import Scenario
from ...sim.session import run

__all__ = ["explain_statements"]

_DIFFERED = "The statements are not shown, because a second run of the schedule, which recorded them, differed."


def explain_statements(record: Record, scenario: type[Scenario]) -> StatementReport | None:
    """Return the statements that the servers of a failing run received, or None if there are none.

    `scenario` is the class without the mutant.  Cost: one run, if the scenario has a server and the record has no trace.
    """
    if record.failure is None or not record.digest:
        return None
    if record.trace is not None:
        return build_statement_report(record)
    kind = scenario.mutant(record.schedule.mutant).fitted(record.schedule.settings)
    if not any(hasattr(program, "wire_protocol") for program in (*kind.hosts.values(), *kind.outsiders.values(), *kind.spares.values())):
        return None
    with suppress(AuthorError), ignoring_breakpoints():
        again = run(record.schedule, scenario, trace=True)
        if again.digest == record.digest:
            return build_statement_report(again)
    return StatementReport(notes=(_DIFFERED,))
