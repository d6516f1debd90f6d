"""A Redis Cluster loses acknowledged writes in a failover. Redis must be installed.

A primary that is cut off accepts writes until its node timeout, and its replica takes over without them. `ReplicatedTags` acknowledges a tag
only after the replica has it. The set-up creates the cluster before the first fault.

    killpoint explore examples/redis_cluster.py:Tags                            # fails
    killpoint explore examples/redis_cluster.py:ReplicatedTags --examples 20    # passes
"""

import socket
import time

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from killpoint import Client, Scenario, Unknown, faults, operation, servers, set_up, unique
from killpoint.properties import Durable

# The key "tags" is in a slot of r1, so only r1 gets a replica. The other primaries elect it.
SLOTS = {"r1": (0, 16381), "r2": (16382, 16382), "r3": (16383, 16383)}


def connect(host: str) -> redis.Redis:
    return redis.Redis(host, socket_timeout=0.4, socket_connect_timeout=0.4, retry=Retry(NoBackoff(), 0), decode_responses=True)


def execute(*commands: tuple) -> list:
    """Send commands in one pipeline to r1, or to the node that r1 redirects to."""

    def send(host: str) -> list:
        with connect(host) as node, node.pipeline(transaction=False) as pipeline:
            for command in commands:
                pipeline.execute_command(*command)
            return pipeline.execute()

    try:
        try:
            return send("r1")
        except redis.exceptions.MovedError as moved:
            return send(moved.host)
    except redis.RedisError as error:
        raise Unknown(type(error).__name__) from error


class Tags(Scenario):
    """No acknowledged tag is lost, although the network is partitioned."""

    hosts = dict.fromkeys([*SLOTS, "r4"], servers.redis(cluster_enabled=True, cluster_node_timeout=500, repl_ping_replica_period=1))
    clients = 2
    run_for = 4.0
    faults = faults.partitions()
    properties = [Durable("add", "read")]
    preemption = False  # each client has one thread

    @set_up(timeout=4)
    def create_cluster(self, client: Client) -> None:
        nodes = {name: connect(name) for name in client.servers}
        for name, slots in SLOTS.items():
            nodes[name].cluster("addslotsrange", *slots)
            nodes["r4"].cluster("meet", socket.gethostbyname(name), 6379)
        while any(node.cluster("info")["cluster_state"] != "ok" for node in nodes.values()):
            time.sleep(0.2)
        nodes["r4"].cluster("replicate", nodes["r1"].cluster("myid"))
        while nodes["r4"].info("replication")["master_link_status"] != "up":
            time.sleep(0.2)

    @operation(tag=unique.text())
    def add(self, client: Client, tag: str) -> None:
        execute(("SADD", "tags", tag))

    @operation(final=True)
    def read(self, client: Client) -> tuple[str, ...]:
        (tags,) = execute(("SMEMBERS", "tags"))
        return tuple(sorted(tags))


class ReplicatedTags(Tags):
    """The same, but a tag counts only if the replica has acknowledged it."""

    def add(self, client: Client, tag: str) -> None:
        _, replicas = execute(("SADD", "tags", tag), ("WAIT", 1, 200))
        if replicas < 1:
            raise Unknown("the replica did not answer")
