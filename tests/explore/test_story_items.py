"""Evidence names its items, and a story leaves out the variables of libraries."""

import runpy
from types import SimpleNamespace
from typing import ClassVar

import pytest
import trio

from killpoint import Call, Scenario, Schedule, operation, unique
from killpoint.explore.explain.items import find_items
from killpoint.explore.explain.story import build_story
from killpoint.properties import Converges, Evidence, NoDuplicates
from killpoint.sim.session import run

LOG = tuple(range(100))
LIBRARY = """
class Box:
    def __init__(self):
        self.values, self.requests = [], 0

    def add(self, value):
        self.requests += 1
        self.values += [value, value]
"""


@pytest.mark.parametrize(
    ("reason", "items", "values"),
    [("a job is lost after 2 tries", ("job-1",), ("job-1",)), ("a job is lost after 2 tries", (), ()), ("a job-1", (), ("job-1",))],
)
def test_words_and_counts_in_a_reason_are_not_items(reason, items, values):
    calls = [SimpleNamespace(id=number, argument=argument) for number, argument in enumerate(("a", 2, "job-1"))]
    failure = SimpleNamespace(reason=reason, evidence=Evidence("lost", items=items))
    assert find_items(SimpleNamespace(failure=failure, history=SimpleNamespace(operations=calls))).values == values


@pytest.mark.parametrize(
    ("log", "difference", "items"),
    [
        (LOG[:50] + LOG[51:], "lacks 50", (50,)),
        ((*LOG, 7), "also has 7", (7,)),
        ((1, 0, *LOG[2:]), "has another order, with 1 instead of 0 at position 1", (1, 0)),
    ],
)
def test_equal_hosts_share_a_line_and_the_other_shows_its_difference(log, difference, items):
    async def node(host):
        host.observe(log=log if host.name == "n3" else LOG)
        await trio.sleep_forever()

    class Logs(Scenario):
        hosts: ClassVar = {f"n{number}": node for number in range(1, 10)}
        run_for = 1.0
        properties = (Converges("log"),)

    evidence = run(Schedule("logs", 0, ()), Logs).failure.evidence
    common, odd = evidence.lines
    assert common.startswith("n1, n2, n4, n5 and 4 more: (0, 1")
    assert odd.startswith(f"n3: unlike n1, {difference}, observed")
    assert evidence.items == items


def test_the_variables_of_a_library_are_left_out(tmp_path):
    file = tmp_path / "site-packages" / "boxes.py"
    file.parent.mkdir()
    file.write_text(LIBRARY)
    make_box = runpy.run_path(str(file))["Box"]

    async def node(host):
        box = make_box()
        while True:
            message = await host.receive()
            box.add(message.body)
            message.reply(tuple(box.values))

    class Boxes(Scenario):
        hosts: ClassVar = {"n1": node}
        properties = (NoDuplicates("add"),)

        @operation(value=unique.text("v{}"))
        async def add(self, client, value):
            return await client.request("n1", value, timeout=1)

    record = run(Schedule("boxes", 0, (Call(1.0, "c1", "add", {"value": "v1"}),)), Boxes)
    text = " ".join(row.text for row in build_story(record, Boxes, limit=None).rows)
    assert "values gains" not in text
    assert "requests" not in text
