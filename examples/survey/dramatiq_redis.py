"""Dramatiq on Redis: every accepted message is processed. `Kills` holds, and `SlowRedis` fails."""

import time

import dramatiq
import redis
from dramatiq.brokers.redis import RedisBroker

from killpoint import Client, Host, Scenario, Unknown, faults, operation, servers, unique
from killpoint.properties import Durable


def create_actor() -> dramatiq.Actor:
    # Every command looks for dead workers, and a worker counts as dead after 3 s. The defaults are one command in 1,000, and 60 s.
    broker = RedisBroker(host="redis", socket_timeout=0.5, heartbeat_timeout=3000, maintenance_chance=1_000_000)

    @dramatiq.actor(broker=broker, min_backoff=100, max_backoff=1000)
    def record(job: int) -> None:
        time.sleep(0.05)
        broker.client.sadd("finished", job)

    return record


def work(_host: Host) -> None:
    dramatiq.Worker(create_actor().broker, worker_threads=1).start()
    while True:
        time.sleep(3600)


class Kills(Scenario):
    """The workers are killed."""

    hosts = {"w1": work, "w2": work}
    outsiders = {"redis": servers.redis()}
    clients = 1
    tolerates = 2
    faults = faults.kills()
    properties = [Durable("submit", "finished")]

    @operation(job=unique, timeout=10)
    def submit(self, client: Client, job: int) -> None:
        if "actor" not in client.memory:
            client.memory["actor"] = create_actor()
        try:
            client.memory["actor"].send(job)
        except redis.RedisError as error:
            raise Unknown(type(error).__name__) from error

    @operation(final=True, timeout=90)
    def finished(self, _client: Client) -> tuple[int, ...]:
        with redis.Redis(host="redis") as store:
            for _ in range(60):
                if not store.exists("dramatiq:default.msgs", "dramatiq:default.DQ.msgs"):
                    break
                time.sleep(1)
            return tuple(sorted(int(job) for job in store.smembers("finished")))


class SlowRedis(Kills):
    """Redis is paused, at times for longer than the socket timeout. No process is killed."""

    hosts = {"redis": servers.redis()}
    outsiders = {"w1": work, "w2": work}
    tolerates = 1
    faults = faults.pauses()
