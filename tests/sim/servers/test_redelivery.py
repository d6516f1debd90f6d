"""The report of a loss names the key or table that still holds the item, and a wait that brings it back."""

import time
from base64 import b64encode

import pytest

from killpoint import Call, Scenario, operation, servers, unique
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Durable
from killpoint.sim.servers.postgres_protocol import run_sql
from killpoint.sim.session import Session

pytestmark = pytest.mark.slow


def build(server, store, delay):
    """Return a scenario whose job counts as finished after `delay` seconds."""

    class Jobs(Scenario):
        hosts = dict.fromkeys(["db"], server)
        properties = (Durable("submit", "finished"),)
        shared_localhost = True

        @operation(job=unique)
        def submit(self, client, job):
            store(job)
            client.memory[job] = time.time() + delay

        @operation(final=True)
        def finished(self, client):
            return tuple(job for job, due in client.memory.items() if due < time.time())

    return Jobs


def run(scenario):
    session = Session(scenario)
    session.apply(Call(1.0, "c1", "submit", {"job": 1}))
    return session.finish()


def explain(scenario):
    report = explain_failure(run(scenario), scenario, trial_seconds=600)
    assert report.record.failure.evidence.kind == "lost"
    assert not report.warnings
    return "\n".join(report.list_remarks())


@pytest.mark.smoke
@pytest.mark.usefixtures("needs_redis")
def test_a_late_item_is_located_and_the_proposed_wait_passes():
    redis = pytest.importorskip("redis")

    def store(job):
        with redis.Redis(db=2, password="secret") as broker:
            broker.hset("unacked", "tag", b'{"body": "%s"}' % b64encode(b"[[%d], {}]" % job))
            broker.set("expired", job, ex=1)
            broker.incr("count")

    scenario = build(servers.redis(requirepass="secret"), store, 60)
    _, place, advice = explain(scenario).splitlines()
    assert place == "    1 is in the hash unacked on db, database 2"
    assert "passes with `calm = 150`" in advice
    assert run(type("Patient", (scenario,), {"calm": 150})).status == "valid"


def insert(ending):
    def store(job):
        run_sql("db", 5432, 'CREATE TABLE "Jobs" (id serial, args bytea); INSERT INTO "Jobs" DEFAULT VALUES')
        run_sql("db", 5432, f"""BEGIN; UPDATE "Jobs" SET args = '[{job}]'; {ending}""")  # a number

    return store


@pytest.mark.usefixtures("needs_postgres")
def test_a_row_that_never_comes_back_is_not_called_late():
    text = explain(build(servers.postgres(), insert("COMMIT"), 10**6))
    assert '1 is in the table "Jobs" on db' in text
    assert "still missing after 4,000 virtual seconds" in text


@pytest.mark.usefixtures("needs_postgres")
def test_a_rolled_back_item_is_not_mistaken_for_the_row_with_its_id():
    assert "still held" not in explain(build(servers.postgres(), insert("ROLLBACK"), 60))
