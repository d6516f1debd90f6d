"""Two external hosts of the scenario: Mallory, who uses stolen keys, and the operator, who replaces keys and changes members.

The scenario controls them with messages:

- Mallory receives `("stolen", issuer, secret)` and `("noticed", issuer)`.
- The operator receives `("revoke", issuer, seconds ago)`, `("add", name)` and `("remove", name)`.
"""

from typing import cast

import trio

from ...properties.history import Value
from ...sim.host import Host
from .administration import FUTURE
from .document import Document, DocumentVerdict, content_of, issue_document
from .health import wall_clock
from .keys import SECRET_SIZE
from .proofs import FORGED

__all__ = ["ask_cluster", "mallory", "members", "operator", "replace_key"]

ATTEMPT = 0.3
"""Seconds to wait for one node's reply."""

PATIENCE = 1.0
"""The longest pause between two forgeries, in seconds."""

BURST = 8
"""The number of forgeries submitted when the theft is noticed, so that some race with the revocation."""

RUSH = 0.02
"""Seconds over which that burst is spread."""


async def ask_cluster(host: Host, servers: tuple[str, ...], body: Value, memory: dict[str, Value]) -> Value:
    """Send a request to the cluster, following redirects and retrying forever.  Callers must set their own deadline.

    `memory["leader"]` caches the last node that answered.
    """
    server = str(memory.get("leader", servers[0]))
    turn = servers.index(server) if server in servers else 0
    while True:
        try:
            reply = await host.request(server, body, timeout=ATTEMPT)
        except trio.TooSlowError:
            turn += 1
        else:
            match reply:
                case ("redirect", str(leader)) if leader != server:
                    server = leader  # the leader may be a new node that is not in `servers`
                    turn = servers.index(leader) if leader in servers else turn
                    continue
                case ("redirect", _) | ("retry" | "refused" | "PARTITION_MINORITY", *_):
                    turn += 1
                    await trio.sleep(0.02)
                case _:
                    memory["leader"] = server
                    return reply
        server = servers[turn % len(servers)]


async def members(host: Host, servers: tuple[str, ...]) -> tuple[str, ...]:
    """Return the members according to the first server that knows a leader, or `servers` if none does."""
    for server in servers:
        try:
            reply = await host.request(server, ("status",), timeout=ATTEMPT)
        except trio.TooSlowError:
            continue
        match dict(cast("tuple[tuple[str, Value], ...]", reply)):
            case {"leader": str(), "members": tuple() as names}:
                return names
    return servers


async def mallory(host: Host) -> None:
    """Forge backdated documents with every stolen key.

    Mallory submits forgeries at random intervals, and an extra burst when the theft is noticed.
    """
    keys: dict[str, _Forger] = {}
    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            match message.body:
                case ("stolen", str(issuer), bytes(secret)) if issuer not in keys:
                    keys[issuer] = _Forger(host, issuer, secret)
                    nursery.start_soon(keys[issuer].forge_forever)
                case ("noticed", str(issuer)) if issuer in keys:
                    for _ in range(BURST):
                        nursery.start_soon(keys[issuer].forge_soon)


class _Forger:
    """Submits forgeries with one stolen key."""

    def __init__(self, host: Host, issuer: str, secret: bytes) -> None:
        self._host = host
        self._issuer = issuer
        self._secret = secret
        self._memory: dict[str, Value] = {}
        self._number = 0

    async def forge_forever(self) -> None:
        """Submit forgeries at random intervals, forever."""
        while True:
            await self.forge_document()
            await trio.sleep(self._host.random.uniform(0.0, PATIENCE))

    async def forge_soon(self) -> None:
        """Submit one forgery after a short random delay."""
        await trio.sleep(self._host.random.uniform(0.0, RUSH))
        await self.forge_document()

    async def forge_document(self) -> None:
        """Sign and submit one forged document."""
        self._number += 1
        document = Document(f"{FORGED}-{self._issuer}-{self._number}", self._issuer, "a title to somebody else's land", 0.0)
        submission = ("submit", content_of(issue_document(document, self._secret)))
        with trio.move_on_after(1.0):
            await ask_cluster(self._host, self._host.peers, submission, self._memory)


async def operator(host: Host) -> None:
    """Handle key thefts and membership changes as the scenario reports them, forever."""
    wishes: dict[str, str] = {}
    async with trio.open_nursery() as nursery:
        while True:
            message = await host.receive()
            match message.body:
                case ("revoke", str(issuer), float(ago)):
                    nursery.start_soon(replace_key, host, issuer, wall_clock() - ago)
                case ("add" | "remove" as wish, str(name)):
                    wishes[name] = wish
                    nursery.start_soon(change_members, host, name, wishes)


async def change_members(host: Host, name: str, wishes: dict[str, str]) -> None:
    """Retry adding or removing a node until it is done or superseded.  The cluster accepts one change at a time."""
    wish = wishes[name]
    while wishes[name] == wish:
        reply = await ask_cluster(host, host.peers, (f"{wish}-member", name), {})
        if not isinstance(reply, tuple) or reply[0] != "rejected" or (name in await members(host, host.peers)) == (wish == "add"):
            return
        await trio.sleep(ATTEMPT)


async def replace_key(host: Host, issuer: str, since: float) -> None:
    """Replace a stolen key, and reissue its suspect documents except the forgeries.

    `since` is the Unix time of the theft.
    """
    memory: dict[str, Value] = {}
    secret = host.random.randbytes(SECRET_SIZE)
    margin = 0.0
    while True:
        revoked = await ask_cluster(host, host.peers, ("replace-key", issuer, since - margin, f"{issuer}-2", secret), memory)
        if not isinstance(revoked, tuple) or not str(revoked[-1]).startswith(FUTURE):
            break
        margin = 2 * margin + 3600.0  # The leader's clock is behind.  The runbook says to take an earlier time when in doubt.
    if isinstance(revoked, tuple) and revoked[0] in ("revoked", "replaced"):
        host.observe(acknowledged=(issuer, revoked[1]))
    documents = await ask_cluster(host, host.peers, ("documents", issuer), memory)
    assert isinstance(documents, tuple)
    for request, _, digest, _, verdict in documents:
        if verdict == DocumentVerdict.SUSPECT and not request.startswith(FORGED):
            await ask_cluster(host, host.peers, ("reissue", digest), memory)
