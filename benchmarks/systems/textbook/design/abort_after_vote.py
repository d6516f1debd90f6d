"""A two-phase commit participant times out after voting yes and aborts, although the coordinator may have committed.

Source: Bernstein, Hadzilacos and Goodman, "Concurrency Control and Recovery in Database Systems", 1987, chapter 7, on the uncertainty period.
"""

import math
from contextlib import suppress
from functools import partial
from itertools import count

import trio

from killpoint import Client, Host, Message, Scenario, faults, operation
from killpoint.properties import Agreement

PARTICIPANTS = ("p1", "p2")


async def participant(host: Host, *, patience: float = math.inf) -> None:
    """Vote and apply decisions. Abort a prepared transaction after `patience` seconds without a decision."""
    prepared: dict[int, float] = {}  # the deadline of each transaction
    outcomes: dict[int, str] = {}
    while True:
        message = None
        with trio.move_on_at(min(prepared.values(), default=math.inf)):
            message = await host.receive()
        number, step = message.body if message else (min(prepared, key=prepared.__getitem__), "abort")
        if step == "prepare" and number not in outcomes:
            prepared.setdefault(number, trio.current_time() + patience)
        elif number not in outcomes:
            prepared.pop(number, None)
            outcomes[number] = step
            host.observe(decided=(number, step))
        if message:
            message.reply(number in prepared)


async def coordinator(host: Host) -> None:
    """Run two-phase commit for each request. Repeat the decision until each participant acknowledges it."""

    async def transact(number: int, request: Message) -> None:
        votes = [False]
        with suppress(trio.TooSlowError):
            votes = [await host.request(name, (number, "prepare"), timeout=0.5) for name in PARTICIPANTS]
        decision = "commit" if all(votes) else "abort"
        host.observe(decided=(number, decision))
        request.reply(decision)
        for name in PARTICIPANTS:
            nursery.start_soon(announce, name, number, decision)

    async def announce(name: str, number: int, decision: str) -> None:
        while True:
            with suppress(trio.TooSlowError):
                await host.request(name, (number, decision), timeout=0.5)
                return

    async with trio.open_nursery() as nursery:
        for number in count():
            nursery.start_soon(transact, number, await host.receive())


class Good(Scenario):
    """A prepared participant waits for the decision."""

    hosts = dict.fromkeys(PARTICIPANTS, participant) | {"coordinator": coordinator}
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Agreement("decided"),)

    @operation()
    async def transact(self, client: Client) -> str:
        """Run a transaction and return its outcome."""
        return str(await client.request("coordinator", "begin", timeout=2))


class Bad(Good):
    """A prepared participant gives up after two seconds."""

    hosts = dict.fromkeys(PARTICIPANTS, partial(participant, patience=2)) | {"coordinator": coordinator}
