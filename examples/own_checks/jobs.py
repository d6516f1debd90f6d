"""A queue that is checked with the property and the model in this folder.

`killpoint explore examples/own_checks/jobs.py:Jobs --examples 100` passes.
"""

import trio
from fifo import Queue
from grows import Grows

from killpoint import Client, Host, Scenario, faults, operation, unique
from killpoint.properties import Linearizable


async def server(host: Host) -> None:
    """A queue in memory. Requests are unique, so a duplicate is served only once."""
    jobs, answers = [], {}
    while True:
        message = await host.receive()
        if message.body not in answers:
            match message.body:
                case ("put", job):
                    jobs.append(job)
                    answers[message.body] = "done"
                case ("take", _):
                    answers[message.body] = jobs.pop(0) if jobs else None
            host.observe(served=len(answers))
        message.reply(answers[message.body])


async def ask(client: Client, *request: object) -> int | None:
    """Retry until the server answers, because unknown outcomes slow the search."""
    while True:
        with trio.move_on_after(0.3):
            return await client.request("queue", request, timeout=1.0)


class Jobs(Scenario):
    """A queue on one server."""

    hosts = {"queue": server}
    tolerates = 1
    faults = faults.pauses()
    properties = [Linearizable(Queue()), Grows("served")]

    @operation(job=unique, timeout=10.0)
    async def put(self, client: Client, job: int) -> None:
        await ask(client, "put", job)

    @operation(ticket=unique, timeout=10.0, weight=3)  # keeps the queue short
    async def take(self, client: Client, ticket: int) -> int | None:
        return await ask(client, "take", ticket)
