"""A Paxos acceptor does not raise its promise when it accepts, so an older proposal can replace a chosen value.

Source: Marc Brooker, "The Bug in Paxos Made Simple", blog post, 2021.
"""

from functools import partial
from typing import Any

import trio

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Agreement

ACCEPTORS = ("a1", "a2", "a3")
Ballot = tuple[int, int]


async def acceptor(host: Host, *, promise_on_accept: bool) -> None:
    """Answer both phases of Paxos for each slot."""
    promised: dict[int, Ballot] = {}
    accepted: dict[int, tuple[Ballot, int]] = {}
    while True:
        message = await host.receive()
        phase, slot, ballot, value = message.body
        allowed = ballot >= promised.get(slot, (0, 0))
        if allowed and phase == "prepare":
            promised[slot] = ballot
        elif allowed:
            accepted[slot] = (ballot, value)
            if promise_on_accept:
                promised[slot] = ballot
        message.reply((allowed, accepted.get(slot)))


async def ask_majority(client: Client, body: object) -> list[Any]:
    """Send `body` to all acceptors, and return the accepted proposals of the first majority that agrees."""
    proposals: list[Any] = []

    async def ask(name: str) -> None:
        with trio.move_on_after(0.4):
            allowed, proposal = await client.request(name, body, timeout=1.0)
            if allowed:
                proposals.append(proposal)
            if len(proposals) >= 2:
                nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for name in ACCEPTORS:
            nursery.start_soon(ask, name)
    if len(proposals) < 2:
        raise Unknown("no majority")
    return [proposal for proposal in proposals if proposal is not None]


class Good(Scenario):
    """An acceptor treats each accepted ballot as a promise."""

    hosts = dict.fromkeys(ACCEPTORS, partial(acceptor, promise_on_accept=True))
    faults = faults.partitions() | faults.delays() | faults.pauses()
    properties = (Agreement("decided"),)

    @operation(value=unique)
    async def propose(self, client: Client, value: int) -> None:
        """Propose `value` for the first slot whose decision this client does not know."""
        memory: dict[str, Any] = client.memory
        slot = memory.get("slot", 0)
        memory["round"] = memory.get("round", 0) + 1
        ballot = (memory["round"], value)
        earlier = await ask_majority(client, ("prepare", slot, ballot, None))
        if earlier:
            _, value = max(earlier)
        await ask_majority(client, ("accept", slot, ballot, value))
        client.observe(decided=(slot, value))
        memory.update(slot=slot + 1, round=0)


class Bad(Good):
    """Only the first phase raises a promise."""

    hosts = dict.fromkeys(ACCEPTORS, partial(acceptor, promise_on_accept=False))
