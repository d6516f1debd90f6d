"""The signs that a shrunk failure is another bug than the one that was found."""

from typing import ClassVar

import pytest

from killpoint import Scenario, Schedule, faults, operation
from killpoint.explore.shrink.slippage import describe_slippage
from killpoint.sim.schedule import Call, Inject
from killpoint.sim.session import run


async def serve(host):
    while True:
        message = await host.receive()
        assert message.body != 7
        assert message.body != 0 and host.incarnation == 1  # noqa: PT018  # two bugs on one line
        message.reply(None)


class Picky(Scenario):
    hosts: ClassVar = {"n1": serve}
    tolerates = 1

    @operation(n=[0, 1, 7])
    async def put(self, client, n):
        await client.request("n1", n, timeout=1)


KILL = Inject(0.1, faults.Kill("n1", duration=0.1))


def put(n):
    return Call(1.0, "c1", "put", {"n": n})


@pytest.mark.parametrize(
    ("first", "last", "doubt"),
    [
        ([put(7)], [put(0)], "its exception comes from another line"),
        ([put(0)], [KILL, put(1)], "the first had no kill"),
        ([KILL, put(1)], [put(0)], "it needs no fault, and the first passes without its faults"),
        ([KILL, put(0)], [put(0)], ""),
    ],
)
def test_a_doubt_names_the_difference(first, last, doubt):
    records = [run(Schedule("Picky", 0, actions=tuple(actions)), Picky) for actions in (first, last)]
    assert describe_slippage(*records, len(last), Picky) == doubt
