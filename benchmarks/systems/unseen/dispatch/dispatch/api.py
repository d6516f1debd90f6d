"""Accepts jobs. One journal record stores both a job's receipt and its outbox entry."""

import math
from collections import Counter

import trio

from dispatch.config import Config
from dispatch.journal import Journal
from dispatch.tokens import verify
from dispatch.wire import Peer, Refused, Signal, Unavailable, serve


class KeyCache:
    """The published keys. Without a fresh list, no token is accepted."""

    def __init__(self, config: Config):
        self.auth = Peer(config.auth, config.key_timeout)
        self.lifetime = config.key_lifetime
        self.keys: dict[str, str] = {}
        self.expires = -math.inf

    async def refresh(self) -> None:
        expires = trio.current_time() + self.lifetime
        keys = await self.auth.call("keys")
        if expires > self.expires:
            self.keys, self.expires = keys, expires

    async def check(self, token: dict) -> str:
        if trio.current_time() >= self.expires or token.get("kid") not in self.keys:
            await self.refresh()
        if trio.current_time() >= self.expires:
            raise Unavailable("the keys are stale")
        return verify(token, self.keys)


class Api:
    def __init__(self, config: Config):
        self.config = config
        self.keys = KeyCache(config)
        self.broker = Peer(config.broker, config.call_timeout)
        self.receipts: dict[tuple[str, str], str] = {}
        self.counts: Counter[str] = Counter()
        self.outbox: list[dict] = []
        self.submitted = Signal()
        self.journal = Journal(config.data / "jobs.log", self.apply)

    def apply(self, record: dict) -> None:
        job = record["job"]
        self.receipts[record["producer"], record["request"]] = job["id"]
        self.counts[job["account"]] += 1
        self.outbox.append(job)

    async def submit(self, token: dict, request: str, reference: str, account: str, amount: int) -> str:
        """Accept a job and return its id. A repeated request gets the same id."""
        producer = await self.keys.check(token)
        if not isinstance(amount, int) or amount <= 0:
            raise Refused("bad-amount")
        if (producer, request) not in self.receipts:
            job = {"id": f"{account}-{self.counts[account] + 1}", "reference": reference, "account": account, "amount": amount}
            self.journal.append(producer=producer, request=request, job=job)
            self.submitted.notify()
        return self.receipts[producer, request]

    async def count(self, token: dict, account: str) -> int:
        await self.keys.check(token)
        return self.counts[account]

    async def status(self, token: dict, job: str) -> str:
        await self.keys.check(token)
        return await self.broker.call("status", job=job)

    async def cancel(self, token: dict, job: str) -> bool:
        await self.keys.check(token)
        return await self.broker.call("cancel", job=job)

    async def relay(self) -> None:
        """Copy the outbox to the broker in order. The broker replies with the number of entries that it has."""
        relayed = 0
        while True:
            batch = self.outbox[relayed : relayed + self.config.batch_size]
            if not batch:
                await self.submitted.wait()
                continue
            await self.journal.commit()
            try:
                relayed = await self.broker.call("enqueue", offset=relayed, jobs=batch)
            except Unavailable:
                await trio.sleep(self.config.retry_pause)


async def main(config: Config) -> None:
    api = Api(config)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(api.relay)
        await serve(config.api, api.journal, api.submit, api.count, api.status, api.cancel)
