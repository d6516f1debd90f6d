"""Leases jobs and posts them to the ledger. A worker stores nothing."""

import logging
from functools import partial

import trio

from dispatch.config import Config
from dispatch.wire import Peer, Refused, Unavailable, retry

log = logging.getLogger(__name__)


class Worker:
    def __init__(self, config: Config):
        self.config = config
        self.broker = Peer(config.broker, config.poll_time + config.call_timeout)
        self.ledger = Peer(config.ledger, config.call_timeout)

    async def insist(self, peer: Peer, method: str, **arguments):
        return await retry(partial(peer.call, method, **arguments), self.config.worker_patience, self.config.retry_pause)

    async def process(self, job: dict) -> None:
        lease = {"account": job["account"], "fence": job["fence"]}
        balance = await self.insist(self.ledger, "open", **lease)
        await trio.sleep(self.config.work_time)  # Stands for screening the payment.
        entry = {"job": job["id"], "reference": job["reference"], "amount": job["amount"], "balance": balance + job["amount"]}
        await self.insist(self.ledger, "post", **lease, **entry)
        await self.insist(self.broker, "complete", job=job["id"])


async def main(config: Config) -> None:
    worker = Worker(config)
    while True:
        try:
            job = await worker.broker.call("lease")
            if job is not None:
                await worker.process(job)
        except (Unavailable, Refused) as error:
            log.info("starting over: %s", error)
            await trio.sleep(config.retry_pause)
