"""Render a schedule as the report of a run does, without running it."""

from math import inf

from killpoint.properties import History
from killpoint.report.text import run_lines
from killpoint.sim.record import Record, Statistics


def schedule_lines(schedule, strikes=(), *, servers=()):
    return run_lines(Record(schedule, "", inf, History(()), (), tuple(strikes), Statistics(servers=servers)))
