"""Invoice numbers from a Redis counter repeat after a Sentinel failover. Redis must be installed.

A primary that is cut off keeps counting, while Sentinel promotes a replica that has an older count. `ReplicatedInvoices` uses a number only
after the replica has it. Its numbers can have gaps, but they never repeat.

    killpoint explore examples/redis_sentinel.py:Invoices                            # fails
    killpoint explore examples/redis_sentinel.py:ReplicatedInvoices --examples 20    # passes
"""

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from killpoint import Client, Scenario, Unknown, faults, operation, servers
from killpoint.properties import NoDuplicates


def connect() -> redis.Redis:
    """Return a client that asks Sentinel for the primary whenever it opens a connection."""
    options = {"socket_timeout": 0.4, "socket_connect_timeout": 0.4, "retry": Retry(NoBackoff(), 0)}
    sentinel = redis.Sentinel([("s1", 26379)], sentinel_kwargs=options, **options)
    return sentinel.master_for("invoices")


class Invoices(Scenario):
    """No invoice number is issued twice, although the network is partitioned."""

    hosts = {
        "r1": servers.redis(),
        "r2": servers.redis(replica_of="r1"),
        # One Sentinel keeps runs cheap, but production needs three. It reconnects once a second, so a shorter timeout repeats failovers.
        "s1": servers.sentinel("r1", service="invoices", quorum=1, down_after_milliseconds=1200, failover_timeout=2000),
    }
    clients = 2
    run_for = 5.0
    faults = faults.partitions()
    properties = [NoDuplicates("issue", across=True)]
    preemption = False  # each client has one thread

    def take_number(self, store: redis.Redis) -> int:
        return store.incr("invoice")

    @operation(final=True, weight=1)
    def issue(self, client: Client) -> tuple[int]:
        if "store" not in client.memory:
            client.memory["store"] = connect()
        try:
            return (self.take_number(client.memory["store"]),)
        except redis.RedisError as error:
            raise Unknown(type(error).__name__) from error


class ReplicatedInvoices(Invoices):
    """The same, but a number counts only if the replica has acknowledged it."""

    def take_number(self, store: redis.Redis) -> int:
        # WAIT covers the writes of its own connection, so both commands are in one pipeline.
        number, replicas = store.pipeline(transaction=False).incr("invoice").wait(1, 200).execute()
        if replicas < 1:
            raise Unknown("the replica did not answer")
        return number
