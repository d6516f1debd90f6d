"""The determinism check names the sources of nondeterminism that the simulator cannot remove, each with a remedy."""

import pytest

from killpoint.explore.determinism.compare import _MEMORY, _WORLD, DeterminismReport, _compare_traces, check_determinism
from killpoint.explore.determinism.job import Event, ScheduleResult
from killpoint.explore.determinism.report import divergence_lines

SCENARIO = """import random
from killpoint import Scenario, operation
used = random.Random()
used.random()

def serve(host):
    while True:
        host.receive().reply({answer})

class Planted(Scenario):
    hosts = dict(a=serve)

    @operation()
    def ask(self, client):
        return client.request("a", "ask", timeout=1)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("answer", "remedy"),
    [
        ("max(map(id, [host]))", "If the event contains a result of id(), use a counter"),
        ("repr(object())", "The event contains a default repr"),
        ("used.random()", "remedies.used: this generator was seeded or used before the run"),
    ],
)
def test_a_remedy_fits_the_source(tmp_path, answer, remedy):
    path = tmp_path / "remedies.py"
    path.write_text(SCENARIO.format(answer=answer))
    report = check_determinism(f"{path}:Planted", schedules=1)
    lines = divergence_lines("planted", report)
    assert remedy in lines[lines.index("    What to check:") + 1]
    assert any("remedies.py:8 in serve" in line for line in lines)


def report_difference(cause, process_hosts=()):
    details = [f"{'same ' * 90}nonce={nonce}{' rest' * 90}" for nonce in ("17", "42")]
    runs = [ScheduleResult(0, detail, 0, (Event(1, 0.0, "send", "db", detail),), process_hosts=process_hosts) for detail in details]
    return "\n".join(divergence_lines("planted", DeterminismReport(1, (0,), _compare_traces(cause, *runs))))


def test_long_events_are_cut_around_their_difference():
    text = report_difference(_WORLD)
    assert "nonce=17" in text
    assert "nonce=42" in text


def test_advice_about_addresses_needs_evidence_and_a_host_in_this_process():
    assert "__hash__" in report_difference(_MEMORY)
    assert "What to check" not in report_difference(_WORLD)
    native = report_difference(_MEMORY, ("db",))
    assert "comes from the processes of db" in native
    assert "id()" not in native
