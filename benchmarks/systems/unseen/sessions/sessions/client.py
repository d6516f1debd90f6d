"""The client library. It retries until a deadline, and moves to the next edge after each failure."""

import itertools
import uuid
from collections.abc import Sequence
from dataclasses import asdict

import trio

from sessions import rpc
from sessions.config import Config
from sessions.errors import InvalidToken, Unavailable
from sessions.tokens import Token

FIRST_BACKOFF = 0.1
MAX_BACKOFF = 0.8


class SessionClient:
    def __init__(self, config: Config, nearest: str | None = None):
        self.config = config
        self.edges = sorted(config.edges, key=lambda edge: edge != nearest)

    async def retry(self, hosts: Sequence[str], method: str, *, writes: bool, **arguments):
        deadline = trio.current_time() + self.config.client_deadline
        backoff = FIRST_BACKOFF
        in_doubt = False
        for host in itertools.cycle(hosts):
            timeout = min(self.config.request_timeout, max(0, deadline - trio.current_time()))
            try:
                return await rpc.call(host, self.config.port, method, timeout, **arguments)
            except InvalidToken as error:
                if in_doubt:
                    raise Unavailable("the key was revoked after an unanswered attempt", in_doubt=True) from error
                raise
            except Unavailable as error:
                in_doubt |= writes and error.in_doubt
                if trio.current_time() + backoff >= deadline:
                    raise Unavailable(str(error), in_doubt) from error
            await trio.sleep(backoff)
            backoff = min(2 * backoff, MAX_BACKOFF)

    async def login(self, user: str) -> Token:
        return Token(**await self.retry([self.config.authority], "login", writes=True, request=uuid.uuid4().hex, user=user))

    async def cart(self, token: Token) -> tuple[str, ...]:
        return tuple(await self.retry(self.edges, "cart", writes=False, token=asdict(token)))

    async def add(self, token: Token, item: str) -> int:
        """Add an item to the cart. Return the new number of items."""
        return await self.retry(self.edges, "add", writes=True, request=uuid.uuid4().hex, token=asdict(token), item=item)

    async def logout(self, token: Token) -> None:
        await self.retry(self.edges, "logout", writes=True, request=uuid.uuid4().hex, token=asdict(token))

    async def rotate(self) -> None:
        await self.retry([self.config.authority], "rotate", writes=True)

    async def revoke(self, kid: str) -> None:
        await self.retry([self.config.authority], "revoke", writes=True, kid=kid)
