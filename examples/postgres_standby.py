"""A shop lists its orders from a PostgreSQL standby, and loses some when that standby is promoted. PostgreSQL must be installed.

Replication is asynchronous by default, so a primary that is cut off still acknowledges commits. In `SynchronousOrders` a commit waits until
the standby has applied it.

    killpoint explore examples/postgres_standby.py:Orders --examples 20               # fails
    killpoint explore examples/postgres_standby.py:SynchronousOrders --examples 20    # passes
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import psycopg

from killpoint import Client, Host, Scenario, Unknown, faults, operation, servers, unique
from killpoint.properties import Durable

SCHEMA = "CREATE TABLE orders (id int PRIMARY KEY)"

# db2 comes first, so that writes go to it once it is promoted, even if db1 still runs.
WRITER = "host=db2,db1 target_session_attrs=read-write"
READER = "host=db2"

# Short timeouts let a failover fit into a run.
STANDBY = servers.postgres(replica_of="db1", wal_receiver_timeout="500ms", wal_retrieve_retry_interval="200ms")


@contextmanager
def translate_errors() -> Iterator[None]:
    """Give an operation whose connection fails the outcome `info`, because its statement may have run."""
    try:
        yield
    except psycopg.OperationalError as error:
        raise Unknown(type(error).__name__) from error


def promote_when_alone(_host: Host) -> None:
    """Promote the standby if it has had no primary at two checks in a row. This stands for a tool such as repmgr."""
    while True:
        with suppress(psycopg.Error), psycopg.connect(READER, autocommit=True) as standby:
            misses = 0
            while True:
                time.sleep(0.25)
                streams = standby.execute("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'").fetchone()
                misses = 0 if streams else misses + 1
                if misses == 2:
                    standby.execute("SELECT pg_promote() WHERE pg_is_in_recovery()")
        time.sleep(0.25)


class Orders(Scenario):
    """Every acknowledged order is listed in the end, although the servers are killed or cut off from each other."""

    hosts = {"db1": servers.postgres(SCHEMA), "db2": STANDBY}
    outsiders = {"manager": promote_when_alone}
    clients = 2
    run_for = 3.0
    calm = 1.5
    tolerates = 2  # a partition of two hosts leaves no majority, so it impairs both
    faults = faults.partitions() | faults.kills()
    properties = [Durable("place", "list_orders")]
    preemption = False  # each client has one thread

    @operation(order=unique)
    def place(self, client: Client, order: int) -> None:
        with translate_errors():
            # As in a pool, a connection is used again unless it has failed or still hangs.
            db = client.memory.pop("writer", None) or psycopg.connect(WRITER, autocommit=True)
            db.execute("INSERT INTO orders VALUES (%s)", [order])
            client.memory["writer"] = db

    @operation(final=True, weight=0.3)
    def list_orders(self, _client: Client) -> tuple[int, ...]:
        with translate_errors(), psycopg.connect(READER, autocommit=True) as db:
            return tuple(order for (order,) in db.execute("SELECT id FROM orders"))


class SynchronousOrders(Orders):
    """The same shop with synchronous replication. It takes no orders while the standby is down."""

    hosts = {"db1": servers.postgres(SCHEMA, synchronous_standby_names="db2", synchronous_commit="remote_apply"), "db2": STANDBY}
