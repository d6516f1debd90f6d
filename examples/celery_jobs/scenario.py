"""Two Celery workers on a real Redis server are killed. They run from their usual command line. Redis must be installed.

By default, Celery acknowledges a job before it runs it, so a kill loses the job. With `task_acks_late`, a job that has started is delivered
again. A job can still be lost while it is being delivered: a worker pops it first, and records it as unacknowledged only afterwards.

    killpoint explore examples/celery_jobs/scenario.py:EarlyAck --examples 10    # fails
    killpoint explore examples/celery_jobs/scenario.py:LateAck --examples 10     # passes
    killpoint explore examples/celery_jobs/scenario.py:SentJobs                  # can fail
"""

import time

import redis
from celery import Celery
from kombu.exceptions import OperationalError

from killpoint import Client, Scenario, Unknown, app, faults, operation, servers, unique
from killpoint.properties import Durable

# The options `--without-*` only save time.
ARGS = ["-A", "tasks", "worker", "--concurrency=4", "--without-mingle", "--without-gossip", "--without-heartbeat"]

early_worker = app("celery", args=ARGS, process=True)
late_worker = app("celery", args=ARGS, env={"ACKS_LATE": "1"}, process=True)


def send(job: int) -> None:
    celery = Celery(broker="redis://redis:6379/0", set_as_current=False)
    try:
        # Clients share their packages, so a connection in kombu's global pool would outlive the run.
        with celery.connection_for_write() as connection:
            celery.send_task("work", [job], connection=connection)
    except OperationalError as error:
        raise Unknown("no broker") from error


class EarlyAck(Scenario):
    """Every job that has started is finished, although workers are killed."""

    hosts = {"w1": early_worker, "w2": early_worker}
    outsiders = {"redis": servers.redis()}
    clients = 2
    tolerates = 2
    hash_seed = 0  # the clients use Celery too, which iterates over sets of strings
    faults = faults.kills()
    run_for = 5  # the kills end before a job is delivered again, because each delivery can be lost as in `SentJobs`
    properties = [Durable("submit", "finished")]

    @operation(job=unique, timeout=10)
    def submit(self, _client: Client, job: int) -> None:
        """Send a job, and wait until a worker has started it."""
        send(job)
        with redis.Redis(host="redis", db=1) as results:
            if results.blpop(f"started:{job}", timeout=2) is None:
                raise Unknown("not started")

    @operation(final=True, timeout=120)
    def finished(self, _client: Client) -> tuple[int, ...]:
        """List the finished jobs, once none is queued or unacknowledged."""
        with redis.Redis(host="redis") as broker, redis.Redis(host="redis", db=1) as results:
            while broker.exists("celery", "unacked"):
                time.sleep(1)
            time.sleep(3)  # a job that was just popped, or acknowledged early, is in neither key
            return tuple(sorted(int(job) for job in results.smembers("finished")))


class LateAck(EarlyAck):
    """The same workers, which acknowledge a job after they have finished it."""

    hosts = {"w1": late_worker, "w2": late_worker}


class SentJobs(LateAck):
    """Every job that was sent is finished. Late acknowledgement does not guarantee that."""

    @operation(job=unique, timeout=10)
    def submit(self, _client: Client, job: int) -> None:
        """Send a job."""
        send(job)
