"""A node's record of recent failed writes, disk errors and slow syncs, which `status` reports.

These faults leave a node in mode `normal` between two attempts, so its mode alone would hide them.  The record belongs to the process,
because the node restarts after a disk error.  Each symptom expires, so a cured cluster is well again without another write.
"""

from collections import deque
from collections.abc import Iterator
from math import ceil, inf
from statistics import median_low

import trio

from ....properties.history import Value
from ....real.service.disk import MARKS, ServiceDisk
from ....real.service.host import ServiceConfig
from ....real.service.status_log import StatusLog
from .arguments import ELECTION_TIMEOUT
from .fence import FencedHost
from .installation import LOG

__all__ = ["Symptoms", "WatchedHost"]

RECENT = 10.0
"""Seconds for which a failed write or a slow sync counts."""

DISK_ERROR = 3.0
"""Seconds for which a disk error counts.  A node with a broken disk fails again sooner."""

FAILURES = 2
"""The number of writes that must fail in a row.  One failure is normal when the leader changes."""

STUCK = 10
"""The number of election timeouts for which a write may wait."""

SYNCS = 5
"""The number of syncs whose median counts, so that a single slow one is not reported."""

SYNCS_PER_TIMEOUT, ADVISED_SYNCS = 3, 8
"""An election timeout must outlast this many syncs, and the advised one this many.  A leader sends nothing while it syncs."""


class Symptoms:
    """The recent symptoms of one node.  `election_timeout` is in seconds."""

    def __init__(self, election_timeout: float) -> None:
        self._election_timeout = election_timeout
        self._documents = 0
        self._progressed = -inf
        self._open: dict[object, float] = {}
        self._failures: deque[tuple[float, str]] = deque(maxlen=FAILURES)
        self._disk_error = (-inf, "")
        self._syncs: deque[tuple[float, float]] = deque(maxlen=SYNCS)

    def begin_write(self, write: object) -> None:
        """Record the start of a write."""
        self._open[write] = trio.current_time()

    def end_write(self, write: object, failure: str) -> None:
        """Record the end of a write.  `failure` is the reason why it failed, or ""."""
        del self._open[write]
        if failure:
            self._failures.append((trio.current_time(), failure))

    def record_documents(self, documents: int) -> None:
        """Record the size of the ledger.  A new document shows that writes work, even if another node took them."""
        if documents > self._documents:
            self._documents = documents
            self._progressed = trio.current_time()
            self._failures.clear()

    def record_disk_error(self, trouble: str) -> None:
        """Record a failed write."""
        self._disk_error = (trio.current_time(), trouble)

    def record_sync(self, began: float) -> None:
        """Record a sync that ends now."""
        now = trio.current_time()
        self._syncs.append((now, now - began))

    def describe_failures(self) -> Iterator[str]:
        """Yield a predicate for each current failure, such as "fails to write: ..."."""
        now = trio.current_time()
        if len(self._failures) == FAILURES and now - self._failures[0][0] < RECENT:
            yield f"fails to write: {self._failures[-1][1]}; check the disks and the output of all nodes"
        waiting = now - max(min(self._open.values(), default=now), self._progressed)
        if waiting > STUCK * self._election_timeout:
            yield f"has finished no write for {waiting:.0f} s; check the disks and the output of all nodes"
        failed, trouble = self._disk_error
        if now - failed < DISK_ERROR:
            yield f"has just had a disk error: {trouble}; free space or replace the disk"

    def describe_slow_syncs(self) -> str:
        """Return a predicate that names the setting for this disk, or "" if its syncs fit the election timeout."""
        if len(self._syncs) < SYNCS or trio.current_time() - self._syncs[-1][0] > RECENT:
            return ""
        seconds = median_low(duration for _, duration in self._syncs)
        if seconds * SYNCS_PER_TIMEOUT <= self._election_timeout:
            return ""
        advice = f"restart every node with civictrust serve --election-timeout {ceil(seconds * ADVISED_SYNCS)}"
        return f"needs {seconds * 1000:.0f} ms for a sync, which causes elections and failed writes; {advice}"


class _TimedDisk(ServiceDisk):
    """A disk that reports the duration of its syncs."""

    def __init__(self, identity: ServiceConfig, journal: StatusLog, symptoms: Symptoms) -> None:
        super().__init__(identity.data, identity.data.with_name(MARKS), journal)
        self._symptoms = symptoms

    async def fsync(self, path: str) -> None:
        began = trio.current_time()
        await super().fsync(path)
        self._symptoms.record_sync(began)


class WatchedHost(FencedHost):
    """The host of a served process.  `slowness` is the factor by which `serve --election-timeout` extends the node's timeouts."""

    def __init__(self, identity: ServiceConfig, journal: StatusLog, election_timeout: float) -> None:
        super().__init__(identity, journal)
        self.slowness = election_timeout / ELECTION_TIMEOUT
        self.symptoms = Symptoms(election_timeout)
        self.disk = _TimedDisk(identity, journal, self.symptoms)
        self._logged = -inf

    def list_symptoms(self) -> tuple[str, ...]:
        """Return the current symptoms.  Slow syncs harm only a node that has peers."""
        symptoms = [*self.symptoms.describe_failures()]
        if self.name != LOG and self.peers and (slow := self.symptoms.describe_slow_syncs()):
            symptoms.append(slow)
        return tuple(symptoms)

    def log_symptoms(self) -> None:
        """Write the current symptoms to the process's output, at most once in `RECENT` seconds."""
        if trio.current_time() - self._logged < RECENT:
            return
        for symptom in self.list_symptoms():
            self._logged = trio.current_time()
            self.journal.write("unwell", why=f"{self.name} {symptom}")

    def report(self) -> Value:
        """Return the answer to the `SERVICE` request, with the symptoms."""
        report = super().report()
        assert isinstance(report, tuple)
        return (*report, ("symptoms", self.list_symptoms()))
