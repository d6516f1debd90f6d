"""The determinism check names the sources of nondeterminism that the simulator cannot remove, each with a remedy."""

import pytest

from killpoint.explore.determinism.compare import check_determinism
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
