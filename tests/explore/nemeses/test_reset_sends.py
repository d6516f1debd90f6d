"""A reset that is aimed at a send makes that very send fail, also between a client's read and its next write."""
# ruff: noqa: RUF012

from contextlib import suppress

import pytest
import trio

from killpoint import Boundary, Call, Inject, Scenario, Unknown, faults, operation
from killpoint.explore.campaign import search
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


async def echo(_host):
    async def handle(stream):
        with suppress(trio.BrokenResourceError):
            async for data in stream:
                await stream.send_all(data)

    await trio.serve_tcp(handle, 7000)


class Greeting(Scenario):
    """The client expects a broken connection everywhere but at its second send."""

    hosts = {"web": echo}
    tolerates = 1
    clients_under_test = True
    faults = faults.connections()
    expects_error = False

    @operation(timeout=5)
    async def greet(self, client):
        try:
            stream = await trio.open_tcp_stream("web", 7000)
            await stream.send_all(b"hello")
            await stream.receive_some()
        except (OSError, trio.BrokenResourceError) as error:
            raise Unknown("early") from error
        async with stream:
            try:
                await stream.send_all(b"bye")
            except trio.BrokenResourceError as error:
                assert self.expects_error, "the last send failed"
                return type(error.__cause__).__name__
        return "sent"


class CarefulGreeting(Greeting):
    expects_error = True


@pytest.mark.parametrize(
    ("fault", "result"), [(faults.ConnectionReset("web"), "ConnectionResetError"), (faults.ConnectionDrop("web"), "sent")]
)
def test_only_a_reset_fails_the_send_that_it_is_aimed_at(fault, result):
    schedule = Schedule("Greeting", 1, (Inject(0.1, fault, Boundary("c1", "send", 2)), Call(0.1, "c1", "greet", {})))
    assert run(schedule, CarefulGreeting).history.operations[0].result == result


@pytest.mark.medium
def test_the_single_faults_reset_each_send_of_a_client_under_test():
    assert search(Greeting, seed=1, examples=30, nemesis="single-faults").single_fault.name == "reset before send 2 of c2 in greet"
    assert search(CarefulGreeting, seed=1, examples=30, nemesis="single-faults") is None
