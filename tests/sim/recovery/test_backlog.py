"""A stall that further calls end is a warning.  One that they only interrupt, or turn into refusals, fails."""

from functools import partial
from itertools import count

import pytest
import trio

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, faults, operation
from killpoint.sim.session import run

pytestmark = pytest.mark.medium

LAG = 200
"""More calls than one client makes in all rounds."""


async def serve(host, choose_reply):
    """After a restart, `choose_reply` answers the client c2.  It gets the number of that client's earlier calls, and the uptime."""
    numbers, began = count(), trio.current_time()
    while True:
        message = await host.receive()
        is_behind = host.incarnation > 1 and message.sender == "c2"
        message.reply(choose_reply(next(numbers), trio.current_time() - began) if is_behind else "done")


def play(choose_reply):
    class Lagging(Scenario):
        hosts = {"n1": partial(serve, choose_reply=choose_reply)}  # noqa: RUF012
        tolerates = 1
        clients = 2
        recovery_time = 5.0

        @operation()
        async def ask(self, client):
            reply = await client.request("n1", "ask", timeout=0.2)
            if reply != "done":
                raise Failed(reply) if reply == "refused" else Unknown(reply)

    actions = Call(0.1, "c2", "ask"), Inject(0.5, faults.Kill(target="n1", duration=0.1)), Call(0.7, "c2", "ask")
    return run(Schedule("Lagging", 0, actions), Lagging)


def test_a_client_that_catches_up_by_its_calls_gets_a_warning():
    record = play(lambda number, _seconds: "behind" if number < LAG else "done")
    assert record.failure is None
    [doubt] = record.doubts
    assert doubt.code == "stuck-operation"
    assert "recovered only under steady calls" in doubt.message


@pytest.mark.parametrize(
    "choose_reply",
    [
        pytest.param(lambda _number, _seconds: "behind", id="never"),
        pytest.param(lambda _number, seconds: "behind" if seconds < 9.5 else "done", id="after the deadline"),
        pytest.param(lambda number, _seconds: "behind" if number < LAG else "refused", id="refused"),
        pytest.param(lambda number, _seconds: "done" if LAG <= number < LAG + 30 else "behind", id="briefly"),
    ],
)
def test_a_client_that_does_not_catch_up_in_time_fails(choose_reply):
    assert play(choose_reply).failure.name == "NoHang"
