"""A failure report shows the exception that a framework has caught and logged."""

import logging
from typing import ClassVar

from killpoint import Scenario, Schedule
from killpoint.report.handled import describe_errors
from killpoint.report.notes import logged_error_lines
from killpoint.report.stats import Tally
from killpoint.sim.session import run


def serve(_host):
    try:
        int("five")
    except ValueError:
        logging.getLogger("web").exception("request \x1b[2J failed")
    raise RuntimeError("no request was served")


class Failing(Scenario):
    hosts: ClassVar = {"web": serve}


def test_the_summary_counts_the_logged_exceptions_of_a_failing_run():
    record, tally = run(Schedule("Failing", 0), Failing), Tally()
    tally.add(record)
    assert record.failure is not None
    (line,) = describe_errors(tally.errors)
    assert line.startswith("Logged: ValueError at")


def test_the_last_logged_error_is_shown_as_text():
    heading, message, cause = logged_error_lines(run(Schedule("Failing", 0), Failing))
    assert heading.startswith("Last error in the log, from web at")
    assert "\x1b" not in message
    assert "ValueError: invalid literal" in cause
