"""A server opens a new session for a command whose session has expired, so a late retry is applied twice.

Source: Diego Ongaro, "Consensus: Bridging Theory and Practice", dissertation, Stanford University, 2014, section 6.3.
"""

from functools import partial
from typing import Any

import trio

from killpoint import Client, Failed, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Durable, NoDuplicates

SESSION_SECONDS = 2.0
ATTEMPTS = 5


async def server(host: Host, *, reject_expired: bool) -> None:
    """Append each item once, and forget the sessions that are idle."""
    items: list[int] = []
    sessions: dict[int, tuple[int, float]] = {}  # The latest sequence number and the expiry of each session.
    last_session = 0
    while True:
        message = await host.receive()
        now = trio.current_time()
        sessions = {session: state for session, state in sessions.items() if state[1] > now}
        match message.body:
            case "open":
                last_session += 1
                sessions[last_session] = (0, now + SESSION_SECONDS)
                message.reply(last_session)
            case ("add", session, _, _) if reject_expired and session not in sessions:
                message.reply("expired")
            case ("add", session, sequence, item):
                latest, _ = sessions.get(session, (0, now))
                if sequence > latest:
                    items.append(item)
                sessions[session] = (max(sequence, latest), now + SESSION_SECONDS)
                message.reply("ok")
            case "items":
                message.reply(tuple(items))


class Good(Scenario):
    """The server rejects a command without a session."""

    hosts = {"server": partial(server, reject_expired=True)}  # noqa: RUF012
    tolerates = 1
    faults = faults.partitions() | faults.pauses() | faults.losses() | faults.delays()
    properties = (NoDuplicates("items"), Durable("add", "items"))

    @operation(item=unique, timeout=10.0)
    async def add(self, client: Client, item: int) -> None:
        """Append `item`, and retry with the same sequence number after a timeout."""
        memory: dict[str, Any] = client.memory
        if "session" not in memory:
            memory["session"] = await client.request("server", "open", timeout=1.0)
        memory["sequence"] = memory.get("sequence", 0) + 1
        for attempt in range(ATTEMPTS):
            with trio.move_on_after(0.25 * 2**attempt):
                if await client.request("server", ("add", memory["session"], memory["sequence"], item), timeout=10.0) == "ok":
                    return
                del memory["session"]
                if attempt == 0:
                    raise Failed("the session has expired")
                raise Unknown("the session expired between attempts")
        raise Unknown("no reply")

    @operation(final=True)
    async def items(self, client: Client) -> object:
        """Return all items."""
        return await client.request("server", "items", timeout=1.0)


class Bad(Good):
    """The server treats an unknown session as a new one."""

    hosts = {"server": partial(server, reject_expired=False)}  # noqa: RUF012
