"""A job queue on Redis: unmodified redis-py talks to a real Redis server, which runs as a host. Redis must be installed.

A worker moves a job from the list `pending` to its own list, stores the result, and only then drops the job. After a restart it first
finishes the jobs in its own list. `EagerJobQueue` pops the job before the work is done, so a kill loses it.

    killpoint explore examples/redis_job_queue.py:JobQueue --examples 20         # passes
    killpoint explore examples/redis_job_queue.py:EagerJobQueue --examples 20    # fails
"""

import time

import redis

from killpoint import Client, Host, Scenario, Unknown, faults, operation, servers, unique
from killpoint.properties import Durable, Progress

NETWORK_ERRORS = (redis.ConnectionError, redis.TimeoutError)


def connect() -> redis.Redis:
    return redis.Redis(host="redis", socket_timeout=1.0, socket_connect_timeout=1.0)


def process(host: Host, store: redis.Redis, job: bytes) -> None:
    host.killpoint("taken")
    time.sleep(0.05)  # stands for the work
    store.hset("results", job, int(job) ** 2)
    host.killpoint("stored")


def work(host: Host) -> None:
    store, active = connect(), f"active:{host.name}"
    while True:
        try:
            # A lost reply or a kill can leave jobs in `active`, so that list comes first.
            job = store.lindex(active, 0) or store.lmove("pending", active)
            if job is None:
                time.sleep(0.5)
                continue
            process(host, store, job)
            store.lrem(active, 1, job)
        except NETWORK_ERRORS:
            time.sleep(0.5)


def work_eagerly(host: Host) -> None:
    store = connect()
    while True:
        try:
            job = store.lpop("pending")
            if job is None:
                time.sleep(0.5)
                continue
            process(host, store, job)
        except NETWORK_ERRORS:
            time.sleep(0.5)


def connection_of(client: Client) -> redis.Redis:
    if "redis" not in client.memory:
        client.memory["redis"] = connect()
    return client.memory["redis"]


class JobQueue(Scenario):
    """Every accepted job gets a result, although workers are killed and connections break."""

    hosts = {"w1": work, "w2": work}
    outsiders = {"redis": servers.redis()}  # an outsider is not killed
    clients = 2
    tolerates = 2
    killpoints = ("taken", "stored")
    faults = faults.kills() | faults.pauses() | faults.packets()
    properties = [Durable("submit", "finished")]
    liveness = [Progress()]
    calm = 1.0

    @operation(job=unique)
    def submit(self, client: Client, job: int) -> None:
        try:
            connection_of(client).rpush("pending", job)
        except NETWORK_ERRORS as error:
            raise Unknown(type(error).__name__) from error

    @operation(final=True, timeout=30.0)
    def finished(self, client: Client) -> tuple[int, ...]:
        store = connection_of(client)
        try:
            while store.exists("pending", "active:w1", "active:w2"):
                time.sleep(0.5)
            time.sleep(0.2)  # an eager worker's last job is in no list
            return tuple(sorted(int(job) for job in store.hkeys("results")))
        except NETWORK_ERRORS as error:
            raise Unknown(type(error).__name__) from error


class EagerJobQueue(JobQueue):
    """The same queue with workers that remove a job before they have finished it."""

    hosts = {"w1": work_eagerly, "w2": work_eagerly}
