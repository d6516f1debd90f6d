"""A Celery application with one task. It does not know Killpoint."""

import os
import time

import redis
from celery import Celery

app = Celery("tasks", broker="redis://redis:6379/0")
app.conf.task_acks_late = os.environ.get("ACKS_LATE") == "1"
app.conf.worker_prefetch_multiplier = 1
# Deliver a job again if it is not acknowledged within seconds. With the defaults, that takes an hour.
app.conf.broker_transport_options = {
    "visibility_timeout": 10,
    "unacked_restore_interval": 1,
    "unacked_restore_throttle": 1,
    "unacked_mutex_expire": 3,
}

results = redis.Redis(host="redis", db=1)


@app.task(name="work")
def work(job: int) -> None:
    results.rpush(f"started:{job}", job)
    time.sleep(2)  # stands for the work
    results.sadd("finished", job)
