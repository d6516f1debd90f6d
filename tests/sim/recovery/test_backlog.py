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


def lag(choose_reply):
    """Return a function that first replies like a proposer which needs three calls for each slot."""
    return lambda number, seconds: choose_reply(number, seconds) if number >= LAG else ("behind", "behind", "done")[number % 3]


def play(choose_reply):
    class Lagging(Scenario):
        hosts = {"n1": partial(serve, choose_reply=choose_reply)}  # noqa: RUF012
        tolerates = 1
        clients = 2
        recovery_time = 5.0

        @operation()
        async def ask(self, client):
            if client.memory.get("is_closed"):
                return
            reply = await client.request("n1", "ask", timeout=0.2)
            if reply == "closed":
                client.memory["is_closed"] = True
            elif reply != "done":
                raise Failed(reply) if reply == "refused" else Unknown(reply)

    actions = Call(0.1, "c2", "ask"), Inject(0.5, faults.Kill(target="n1", duration=0.1)), Call(0.7, "c2", "ask")
    return run(Schedule("Lagging", 0, actions), Lagging)


def test_a_client_that_catches_up_by_its_calls_gets_a_warning():
    record = play(lag(lambda _number, _seconds: "done"))
    assert record.failure is None
    [doubt] = record.doubts
    assert doubt.code == "stuck-operation"
    assert "a burst of" in doubt.message


@pytest.mark.parametrize(
    "choose_reply",
    [
        pytest.param(lambda _number, _seconds: "behind", id="never"),
        pytest.param(lag(lambda _number, _seconds: "behind"), id="at times"),
        pytest.param(lag(lambda _number, seconds: "behind" if seconds < 9.5 else "done"), id="after the deadline"),
        pytest.param(lag(lambda _number, _seconds: "refused"), id="refused"),
        pytest.param(lag(lambda _number, _seconds: "closed"), id="without a host"),
        pytest.param(lag(lambda _number, seconds: "done" if seconds < 7.0 else "behind"), id="for some time"),
        pytest.param(lag(lambda _number, seconds: "behind" if 6.0 < seconds < 8.9 else "done"), id="except before the deadline"),
    ],
)
def test_a_client_that_does_not_catch_up_in_time_fails(choose_reply):
    assert play(choose_reply).failure.name == "NoHang"


@pytest.mark.parametrize(("first", "last"), [(100, 200), (200, 300)], ids=["third-last round", "second-last round"])
def test_a_repair_is_not_confirmed_by_the_last_round_alone(first, last):
    """The rounds come after about 121, 243 and 485 days."""
    record = play(lag(lambda _number, seconds: "behind" if first < seconds / 86_400 < last else "done"))
    assert record.failure is None
    assert [(doubt.code, doubt.severity) for doubt in record.doubts] == [("recovery-unconfirmed", "unknown")]
