"""A real Redis as a host: logins, time, persistence, and the tools around a run."""
# ruff: noqa: RUF012  # scenarios are declared as users do

import json
import time

import pytest
from server_clients import open_cluster

import killpoint
from killpoint import Scenario, Unknown, faults, operation, servers, unique
from killpoint.debugging.debugger import NoStopError, break_at
from killpoint.explore.storage.stale import strike_notes
from killpoint.properties import Durable
from killpoint.sim import codec
from killpoint.sim.processes.lockstep import Lockstep
from killpoint.sim.servers.redis import _check_clock
from killpoint.sim.session import run

redis = pytest.importorskip("redis")
pytestmark = pytest.mark.usefixtures("needs_redis")


def ask(*command, url="redis://cache"):
    with redis.Redis.from_url(url, retry=None) as client:
        try:
            return client.execute_command(*command)
        except redis.AuthenticationError:
            return "refused"


@pytest.mark.parametrize("url", ["redis://:secret@cache/2", "redis://shop:secret@cache?protocol=2", "redis://shop:secret@cache?protocol=3"])
def test_any_password_is_accepted_unless_one_is_set(url):
    cluster, call = open_cluster({"cache": servers.redis()})
    with cluster:
        assert call(lambda: ask("PING", url=url)) is True
    cluster, call = open_cluster({"cache": servers.redis(requirepass="other")})
    with cluster:
        assert call(lambda: ask("PING", url=url)) == "refused"
        assert call(lambda: ask("PING", url="redis://:other@cache")) is True


def test_keys_expire_in_virtual_time_and_large_values_pass():
    def work():
        ask("SET", "key", b"x" * 2_000_000, "EX", 5)
        time.sleep(4)
        before = ask("GET", "key")
        time.sleep(1.1)
        return len(before), ask("GET", "key")

    cluster, call = open_cluster({"cache": servers.redis()})
    with cluster:
        assert call(work) == (2_000_000, None)


@pytest.mark.parametrize(
    ("settings", "command", "fault", "kept"),
    [
        ({}, "PING", faults.Kill, None),
        ({}, "BGSAVE", faults.Kill, b"1"),
        ({}, "PING", faults.GracefulStop, b"1"),
        ({"appendonly": True}, "BGREWRITEAOF", faults.Kill, b"1"),
    ],
)
def test_a_restart_keeps_what_was_saved(settings, command, fault, kept):
    cluster, call = open_cluster({"cache": servers.redis(**settings)})
    with cluster:
        call(lambda: (ask("SET", "key", 1), ask(command), time.sleep(0.3)))
        cluster.inject(fault(target="cache", duration=0.1))
        cluster.advance(0.5)
        assert call(lambda: ask("GET", "key")) == kept


def test_info_and_background_work_repeat():
    def read_info():
        cluster, call = open_cluster({"cache": servers.redis()})
        with cluster:
            return call(lambda: (ask("SET", "key", 1), ask("FLUSHALL", "ASYNC"), ask("INFO"), ask("CLIENT LIST")))

    assert read_info() == read_info()


def test_a_bad_setting_or_a_wrapped_program_is_an_error():
    def wrapper(host):
        servers.redis()(host)

    for program, message in [(servers.redis(apendonly=True), "apendonly"), (wrapper, "cannot be wrapped")]:
        with pytest.raises(servers.ServerError, match=message):
            run(killpoint.Schedule("broken", 0), type("Broken", (Scenario,), {"hosts": {"cache": program}, "run_for": 1.0}))


def test_a_server_that_does_not_follow_the_clock_is_refused(monkeypatch):
    set_time = Lockstep.set_time
    monkeypatch.setattr(
        Lockstep, "set_time", lambda server, wall, monotonic, **options: set_time(server, wall + 10**11, monotonic, **options)
    )
    with pytest.raises(servers.ServerError, match="does not follow the virtual clock"):
        _check_clock.__wrapped__(servers.redis().find_executable())


class InMemory(Scenario):
    hosts = {"cache": servers.redis()}
    clients = 1
    tolerates = 1
    calm = 0.2
    preemption = False
    properties = [Durable("add", "items")]

    @operation(item=unique)
    def add(self, client, item):
        try:
            ask("RPUSH", "items", item)
        except redis.RedisError as error:
            raise Unknown(type(error).__name__) from error

    @operation(final=True)
    def items(self, client):
        return tuple(map(int, ask("LRANGE", "items", 0, -1)))


class AppendOnly(InMemory):
    hosts = {"cache": servers.redis(appendonly=True)}


def test_a_replay_names_another_version_of_the_server(tmp_path):
    record = run(killpoint.Schedule(f"{__file__}:InMemory", 0, (killpoint.Call(0.1, "c1", "add", {"item": 1}),)), InMemory)
    path = tmp_path / "schedule.json"
    codec.write(path, record.schedule, notes=strike_notes(record))
    assert killpoint.load(path).stale is None
    document = json.loads(path.read_text())
    document["made_by"]["server of cache"] = "Redis 1.0"
    path.write_text(json.dumps(document))
    replayed = killpoint.load(path)
    assert replayed.changes == (f"cache ran Redis 1.0 then, {record.statistics.servers['cache']} now",)
    assert "another server" in replayed.stale


def test_the_debugger_refuses_to_stop_in_a_server():
    record = run(killpoint.Schedule("InMemory", 0), InMemory)
    with pytest.raises(NoStopError, match="cache is a real server"):
        break_at(record, InMemory, 0.0, "cache")


def test_a_slow_disk_delays_syncs():
    def time_write():
        began = time.monotonic()
        ask("SET", "key", "1")
        return time.monotonic() - began

    cluster, call = open_cluster({"cache": servers.redis(appendonly=True, appendfsync="always")})
    with cluster:
        assert call(time_write) < 0.5
        cluster.inject(faults.SlowDisk(target="cache", seconds=0.5, duration=5))
        assert call(time_write) > 0.5


@pytest.mark.parametrize("crash", [faults.Kill, faults.PowerLoss])
def test_a_flipped_bit_outlasts_a_crash(crash):
    cluster, call = open_cluster({"cache": servers.redis(appendonly=True, appendfsync="always")})
    with cluster:
        call(lambda: ask("SET", "key", "0"))
        cluster.inject(faults.BitRot(target="cache", file="srv/host/appendonlydir/appendonly.aof.1.incr.aof", place=-24))
        cluster.inject(crash(target="cache", duration=0.1))
        call(lambda: time.sleep(1))
        assert call(lambda: ask("GET", "key")) == b"1"
