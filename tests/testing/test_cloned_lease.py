"""The guide's worker loses its lease to a twin, and its fix passes with something judged."""

import re
import time
import uuid
from contextlib import suppress
from pathlib import Path

import pytest

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.properties import Agreement
from killpoint.report.campaigns.stats import Tally
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

GUIDE = Path(__file__).parents[2] / "docs/how-to/test-a-cloned-node.md"


def lock(host):
    holder, term, expires = None, 0, 0.0
    while True:
        message = host.receive()
        if message.body != holder and time.monotonic() >= expires:
            holder, term = message.body, term + 1
        if message.body == holder:
            expires = time.monotonic() + 1.0
        message.reply(term if message.body == holder else None)


def run_with_twin(identity):
    source = re.search(r"def worker.*?(?=```)", GUIDE.read_text(encoding="utf-8"), re.DOTALL)[0]
    names = {"time": time, "uuid": uuid, "suppress": suppress}
    exec(source.replace("identity = host.name", f"identity = {identity}"), names)

    class Leases(Scenario):
        hosts = dict.fromkeys("a", names["worker"])
        outsiders = dict.fromkeys(["lock"], lock)
        run_for = 2
        properties = (Agreement("holder"),)

    return run(Schedule("test", 1, (Inject(0.5, faults.Twin("a", duration=1.0)),), budget="unlimited"), Leases)


def test_a_twin_renews_a_lease_that_belongs_to_a_host_name():
    assert run_with_twin("host.name").failure.evidence.hosts == ("a", "a-twin")


def test_an_identity_for_each_process_passes_and_is_judged():
    record = run_with_twin("process")
    assert record.failure is None
    assert record.strikes[0].effective
    tally = Tally()
    tally.add(record)
    assert "judged-nothing" not in {doubt.code for doubt in tally.doubts}
