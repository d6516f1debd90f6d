"""Real servers keep and break what they would on a real machine: power losses, races inside statements, logins and text."""

import threading
import time

import pytest
from server_clients import open_cluster

from killpoint import Noise, faults, servers

pg = pytest.importorskip("pg8000.native")
redis = pytest.importorskip("redis")
pytestmark = [pytest.mark.usefixtures("needs_postgres", "needs_redis"), pytest.mark.slow]

SCHEMA = "CREATE TABLE item (n int)"


def query(sql, user="shop"):
    with pg.Connection(user, host="db", ssl_context=False) as connection:
        return connection.run(sql)


@pytest.mark.smoke("True-none-3")
@pytest.mark.parametrize(("fsync", "keep", "kept"), [(True, "none", 3), (True, "subset:1", 3), (True, "zeros", 3), (False, "none", 0)])
def test_postgres_loses_commits_in_a_power_loss_only_without_fsync(fsync, keep, kept):
    cluster, call = open_cluster({"db": servers.postgres(SCHEMA, fsync=fsync)})
    with cluster:
        for _ in range(3):
            call(lambda: query("INSERT INTO item VALUES (1)"))
            cluster.inject(faults.PowerLoss(target="db", keep=keep, duration=0.1))
            cluster.advance(0.5)
        assert call(lambda: query("SELECT count(*) FROM item")) == [[kept]]


@pytest.mark.parametrize(("policy", "kept"), [("always", [b"old", b"new"]), ("everysec", [b"old"])])
def test_redis_loses_the_last_second_unless_it_always_syncs(policy, kept):
    def write():
        client = redis.Redis("db")
        client.rpush("items", "old")
        time.sleep(2.1)
        client.rpush("other", "syncs the log")
        client.rpush("items", "new")

    cluster, call = open_cluster({"db": servers.redis(appendonly=True, appendfsync=policy)})
    with cluster:
        call(write)
        cluster.inject(faults.PowerLoss(target="db", duration=0.1))
        cluster.advance(0.5)
        assert call(lambda: redis.Redis("db").lrange("items", 0, -1)) == kept


def run_together(sql, noise):
    def race():
        threads = [threading.Thread(target=pg.Connection("shop", host="db", ssl_context=False).run, args=(sql,)) for _ in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return query("SELECT sum(n) FROM item")[0][0]

    cluster, call = open_cluster({"db": servers.postgres(f"{SCHEMA}; INSERT INTO item VALUES (0)")}, noise=noise)
    with cluster:
        return call(race)


def test_noise_lets_statements_overlap_but_an_update_is_never_lost():
    insert = "INSERT INTO item SELECT 1 WHERE NOT EXISTS (SELECT FROM item WHERE n = 1)"
    assert run_together(insert, Noise()) == 1
    assert run_together(insert, Noise(disk=1.0)) == 4
    assert run_together("UPDATE item SET n = n + 1", Noise(disk=1.0)) == 4


@pytest.mark.parametrize("change", ["ALTER ROLE app NOLOGIN", "DROP ROLE app", "ALTER ROLE app RENAME TO other"])
def test_a_role_that_has_lost_its_login_does_not_become_the_superuser(change):
    def log_in():
        query(change)
        with pytest.raises((pg.DatabaseError, pg.InterfaceError), match="app"):
            query("SELECT 1", "app")

    cluster, call = open_cluster({"db": servers.postgres("CREATE ROLE app LOGIN")})
    with cluster:
        call(log_in)


def test_users_and_passwords_that_a_client_defines_apply_in_redis():
    def check():
        admin = redis.Redis("db", password="any", retry=None)
        admin.execute_command("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+@connection")
        with pytest.raises(redis.exceptions.NoPermissionError):
            redis.Redis("db", username="reader", password="secret", retry=None).set("key", 1)
        admin.config_set("requirepass", "new")
        with pytest.raises(redis.AuthenticationError):
            redis.Redis("db", password="any", retry=None).ping()
        return redis.Redis("db", password="new").ping()

    cluster, call = open_cluster({"db": servers.redis()})
    with cluster:
        assert call(check) is True


def test_letters_outside_ascii_have_a_case_and_clients_have_an_address():
    cluster, call = open_cluster({"db": servers.postgres()})
    with cluster:
        assert call(lambda: query("SELECT upper('ñд'), 'Ö' ILIKE 'ö', host(inet_client_addr())")) == [["ÑД", True, "10.0.0.2"]]


def test_a_subclass_for_a_server_on_a_unix_socket_is_reached_on_its_port():
    class OnUnixSocket(type(servers.redis())):
        socket_name = "own.sock"

        def build_command(self, executable):
            return [str(executable), "--port", "0", "--unixsocket", self.socket_name]

    cluster, call = open_cluster({"db": OnUnixSocket(7000, {})})
    with cluster:
        assert call(lambda: redis.Redis("db", 7000).ping()) is True
