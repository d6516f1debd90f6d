"""Small programs with one race each, for `races.py`.  With `fixed=True` a program is correct.

A threaded program is a class whose `first` and `second` run in one thread each.  `holds` is asked afterwards.
"""

import asyncio
import threading
from contextlib import AsyncExitStack, nullcontext


class Threaded:
    """The base of the threaded programs.  `guard` is a lock only in the correct version."""

    def __init__(self, *, fixed: bool) -> None:
        self.guard = threading.Lock() if fixed else nullcontext()
        self.table: dict[str, int] = {"stock": 1}
        self.seen: list[object] = []

    def first(self) -> None:
        """Do the work of the first thread."""
        raise NotImplementedError

    def second(self) -> None:
        """Do the work of the second thread, by default the same."""
        self.first()

    def holds(self) -> bool:
        """Return True if the result is right."""
        raise NotImplementedError


class _SellLastItem(Threaded):
    def first(self) -> None:
        with self.guard:
            if self.table["stock"] > 0:
                self.table["stock"] -= 1

    def holds(self) -> bool:
        return self.table["stock"] == 0


class _NumberByLength(Threaded):
    def first(self) -> None:
        with self.guard:
            self.table["last"] = max(self.table.values()) + 1

    def holds(self) -> bool:
        return self.table["last"] == 3


class _PublishBeforeFilling(Threaded):
    def first(self) -> None:
        with self.guard:
            self.table["ready"] = 1
            self.table["port"] = 80

    def second(self) -> None:
        with self.guard:
            if self.table.get("ready"):
                self.seen.append(self.table.get("port"))

    def holds(self) -> bool:
        return None not in self.seen


class _MoveBetweenTotals(Threaded):
    def first(self) -> None:
        with self.guard:
            count = self.table.pop("stock")
            self.table["shelf"] = count

    def second(self) -> None:
        with self.guard:
            self.seen.append(self.table.get("stock", 0) + self.table.get("shelf", 0))

    def holds(self) -> bool:
        return self.seen == [1]


class _ClaimAfterLongWork(Threaded):
    def first(self) -> None:
        checksum = 0
        for byte in bytes(100):
            checksum = checksum * 31 + byte
        with self.guard:
            if "owner" not in self.table:
                self.table["owner"] = checksum
                self.seen.append(checksum)

    def holds(self) -> bool:
        return len(self.seen) == 1


async def fetch_twice(*, fixed: bool) -> None:
    """Let two tasks miss a cache before either fills it."""
    cache, fetches, lock = {}, [], asyncio.Lock()

    async def get() -> None:
        async with lock if fixed else AsyncExitStack():
            if "page" not in cache:
                fetches.append(await asyncio.sleep(0.002))
                cache["page"] = "text"

    await asyncio.gather(get(), get())
    assert len(fetches) == 1


async def renew_just_in_time(*, fixed: bool) -> None:
    """Renew a lease in three steps that together take almost as long as the lease."""
    renewed = asyncio.Event()

    async def renew() -> None:
        for _ in range(3):
            await asyncio.sleep(0.003)
        renewed.set()

    task = asyncio.create_task(renew())
    await (renewed.wait() if fixed else asyncio.sleep(0.01))
    assert renewed.is_set()
    await task


async def collect_in_order(*, fixed: bool) -> None:
    """Expect the results of a thread pool in the order of submission."""
    jobs = [asyncio.ensure_future(asyncio.to_thread(abs, number)) for number in range(3)]
    results = [await job for job in (jobs if fixed else asyncio.as_completed(jobs))]
    assert results == [0, 1, 2]


THREADED = (_SellLastItem, _NumberByLength, _PublishBeforeFilling, _MoveBetweenTotals, _ClaimAfterLongWork)
ASYNCIO = (fetch_twice, renew_just_in_time, collect_in_order)
