"""pottery's `NextID` on three Redis servers that are killed and partitioned. It needs Redis and `pip install pottery`."""

import pottery
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from killpoint import Client, Scenario, Unknown, faults, operation, servers
from killpoint.properties import NoDuplicates

NODES = ("r1", "r2", "r3")


def connect(host: str) -> redis.Redis:
    return redis.Redis(host=host, socket_timeout=0.3, socket_connect_timeout=0.3, retry=Retry(NoBackoff(), 0))


class Ids(Scenario):
    hosts = dict.fromkeys(NODES, servers.redis(appendonly=True))
    run_for = 2.0
    calm = 1.0
    faults = faults.kills() | faults.partitions()
    properties = [NoDuplicates("take", across=True)]

    @operation()
    def take(self, client: Client) -> tuple[int]:
        if "ids" not in client.memory:
            client.memory["ids"] = pottery.NextID(masters=[connect(host) for host in NODES])
        try:
            return (next(client.memory["ids"]),)
        except pottery.QuorumNotAchieved as error:
            raise Unknown("no quorum") from error
