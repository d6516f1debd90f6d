"""PySyncObj 0.3.11: the commit index and the leader's match indexes can decrease. Raft requires that they only grow.

Each node calls `doTick` itself, so that it can report the indexes from `getStatus` after every step.
"""

from dataclasses import dataclass
from threading import Thread

from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.batteries import ReplCounter

from killpoint import Client, Host, Scenario, faults, operation
from killpoint.properties import Evidence, Judged, Need, Observe, Status, Verdict


def node(host: Host) -> None:
    counter = ReplCounter()
    conf = SyncObjConf(autoTick=False, connectionRetryTime=0.5)
    raft = SyncObj(f"{host.name}:4321", [f"{peer}:4321" for peer in host.peers], conf, consumers=[counter])

    def serve() -> None:
        while True:
            message = host.receive()
            counter.inc()
            message.reply("queued")

    Thread(target=serve, daemon=True).start()
    reported = None
    while True:
        raft.doTick(0.05)
        status = raft.getStatus()
        role, term = ("follower", "candidate", "leader")[status["state"]], status["raft_term"]
        # A new leader resets its match indexes, so each term has its own.
        match = tuple((f"{peer} in term {term}", status[f"match_idx_server_{peer}:4321"]) for peer in host.peers if role == "leader")
        state = {"role": role, "term": term, "commit": ((host.name, status["commit_idx"]),), "match": match}
        if state != reported:
            host.observe(**state)
            reported = state


@dataclass(frozen=True)
class NeverDecreases:
    """No index decreases among the (label, index) pairs that hosts observe under `key`."""

    key: str

    @property
    def name(self) -> str:
        return f"NeverDecreases({self.key})"

    def start(self) -> IndexMonitor:
        return IndexMonitor(self.name, self.key)


class IndexMonitor:
    kinds = (Observe,)

    def __init__(self, name: str, key: str) -> None:
        self.name, self.key = name, key
        self.latest: dict[str, int] = {}
        self.reports = 0

    def feed(self, event: Observe) -> Verdict | None:
        for label, index in event.values[self.key]:
            self.reports += 1
            before = self.latest.get(label, index)
            self.latest[label] = index
            if index < before:
                reason = f"the {self.key} index of {label} fell from {before} to {index}"
                return Verdict(self.name, Status.INVALID, reason, Evidence("decreased", (), events=(event.index,), hosts=(event.host,)))
        return None

    def finish(self) -> Verdict:
        if not self.latest:
            return Verdict(self.name, Status.UNKNOWN, f"no host reported a {self.key} index")
        return Verdict(self.name, Status.VALID, f"no {self.key} index decreased")

    def count_judged(self) -> Judged:
        return Judged(self.reports, "index report", (Need(f"a {self.key} index", met=self.reports > 0),))


class CommitIndex(Scenario):
    """The commit index of a node never decreases."""

    hosts = dict.fromkeys(("n1", "n2", "n3"), node)
    hash_seed = 0  # PySyncObj iterates over sets of nodes
    roles = ("leader", "follower")
    faults = faults.partitions() | faults.pauses() | faults.packets()
    properties = [NeverDecreases("commit")]

    @operation()
    def increment(self, client: Client) -> None:
        client.request(client.random.choice(client.servers), "increment", timeout=1.0)


class MatchIndex(CommitIndex):
    """A leader's match index for a follower never decreases within a term."""

    properties = [NeverDecreases("match")]
