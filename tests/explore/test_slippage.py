"""The signs that a shrunk failure is another bug than the one that was found."""

from typing import ClassVar

import pytest

from killpoint import Scenario, Schedule, faults, operation
from killpoint.explore.shrink.slippage import describe_slippage
from killpoint.properties import NoDuplicates
from killpoint.sim.schedule import Call, Inject, Noise
from killpoint.sim.session import run


async def serve(host):
    while True:
        message = await host.receive()
        assert message.body != 7
        assert message.body != 8
        message.reply((1, 1) if message.body == 0 or host.incarnation > 1 else ())


class Picky(Scenario):
    hosts: ClassVar = {"n1": serve}
    tolerates = 1
    properties: ClassVar = [NoDuplicates("put")]

    @operation(n=[0, 1, 7, 8])
    async def put(self, client, n):
        return await client.request("n1", n, timeout=1)


KILL = Inject(0.1, faults.Kill("n1", duration=0.1))


def put(n):
    return Call(1.0, "c1", "put", {"n": n})


@pytest.mark.parametrize(
    ("first", "last", "doubt"),
    [
        (
            [put(7)],
            [put(8)],
            "its exception comes from test_slippage.py:18 in serve, and that of the first from test_slippage.py:17 in serve",
        ),
        ([put(7)], [KILL, put(7)], ""),
        ([Inject(0.1, faults.PowerLoss("n1", duration=0.1)), put(1)], [KILL, put(1)], ""),
        ([put(0)], [KILL, put(1)], "the first had no kill"),
        ([KILL, put(1)], [put(0)], "it needs no fault, and the first passes without its faults"),
        ([KILL, put(0)], [put(0)], ""),
    ],
)
def test_a_doubt_names_the_difference(first, last, doubt):
    records = [run(Schedule("Picky", 0, actions=tuple(actions)), Picky) for actions in (first, last)]
    assert describe_slippage(*records, len(last), Picky) == doubt


def test_a_fault_may_stand_for_noise_and_save_many_actions():
    first = run(Schedule("Picky", 0, actions=(put(0),), noise=Noise(latency=1.0)), Picky)
    last = run(Schedule("Picky", 0, actions=(KILL, put(0))), Picky)
    assert describe_slippage(first, last, 20, Picky) == ""
