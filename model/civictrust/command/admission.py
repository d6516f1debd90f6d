"""Decide how a node without a Raft log enters its cluster.

Such a node is new, or has lost its votes and acknowledged entries.  It ignores Raft until its peers have answered:

- If a majority, counting this node, has no entry and no node shows an earlier one, the founders start the cluster.  A founder takes part
  only with the file `new` from `init`, so nodes that got back their `node.json` after a lost disk never start an empty cluster.
- If the leader lists this node, the node has itself removed and added again, as in `damaged.py`.  A late founder does this too.
- If the leader does not list it, the node waits for `members add`.

Limit: a majority of whole folders that were copied before the first start, and that reaches no other node, looks like a new cluster.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import trio

from ....properties.history import Value
from ....real.service.disk import ServiceDisk
from ....sim.host import Host
from ...wal.segment import FIRST_FRAME, FRAME_SIZE
from ..damaged import LOG, MARK, SNAPSHOT, DamagedNode
from ..health import Mode
from ..store import ContentStore
from .installation import EPOCH, NEW

EMPTY = FIRST_FRAME + FRAME_SIZE
"""The largest size in bytes of a log without records."""

STORE = "store"

TIMEOUT, PAUSE = 0.5, 0.05
"""Seconds to wait for a peer's status, and between two rounds of requests."""

ROUNDS = 3
"""The number of rounds after which a majority of new founders starts without the silent ones."""

ADVICE = (
    "it has no log, so it does not vote; start the other nodes, and it rejoins once they have a leader; "
    "for a new node, follow ADD NODE; if they are not a majority, follow RESTORE in recovery-runbook.txt; "
    f"a cluster that has never run needs the file {NEW} from init; in any other, that file would start an empty cluster"
)


def has_log(data: Path) -> bool:
    """Return True if the data folder has a Raft log with a record."""
    return (data / LOG).exists() and sum(path.stat().st_size for path in data.glob("raft*.wal")) > EMPTY


def had_log(data: Path, disk: ServiceDisk) -> bool:
    """Return True if the node's other files show that its cluster is not new."""
    return disk.read_synced_size(LOG) > EMPTY or any((data / name).exists() for name in (MARK, SNAPSHOT, EPOCH, STORE))


def is_empty(data: Path) -> bool:
    """Return True if the data folder has neither a log nor a document, so that it can enter any epoch."""
    return not has_log(data) and not any((data / STORE).glob("*"))


class EmptyNode(DamagedNode):
    """The program of a node without a log.  `founded` is True if the cluster is known to have had entries."""

    def __init__(self, host: Host, founders: Sequence[str], *, founded: bool) -> None:
        super().__init__(host, ADVICE, ContentStore(host.disk))
        self._founders = founders
        self._founded = founded

    async def wait_for_admission(self) -> bool:
        """Wait until Raft may run.  Return True if this node must be added, or False if it founds the cluster."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._serve_all, nursery)
            await self._poll_peers()
            nursery.cancel_scope.cancel()
        return self._founded

    async def serve(self, body: Value) -> Value:
        """Answer a status request, and refuse the rest."""
        if body != ("status",):
            return ("refused", ADVICE if self._founded else "it waits for a majority of the nodes to start")
        if self._founded:
            return await super().serve(body)
        return (("name", self._host.name), ("mode", "starting"), ("log", 0))

    async def _poll_peers(self) -> None:
        rounds = 0
        while True:
            reports = await self._collect_reports()
            rounds += 1
            if any(facts.get("log") or facts.get("damage") for facts in reports.values()):
                self._founded = True
            if self._founded:
                if await self._leave(reports):
                    return
                self._host.observe(mode=Mode.READ_ONLY.value, damaged=(LOG, ADVICE))
            elif self._may_found(reports, rounds):
                return
            await trio.sleep(PAUSE)

    async def _collect_reports(self) -> dict[str, dict[str, Value]]:
        reports = {}

        async def collect(peer: str) -> None:
            reports[peer] = await request_status(self._host, peer)

        async with trio.open_nursery() as nursery:
            for peer in self._host.peers:
                nursery.start_soon(collect, peer)
        return reports

    def _may_found(self, reports: dict[str, dict[str, Value]], rounds: int) -> bool:
        if self._host.name not in self._founders:
            return False
        if rounds < ROUNDS and not all(reports.values()):
            return False
        empty = {self._host.name, *(name for name, facts in reports.items() if facts.get("log") == 0)}
        if 2 * len(empty) <= 1 + len(reports):
            return False  # In a cluster that has grown, a majority of the founders may be a minority of the members.
        return 2 * len(empty.intersection(self._founders)) > len(self._founders)

    async def _leave(self, reports: dict[str, dict[str, Value]]) -> bool:
        """Ask the leader to remove this node.  Return True once a majority has confirmed that it is not a member."""
        host = self._host
        for peer, facts in reports.items():
            if facts.get("role") != "leader":
                continue
            if leads_member(facts, host.name):
                host.observe(damaged=(LOG, "it has no log, so it leaves the cluster and rejoins"))
                await self._quarantine_log()  # Its marker makes the node ask to be added, even after a crash.
            with suppress(trio.TooSlowError):
                match await host.request(peer, ("replace-member", host.name), timeout=5.0):
                    case ("members", _):
                        return True
        return False


async def request_status(host: Host, peer: str) -> dict[str, Value]:
    """Return a node's status, which is empty if it does not answer."""
    with suppress(trio.TooSlowError):
        status = await host.request(peer, ("status",), timeout=TIMEOUT)
        if isinstance(status, tuple):
            return dict(status)
    return {}


def leads_member(facts: dict[str, Value], name: str) -> bool:
    """Return True if `facts` is the status of a leader that lists the node."""
    match facts:
        case {"role": "leader", "members": tuple(members)}:
            return name in members
    return False
