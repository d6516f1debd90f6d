"""The parts of `killpoint.servers` that work without a server: bad input, refusals, logins and snapshots."""
# ruff: noqa: RUF012  # scenarios are declared as users do

import struct
import sys

import pytest

from killpoint import Scenario, ScenarioError, Schedule, Session, faults, servers
from killpoint.explore.campaign.preflight import preflight_warnings
from killpoint.real.run import run_for_real
from killpoint.sim.processes.folders import Snapshot, acquire_folder
from killpoint.sim.servers import postgres_protocol, redis_protocol

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="servers need Linux")


class Cached(Scenario):
    hosts = {"cache": servers.redis()}
    faults = faults.kills() | faults.power_losses() | faults.bit_rot() | faults.full_disks()


@pytest.mark.parametrize(
    ("create", "message"),
    [
        (lambda: servers.postgres(listen_addresses="*"), "cannot set listen_addresses"),
        (lambda: servers.postgres("schema.sql"), r"pass Path\('schema.sql'\)"),
        (lambda: servers.postgres(["CREATE TABLE item ()"]), "the schema is SQL"),
        (lambda: servers.redis(replicaof="a 1"), "cannot set replicaof"),
        (lambda: servers.redis(save=None), "the setting save is a string"),
        (lambda: servers.redis(save="1 1 --port 6379"), "is another setting"),
        (lambda: servers.redis(port="6379"), "port is a number"),
    ],
)
def test_bad_arguments_are_refused_at_once(create, message):
    with pytest.raises((TypeError, ValueError), match=message):
        create()


def test_a_missing_server_says_what_to_install(monkeypatch):
    monkeypatch.setenv("PATH", "")
    monkeypatch.delenv("KILLPOINT_REDIS", raising=False)
    with pytest.raises(servers.ServerError, match="apt install redis-server"):
        Session(Cached)


def test_faults_that_cannot_apply_get_a_warning():
    (warning,) = preflight_warnings(Cached)
    assert warning.startswith("note [fault-not-applicable]: disk-full cannot be injected into cache")


def test_a_real_run_is_refused(tmp_path):
    with pytest.raises(ScenarioError, match=r"cache is servers.redis\(\), which runs only in the simulator"):
        run_for_real(Schedule("cached", 0), Cached, tmp_path, reference="cached")


def feed_bytewise(login, data):
    results = [login.translate(data[place : place + 1]) for place in range(len(data))]
    return b"".join(request for request, _ in results), b"".join(answer for _, answer in results)


def test_a_postgres_login_may_arrive_in_pieces():
    def startup(body):
        return struct.pack("!II", 8 + len(body), 3 << 16) + body

    changes = []
    login = postgres_protocol.Login(postgres_protocol.Accounts, lambda: changes.append(True))
    data = struct.pack("!II", 8, 80877103) + startup(b"user\0shop\0options\0\0\0") + b"CREATE ROLE a"
    assert feed_bytewise(login, data) == (startup(b"user\0postgres\0options\0\0database\0postgres\0\0") + b"CREATE ROLE a", b"N")
    assert changes


def test_a_redis_login_may_arrive_in_pieces():
    rest = b"*2\r\n$3\r\nGET\r\n$4\r\nAUTH\r\n"
    request, _ = feed_bytewise(redis_protocol.Login(), b"*2\r\n$4\r\nauth\r\n$2\r\npw\r\n" + rest)
    assert request == b"*3\r\n$4\r\nauth\r\n$7\r\ndefault\r\n$3\r\nany\r\n" + rest


def test_a_restore_undoes_writes_renames_and_new_files():
    snapshot = Snapshot(frozenset({"sub"}), {"sub/written": b"1", "replaced": b"2", "moved": b"3", "kept": b"4"})
    folder = acquire_folder("test")
    folder.restore(snapshot)
    (folder.path / "sub/written").write_bytes(b"9")
    (folder.path / "moved").rename(folder.path / "replaced")
    (folder.path / "new").mkdir()
    (folder.path / "new/file").touch()
    kept = (folder.path / "kept").stat().st_ctime_ns
    folder.restore(snapshot)
    assert folder.take_snapshot() == snapshot
    assert {name: (folder.path / name).read_bytes() for name in snapshot.files} == snapshot.files
    assert (folder.path / "kept").stat().st_ctime_ns == kept
