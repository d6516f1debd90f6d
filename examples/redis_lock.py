"""A lock with an expiry does not exclude a paused holder: redis-py's `Lock` on a real Redis server. Redis must be installed.

Two workers issue ticket numbers. Each takes the lock, reads the last number and stores the next one. If a worker is paused until its lock
expires, the other worker issues the same number. `FencedTickets` adds a fencing token, so that Redis rejects the late write.

    killpoint explore examples/redis_lock.py:Tickets --examples 20          # fails
    killpoint explore examples/redis_lock.py:FencedTickets --examples 20    # passes
"""

import time
from collections.abc import Callable
from contextlib import suppress

import redis

from killpoint import Client, Host, Scenario, Unknown, faults, operation, servers
from killpoint.properties import NoDuplicates

# A write also uses up its token, because redis-py sends a command again if the reply is lost.
APPEND_IF_NEWEST = """
if redis.call("GET", KEYS[1]) == ARGV[1] then
    redis.call("INCR", KEYS[1])
    redis.call("RPUSH", KEYS[2], ARGV[2])
end
"""


def connect() -> redis.Redis:
    return redis.Redis(host="redis", socket_timeout=1.0, socket_connect_timeout=1.0)


def compute_next_number(host: Host, store: redis.Redis) -> int:
    last = int(store.lindex("tickets", -1) or 0)
    host.killpoint("read")
    time.sleep(0.05)  # stands for the work
    return last + 1


def issue(host: Host, store: redis.Redis) -> None:
    store.rpush("tickets", compute_next_number(host, store))


def issue_fenced(host: Host, store: redis.Redis) -> None:
    token = store.incr("token")  # before the read, so that earlier holders cannot write after it
    store.eval(APPEND_IF_NEWEST, 2, "token", "tickets", token, compute_next_number(host, store))


def create_worker(issue_ticket: Callable[[Host, redis.Redis], None]) -> Callable[[Host], None]:
    def work(host: Host) -> None:
        store = connect()
        while True:
            # Releasing an expired lock raises `LockNotOwnedError`, but the write has happened by then.
            with suppress(redis.RedisError), store.lock("lock", timeout=0.5):
                issue_ticket(host, store)
            time.sleep(0.2)

    return work


class Tickets(Scenario):
    """No ticket number is issued twice, although workers are paused."""

    hosts = {"w1": create_worker(issue), "w2": create_worker(issue)}
    outsiders = {"redis": servers.redis()}
    clients = 1
    tolerates = 2
    killpoints = ("read",)
    faults = faults.pauses()
    properties = [NoDuplicates("tickets")]
    calm = 1.0

    @operation(final=True, weight=0.1)
    def tickets(self, _client: Client) -> tuple[int, ...]:
        try:
            with connect() as store:
                return tuple(int(number) for number in store.lrange("tickets", 0, -1))
        except redis.RedisError as error:
            raise Unknown(type(error).__name__) from error


class FencedTickets(Tickets):
    """The same workers with fencing tokens. They are also killed, and their connections break."""

    hosts = {"w1": create_worker(issue_fenced), "w2": create_worker(issue_fenced)}
    faults = faults.pauses() | faults.kills() | faults.packets()
