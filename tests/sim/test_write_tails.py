"""The warning about a `host.disk.write` that leaves the end of the old content."""

import pytest

from killpoint import Scenario
from killpoint.report.campaigns.stats import Tally
from killpoint.report.failures.notes import note_lines
from killpoint.sim.session import Session

LONG, SHORT = ("write", b"a long text"), ("write", b"head")


def run(*steps):
    async def main(host):
        for name, *arguments in steps:
            await getattr(host.disk, name)("state", *arguments)
        await host.receive()

    return Session(type("Files", (Scenario,), {"hosts": {"n1": main}})).finish()


def test_a_shorter_write_gets_a_warning_and_keeps_the_verdict():
    record, tally = run(LONG, SHORT), Tally(needs_calls=False)
    tally.add(record)
    (note,) = note_lines(record)
    assert 'left the old tail of "state"' in note
    assert note in tally.warnings
    assert tally.status == "valid"


@pytest.mark.parametrize(
    "steps",
    [
        [SHORT, LONG],
        [SHORT, ("append", b"body"), SHORT],
        [("append", b"head and body"), SHORT],
        [LONG, ("write", b"body", 4), SHORT],
        [LONG, ("write", b"head", 0)],
        [LONG, SHORT, ("truncate", 4)],
        [LONG, ("remove",), SHORT],
        [("write", bytes(512)), SHORT],
    ],
)
def test_headers_and_replaced_files_get_no_warning(steps):
    record = run(*steps)
    assert record.status == "valid"
    assert note_lines(record) == []
