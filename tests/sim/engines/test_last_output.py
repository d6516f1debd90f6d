"""The report of a program that exits shows its last output."""

import os
import sys
import traceback

import pytest

from killpoint import Scenario, operation
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


def run_program(program):
    class Server(Scenario):
        hosts = {"web": program, "other": lambda host: print("not from web")}  # noqa: RUF012

        @operation()
        def nothing(self, client): ...

    return run(Schedule("server", 0), Server)


@pytest.mark.parametrize("name", ["sys.exit", "os._exit"])
def test_a_failing_exit_shows_the_last_output_without_frames(name):
    def main(host):
        print("starting")
        try:
            int("port")
        except ValueError:
            traceback.print_exc()
        (sys.exit if name == "sys.exit" else os._exit)(2)

    lines = [line.strip() for line in run_program(main).failure.evidence.lines]
    assert lines[-3:] == ["its last output:", "starting", "ValueError: invalid literal for int() with base 10: 'port'"]


def test_the_summary_shows_the_last_output_of_a_program_that_returned():
    tally = Tally()
    tally.expect(hosts=["web"])
    tally.add(run_program(lambda host: print("usage: web PORT")))
    merged = Tally()
    merged.merge(tally)
    assert any(doubt.message.endswith("had returned.  Its last output: usage: web PORT") for doubt in merged.doubts)
