"""Web servers and workers run with the command lines of production, and survive the loss of a child."""

import runpy
import time
from urllib.request import urlopen

import pytest
from server_clients import open_cluster

from killpoint import faults, servers

redis = pytest.importorskip("redis")
pytestmark = [pytest.mark.usefixtures("needs_redis"), pytest.mark.slow]

PROGRAMS = {
    "web.py": """
import time, redis
store = redis.Redis("cache")
def application(environ, start_response):
    time.sleep(0.1)
    start_response("200 OK", [])
    return [b"%d" % store.incr("count")]
""",
    "jobs.py": "import redis\ndef count(): redis.Redis('cache').incr('count')",
    "actors.py": """
import dramatiq, jobs
from dramatiq.brokers.redis import RedisBroker
dramatiq.set_broker(RedisBroker(host="cache"))
count = dramatiq.actor(jobs.count)
""",
    "send.py": """
import sys, time, redis
while True:
    redis.Redis("cache").blpop("requests")
    if sys.argv[1] == "rq":
        __import__("rq").Queue(connection=redis.Redis("cache")).enqueue("jobs.count")
    else:
        __import__("actors").count.send()
""",
}
GUNICORN = ["web", "--workers", "2", "--bind", "0.0.0.0:8000", "--worker-tmp-dir", "/dev/shm", "--access-logfile", "/dev/stdout"]


@pytest.fixture
def command(tmp_path):
    """Return a function that calls `app` from a file in a project with the programs."""
    for name, source in PROGRAMS.items():
        (tmp_path / name).write_text(source)
    (tmp_path / "scenario.py").write_text(
        "from killpoint import app\ndef command(target, *args): return app(target, args=args, process=True)"
    )
    return runpy.run_path(str(tmp_path / "scenario.py"))["command"]


def check(hosts, request, fault):
    """Make a request before and after a fault, in two runs."""
    digests = set()
    for _ in range(2):
        cluster, call = open_cluster(hosts | {"cache": servers.redis()})
        cluster.advance(2)
        assert call(request) == b"1"
        assert cluster.inject(fault).struck
        cluster.advance(8)
        assert call(request) == b"2"
        digests.add(cluster._kp_finish().digest)
    assert len(digests) == 1


def get():
    with urlopen("http://app:8000/") as response:
        return response.read()


@pytest.mark.smoke("sync")
@pytest.mark.parametrize("worker", ["sync", "gthread", "gevent"])
def test_gunicorn_replaces_a_worker(command, worker):
    pytest.importorskip("gevent" if worker == "gevent" else "gunicorn")
    check({"app": command("gunicorn", *GUNICORN, "--worker-class", worker)}, get, faults.KillChild(target="app"))


def test_the_workers_of_uvicorn_stop_gracefully(command):
    pytest.importorskip("uvicorn")
    server = command("uvicorn", "web:application", "--interface", "wsgi", "--workers", "2", "--host", "0.0.0.0")
    check({"app": server}, get, faults.GracefulStop(target="app", duration=0.1))


@pytest.mark.parametrize(
    "words", [["rq", "worker", "--url", "redis://cache"], ["dramatiq", "actors", "--processes", "2", "--threads", "2"]]
)
def test_a_worker_runs_jobs_and_stops_gracefully(command, words):
    def submit():
        store = redis.Redis("cache")
        store.rpush("requests", 1)
        time.sleep(3)
        return store.get("count")

    pytest.importorskip(words[0])
    check({"app": command(*words), "sender": command("send.py", words[0])}, submit, faults.GracefulStop(target="app", duration=0.1))
