"""The CivicTrust scenario with extra operations for drills.

Drills call these operations at planned times, and exploration never generates them.  `poll` and `statuses` ask every node directly, so they
show a node's own view, for example that it is in the minority.
"""

from collections.abc import Callable
from typing import Any

import trio

from ....properties.history import Value
from ....sim.scenario import Client, Failed, Unknown, operation
from ...raft import Snapshot
from ..checkpoint import Checkpoint, checkpoint_parts
from ..keys import KeyRing
from ..ledger import Ledger
from ..outsiders import ask_cluster
from ..scenario import CivicTrust

__all__ = ["GARBAGE", "LOAD", "REFERENCE", "DrilledCivicTrust"]

REFERENCE = f"{__name__}:DrilledCivicTrust"

LOAD = ("issue", "lookup", "audit")
"""The operations that drills call.  The others change keys or are refused on purpose, which would read as symptoms of the failure."""

ATTEMPT = 0.5
"""Seconds to wait for a node's reply.  A partitioned node must still reply at once."""

GARBAGE: tuple[Value, ...] = (
    ("submit", b""),
    ("submit", b"\x00\xff" * 64),
    ("submit", b'{"request": NaN}'),
    ("submit", b"[" * 5000),
    ("issue",),
    ("issue", 1, 2, 3, 4),
    ("revoke", None),
    (),
    None,
)
"""The malformed requests that the `malformed` operation sends."""

NO_ANSWER = "no answer"

PAUSE = 0.1
"""Seconds between polls for a receipt."""


class DrilledCivicTrust(CivicTrust):
    """The issuance cluster, with extra operations for drills."""

    drills = "killpoint.model.civictrust.drills:DRILLS"

    @operation(weight=0.0, number=range(1, 1000))
    async def poll(self, client: Client, number: int) -> tuple[tuple[str, Value], ...]:
        """Ask every node to issue the same document.  Return the first word of each node's reply."""
        request = ("issue", f"polled-{number}", "court", "asked of every node", trio.current_time())
        return await _request_from_all_nodes(client, request, lambda reply: reply[0] if isinstance(reply, tuple) and reply else reply)

    @operation(weight=0.0)
    async def statuses(self, client: Client) -> tuple[tuple[str, Value], ...]:
        """Return each node's status as (name, value) pairs."""
        return await _request_from_all_nodes(client, ("status",), lambda reply: reply)

    @operation(weight=0.0, number=range(len(GARBAGE)))
    async def malformed(self, client: Client, number: int) -> None:
        """Send a malformed request, which the cluster must reject with a reason."""
        match await ask_cluster(client, client.servers, GARBAGE[number], client.memory):
            case ("rejected", str(why)) if why:
                raise Failed(f"refused: {why}")
            case other:
                raise Unknown(repr(other))

    @operation(weight=0.0, issuer=CivicTrust.keys)
    async def documents(self, client: Client, issuer: str) -> Value:
        """Return the documents signed with an issuer's first key, with their verdicts."""
        return await ask_cluster(client, client.servers, ("documents", issuer), client.memory)

    @operation(weight=0.0, timeout=10.0)
    async def checkpoint(self, client: Client) -> bytes:
        """Return the bytes of a checkpoint file, as `civictrust checkpoint` writes it."""
        reply = await ask_cluster(client, client.servers, ("snapshot",), client.memory)
        assert isinstance(reply, tuple)
        state = reply[1]
        ledger = Ledger.load(KeyRing(tuple(self.keys)).public, Snapshot.decode(state).data)
        wanted = tuple(dict.fromkeys(entry.digest for entry in ledger.entries))
        found: dict[str, bytes] = {}
        for server in client.servers:
            contents = await client.request(server, ("contents", *wanted), timeout=5.0)
            assert isinstance(contents, tuple)
            found |= {digest: content for digest, content in zip(wanted, contents, strict=True) if content is not None}
        documents = [found[digest] for digest in wanted if digest in found]
        return b"".join(checkpoint_parts(Checkpoint.from_ledger(ledger, state, trio.current_time()), documents))

    @operation(weight=0.0, timeout=30.0, document=range(1, 20), within=(10.0,))
    async def anchored(self, client: Client, document: int, within: float) -> bytes:
        """Wait up to `within` seconds for a document's receipt and return it."""
        with trio.move_on_after(within):
            while True:
                match await ask_cluster(client, client.servers, ("receipt", f"d{document}"), client.memory):
                    case ("anchored", bytes(receipt)):
                        return receipt
                await trio.sleep(PAUSE)
        raise Unknown("there is no receipt")


async def _request_from_all_nodes(client: Client, request: Value, summarize: Callable[[Any], Value]) -> tuple[tuple[str, Value], ...]:
    answers: dict[str, Value] = {}

    async def request_from_node(server: str) -> None:
        answers[server] = NO_ANSWER
        try:
            reply = await client.request(server, request, timeout=ATTEMPT)
        except trio.TooSlowError:
            return
        answers[server] = summarize(reply)

    async with trio.open_nursery() as nursery:
        for server in client.servers:
            nursery.start_soon(request_from_node, server)
    return tuple((server, answers[server]) for server in client.servers)
