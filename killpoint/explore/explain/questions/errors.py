"""Answer `errors`: the first exception of each kind, with the `except` clauses that it reached."""

import sys

from ....report.answers.rows import Answer, ErrorRow
from ....report.formatting import short
from ....sim.scenario import Scenario
from ....sim.schedule import Schedule
from ..table.errors import ErrorRecorder
from .question import Question

__all__ = ["answer_errors"]


def answer_errors(question: Question, schedule: Schedule, scenario: type[Scenario]) -> Answer:
    """Return each new kind of exception."""
    errors = ErrorRecorder(question)
    record = errors.replay(schedule, scenario)
    rows = []
    for flight in errors.list_kinds(record):
        handlers = *(each for each in flight.handlers if each is not flight.end), flight.end
        message = short(flight.message, sys.maxsize if question.full else 160)
        cause = flight.list_causes()[0].index
        rows.append(ErrorRow(flight.time, flight.host, flight.name, message, flight.origin, flight.call, handlers, flight.count, cause))
        if len(flight.hosts) > 1:
            errors.notes.append(f"The count of {flight.name} at {flight.origin} covers the hosts {', '.join(flight.hosts)}.")
    return errors.answer(rows, record)
