"""python-redis-lock with `auto_renewal` on Redis Sentinel. It needs Redis and `pip install python-redis-lock`.

A worker holds the lock for the whole run. `Renewal` fails, because the thread that renews the lock dies of its first connection error.
The worker is not told, and its lock expires although Redis is back in time.
"""

import threading
import time
from contextlib import suppress

import redis
import redis_lock

from killpoint import Host, Scenario, faults, servers


def connect() -> redis.Redis:
    return redis.Sentinel([("s1", 26379)], socket_timeout=0.4, socket_connect_timeout=0.4).master_for("mymaster")


def hold(_host: Host) -> None:
    while True:
        with suppress(redis.RedisError), redis_lock.Lock(connect(), "job", expire=9, auto_renewal=True):
            threading.Event().wait()
        time.sleep(0.2)


class Renewal(Scenario):
    hosts = {
        "r1": servers.redis(appendonly=True),
        "r2": servers.redis(appendonly=True, replica_of="r1"),
        "s1": servers.sentinel("r1", quorum=1, down_after_milliseconds=1200, failover_timeout=2000),
    }
    outsiders = {"worker": hold}
    run_for = 7.0
    faults = faults.kills()
