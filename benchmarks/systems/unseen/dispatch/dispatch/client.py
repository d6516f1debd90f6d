"""The producer's library. Each method retries, and raises `Unavailable` when it gives up."""

import uuid
from functools import partial

from dispatch.config import Config
from dispatch.wire import Peer, Refused, Unavailable, retry


class Producer:
    def __init__(self, name: str, config: Config):
        self.name = name
        self.config = config
        self.auth = Peer(config.auth, config.call_timeout)
        self.api = Peer(config.api, config.call_timeout)
        self.ledger = Peer(config.ledger, config.call_timeout)
        self.token: dict | None = None

    async def _call_api(self, method: str, **arguments):
        if self.token is None:
            self.token = await self.auth.call("login", producer=self.name)
        try:
            return await self.api.call(method, token=self.token, **arguments)
        except Refused as error:
            if error.code != "unauthorized":
                raise
            self.token = None
            raise Unavailable("the token is out of date") from error

    async def _retry(self, call, method: str, **arguments):
        return await retry(partial(call, method, **arguments), self.config.client_patience, self.config.retry_pause)

    async def submit(self, reference: str, account: str, amount: int) -> str:
        """Queue a payment and return the job's id. The ids of an account count up from 1."""
        request = uuid.uuid4().hex
        return await self._retry(self._call_api, "submit", request=request, reference=reference, account=account, amount=amount)

    async def count(self, account: str) -> int:
        """Return the number of jobs accepted for an account."""
        return await self._retry(self._call_api, "count", account=account)

    async def status(self, job: str) -> str:
        """Return "pending", "done" or "cancelled"."""
        return await self._retry(self._call_api, "status", job=job)

    async def cancel(self, job: str) -> bool:
        """Withdraw a job. Return False if a worker has already taken it."""
        return await self._retry(self._call_api, "cancel", job=job)

    async def statement(self, account: str) -> tuple[tuple[str, str, int, int], ...]:
        """Return the account's entries as (job, reference, amount, balance)."""
        entries = await self._retry(self.ledger.call, "statement", account=account)
        return tuple(map(tuple, entries))
