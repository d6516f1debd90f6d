"""A register on three PySyncObj nodes. The library runs unmodified, with its own thread and its own TCP connections.

Reads go through the Raft log, as writes do. `LocalReads` reads the node's own copy instead, which can be stale.

    killpoint explore examples/pysyncobj_cluster.py:Cluster --examples 20       # passes
    killpoint explore examples/pysyncobj_cluster.py:LocalReads --examples 20    # fails
"""

from functools import partial

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated

from killpoint import Client, Host, Scenario, Unknown, faults, operation, unique
from killpoint.properties import Linearizable, Progress, Register

PORT = 4321


class ReplicatedValue(SyncObj):
    def __init__(self, host: Host, **settings: object) -> None:
        def report_role(_old: int, new: int) -> None:
            host.observe(role=("follower", "candidate", "leader")[new], term=self.raftCurrentTerm)

        conf = SyncObjConf(connectionRetryTime=0.5, onStateChanged=report_role, **settings)
        super().__init__(f"{host.name}:{PORT}", [f"{peer}:{PORT}" for peer in host.peers], conf)
        self.value = None

    @replicated
    def write(self, value: int) -> None:
        self.value = value

    @replicated
    def read(self) -> int | None:
        return self.value


def node(host: Host, **settings: object) -> None:
    register = ReplicatedValue(host, **settings)
    seen = set()

    def answer(message, result: int | None, error: int) -> None:
        message.reply((error == FAIL_REASON.SUCCESS, result))

    while True:
        message = host.receive()
        match message.body:
            case ("write", value) if value not in seen:  # the network can deliver a request twice
                seen.add(value)
                register.write(value, callback=partial(answer, message))
            case ("read",):
                register.read(callback=partial(answer, message))
            case ("read-local",):
                message.reply((True, register.value))


def ask(client: Client, *request: object) -> int | None:
    committed, result = client.request(client.random.choice(client.servers), request, timeout=3.0)
    if not committed:
        raise Unknown("the node could not confirm the command")
    return result


class Cluster(Scenario):
    """The register is linearizable under partitions and pauses, and answers again afterwards."""

    hosts = dict.fromkeys(("n1", "n2", "n3"), node)
    hash_seed = 0  # PySyncObj iterates over sets of nodes
    roles = ("leader", "follower")
    faults = faults.partitions() | faults.pauses()  # no kills, because the log is in memory
    properties = [Linearizable(Register())]
    liveness = [Progress()]
    calm = 8.0  # PySyncObj takes 3.5 s to notice a dead connection

    @operation(value=unique, timeout=4.0)
    def write(self, client: Client, value: int) -> None:
        ask(client, "write", value)

    @operation(final=True, weight=1.0, timeout=4.0)
    def read(self, client: Client) -> int | None:
        return ask(client, "read")


class LocalReads(Cluster):
    """The same cluster with reads that bypass the log."""

    @operation(final=True, weight=1.0, timeout=4.0)
    def read(self, client: Client) -> int | None:
        return ask(client, "read-local")


class JournalOnly(Cluster):
    """Nodes with a journal and no `fullDumpFile` recover from kills only until the journal is trimmed."""

    hosts = dict.fromkeys(("n1", "n2", "n3"), partial(node, journalFile="journal", logCompactionMinTime=10))  # the default is 300 s
    faults = faults.kills()
