"""Leases jobs to workers, one job of an account at a time. Each lease has a higher fencing token than the last."""

import trio

from dispatch.config import Config
from dispatch.journal import Journal
from dispatch.wire import Signal, Unavailable, serve

SWEEP_PERIOD = 0.25


class Broker:
    def __init__(self, config: Config):
        self.config = config
        self.received = 0
        self.fence = 0
        self.jobs: dict[str, dict] = {}
        self.leases: dict[str, int] = {}
        self.finished: dict[str, str] = {}
        self.changed = Signal()
        self.journal = Journal(config.data / "queue.log", self.apply)
        # These times come from the monotonic clock, so they are not stored.
        self.not_before: dict[str, float] = {}
        self.deadlines: dict[str, float] = dict.fromkeys(self.leases, trio.current_time() + config.lease_time)

    def apply(self, record: dict) -> None:
        match record:
            case {"kind": "snapshot"}:
                self.received, self.fence = record["received"], record["fence"]
                self.jobs, self.leases, self.finished = record["jobs"], record["leases"], record["finished"]
            case {"kind": "enqueue", "job": job}:
                self.received += 1
                self.jobs[job["id"]] = job | {"attempts": 0}
            case {"kind": "lease", "job": job, "fence": fence}:
                self.fence = self.leases[job] = fence
                self.jobs[job]["attempts"] += 1
            case {"kind": "expire", "job": job}:
                del self.leases[job]
            case {"kind": "finish", "job": job, "state": state}:
                self.jobs.pop(job)
                self.leases.pop(job, None)
                self.finished[job] = state

    async def enqueue(self, offset: int, jobs: list[dict]) -> int:
        for position, job in enumerate(jobs, offset):
            if position == self.received:
                self.journal.append(kind="enqueue", job=job)
        self.changed.notify()
        return self.received

    def find_ready(self) -> dict | None:
        busy = {self.jobs[job]["account"] for job in self.leases}
        now = trio.current_time()
        for job in self.jobs.values():
            if job["account"] not in busy and self.not_before.get(job["id"], now) <= now:
                return job
        return None

    async def lease(self) -> dict | None:
        """Wait for a job and lease it. Return None after `poll_time`."""
        with trio.move_on_after(self.config.poll_time):
            while (job := self.find_ready()) is None:
                await self.changed.wait()
            self.journal.append(kind="lease", job=job["id"], fence=self.fence + 1)
            self.deadlines[job["id"]] = trio.current_time() + self.config.lease_time
            return job | {"fence": self.fence}
        return None

    def finish(self, job: str, state: str) -> None:
        self.journal.append(kind="finish", job=job, state=state)
        self.deadlines.pop(job, None)
        self.not_before.pop(job, None)
        self.changed.notify()

    async def complete(self, job: str) -> None:
        """Record that the ledger has the job. The report is true even if its lease has expired."""
        if job in self.jobs:
            self.finish(job, "done")

    async def cancel(self, job: str) -> bool:
        """Withdraw a job. Return True only if the ledger will never have it."""
        if job in self.finished:
            return self.finished[job] == "cancelled"
        if job not in self.jobs:
            raise Unavailable("the job is still in the outbox")
        if self.jobs[job]["attempts"]:
            return False
        self.finish(job, "cancelled")
        return True

    async def status(self, job: str) -> str:
        return self.finished.get(job, "pending")

    async def sweep(self) -> None:
        """Expire leases and compact the journal. An expired job waits, so that it cannot block its account."""
        while True:
            await trio.sleep(SWEEP_PERIOD)
            now = trio.current_time()
            for job, deadline in list(self.deadlines.items()):
                if deadline <= now:
                    self.journal.append(kind="expire", job=job)
                    del self.deadlines[job]
                    self.not_before[job] = now + self.config.requeue_delay
            if self.jobs:
                self.changed.notify()
            if self.journal.records > self.config.compact_after:
                self.journal.rewrite(
                    kind="snapshot", received=self.received, fence=self.fence, jobs=self.jobs, leases=self.leases, finished=self.finished
                )


async def main(config: Config) -> None:
    broker = Broker(config)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(broker.sweep)
        await serve(config.broker, broker.journal, broker.enqueue, broker.lease, broker.complete, broker.cancel, broker.status)
