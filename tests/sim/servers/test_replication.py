"""Servers that connect to each other: replicas, Sentinel and PgBouncer."""

import time

import pytest
from server_clients import open_cluster

from killpoint import Noise, Scenario, Session, faults, servers
from killpoint.report.campaigns.stats import Tally

pg = pytest.importorskip("pg8000.native")
redis = pytest.importorskip("redis")
pytestmark = [pytest.mark.usefixtures("needs_postgres", "needs_redis"), pytest.mark.slow]

SCHEMA = "CREATE TABLE item (n int); CREATE ROLE reader LOGIN"


def query(host, sql, user="shop", **options):
    with pg.Connection(user, host=host, ssl_context=False, timeout=1, **options) as connection:
        return connection.run(sql)


def list_warnings(cluster):
    tally = Tally()
    tally.add(cluster._kp_finish())
    return " ".join(tally.warnings)


@pytest.mark.smoke
def test_a_promoted_standby_lacks_what_a_partition_held_back():
    cluster, call = open_cluster({"db1": servers.postgres(SCHEMA, max_connections=120), "db2": servers.postgres(replica_of="db1")})
    call(lambda: (query("db1", "INSERT INTO item VALUES (1)"), time.sleep(0.1)))
    assert (cluster.find(role="primary"), cluster.find(role="replica")) == (("db1",), ("db2",))
    assert call(lambda: query("db2", "SELECT current_user::text", "reader")) == [["reader"]]
    cluster.inject(faults.Partition(target="db1"))
    call(lambda: (query("db1", "INSERT INTO item VALUES (2)"), query("db2", "SELECT pg_promote()")))
    assert call(lambda: query("db2", "INSERT INTO item VALUES (3); SELECT n FROM item")) == [[1], [3]]
    assert cluster.inject(faults.Pause(target="primary", duration=0.1)).hosts == ("db2",)
    assert "failover" not in list_warnings(cluster)


def test_a_synchronous_commit_waits_for_the_standby_and_a_run_without_a_failover_says_so():
    def insert():
        with pytest.raises((OSError, pg.InterfaceError)):
            query("db1", "INSERT INTO item VALUES (2)")

    cluster, call = open_cluster(
        {"db1": servers.postgres(SCHEMA, synchronous_standby_names="db2"), "db2": servers.postgres(replica_of="db1")}
    )
    call(lambda: query("db1", "INSERT INTO item VALUES (1)"))
    cluster.inject(faults.Pause(target="db2"))
    call(insert)
    assert "a failover makes a replica the primary" in list_warnings(cluster)


@pytest.mark.parametrize(("level", "rows"), [("on", {0, 1}), ("remote_apply", {1})])
def test_a_standby_can_confirm_a_commit_before_it_has_replayed_it(level, rows):
    def write_and_count(n):
        time.sleep(0.2)
        query("db1", f"INSERT INTO item VALUES ({n})")
        return len(query("db2", f"SELECT n FROM item WHERE n = {n}"))

    primary = servers.postgres(SCHEMA, synchronous_standby_names="db2", synchronous_commit=level)
    cluster, call = open_cluster({"db1": primary, "db2": servers.postgres(replica_of="db1")}, noise=Noise(steps=0.7))
    with cluster:
        assert call(lambda: {write_and_count(n) for n in range(15)}) == rows


def fail_over():
    watch = servers.sentinel("r1", down_after_milliseconds=500, failover_timeout=1000)
    hosts = {"r1": servers.redis(requirepass="a b"), "r2": servers.redis(replica_of="r1", requirepass="a b")}
    cluster, call = open_cluster(hosts | dict.fromkeys(("s1", "s2", "s3"), watch))
    call(lambda: (redis.Redis("r1", password="a b").set("key", 1), time.sleep(3)))
    cluster.inject(faults.Kill(target="primary", duration=5.0))
    cluster.advance(20)
    cluster.inject(faults.Kill(target="r1", duration=0.1))
    cluster.advance(1)
    roles = cluster.find(role="primary"), cluster.find(role="replica")
    return roles, call(lambda: redis.Redis("r1", password="a b").get("key")), cluster._kp_finish().digest


def test_sentinel_promotes_the_replica_and_demotes_the_old_primary_for_good():
    result = fail_over()
    assert result[:2] == ((("r2",), ("r1",)), b"1")
    assert fail_over() == result


@pytest.mark.parametrize("diskless", [True, False])
def test_a_large_full_synchronization_passes(diskless):
    primary = servers.redis(rdbcompression=False, repl_diskless_sync=diskless)
    cluster, call = open_cluster({"r1": primary, "r2": servers.redis(replica_of="r1")})
    with cluster:
        cluster.inject(faults.Kill(target="r2", duration=1.0))
        call(lambda: redis.Redis("r1").mset({f"key{number}": bytes(10_000) for number in range(200)}))
        cluster.advance(2)
        assert call(lambda: redis.Redis("r2").dbsize()) == 200


@pytest.mark.usefixtures("needs_pgbouncer")
@pytest.mark.parametrize(("mode", "sessions"), [("transaction", 1), ("session", 2)])
def test_pgbouncer_pools_sessions_and_keeps_the_user(mode, sessions):
    def count_sessions():
        clients = [pg.Connection("shop", host="pool", port=6432, ssl_context=False) for _ in range(2)]
        return len({client.run("SELECT pg_backend_pid()")[0][0] for client in clients})

    cluster, call = open_cluster({"db": servers.postgres(SCHEMA), "pool": servers.pgbouncer("db", pool_mode=mode)})
    with cluster:
        assert call(count_sessions) == sessions
        assert call(lambda: query("pool", "SELECT current_user::text", "reader", port=6432)) == [["reader"]]


@pytest.mark.parametrize(
    ("hosts", "message"),
    [
        ({"a": servers.redis(replica_of="typo"), "b": servers.redis()}, r"a refers to 'typo'.*servers.redis\(\); there are: b"),
        ({"a": servers.redis(replica_of="b"), "b": servers.redis(replica_of="a")}, "a cycle, a -> b -> a"),
        ({"a": servers.postgres(replica_of="b"), "b": servers.redis()}, r"not a host with servers.postgres\(\)"),
    ],
)
def test_a_bad_reference_is_an_error(hosts, message):
    with pytest.raises(servers.ServerError, match=message):
        Session(type("Broken", (Scenario,), {"hosts": hosts}))


def test_only_a_scenario_with_replicas_gets_their_roles():
    replicated = type("Replicated", (Scenario,), {"hosts": {"a": servers.redis(), "b": servers.redis(replica_of="a")}})
    assert replicated.roles == ("primary", "replica")
    assert type("Single", (replicated,), {"hosts": {"a": servers.redis()}}).roles == ()
