"""The hosts' clocks start at the declared date, and a schedule keeps it."""

import sys
import time
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

import pytest

from killpoint import Cluster, Scenario, Schedule, app, operation
from killpoint.explore.generate import generate
from killpoint.sim import codec
from killpoint.sim.cpython import openssl
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.session import run

START = datetime(2041, 5, 6, tzinfo=UTC)
QUIET = Schedule("Dated", 0)


def print_time(_host):
    Path("file").write_text("x")
    assert abs(Path("file").stat().st_mtime - time.time()) < 1
    print(int(time.time()))


def declare(program=print_time, **settings):
    return type("Dated", (Scenario,), {"hosts": {"a": program}, **settings})


def read_time(record):
    return int(record.logs[0].text)


@pytest.mark.parametrize("value", [START, START.date(), START.replace(tzinfo=None), datetime.fromisoformat("2041-05-06T02:00:00.5+02:00")])
def test_a_saved_run_keeps_its_date(value):
    first = run(QUIET, declare(wall_clock_start=value))
    text = codec.encode(first.schedule)
    again = run(codec.decode(text.encode(), "saved").schedule, declare(wall_clock_start=date(2050, 1, 1)))
    assert read_time(first) == read_time(again) == START.timestamp()


def test_a_script_and_a_search_have_the_date():
    scenario = declare(wall_clock_start=START)
    assert generate(scenario, 0, 0).wall_clock_start == START.timestamp()
    with Cluster(scenario) as cluster:
        assert read_time(cluster.finish().record) == START.timestamp()


@pytest.mark.parametrize("value", [date.min, date(1979, 12, 31), date(2100, 1, 1), date.max])
def test_a_date_out_of_range_is_refused(value):
    with pytest.raises(ScenarioError, match="1980 to 2099"):
        run(QUIET, declare(wall_clock_start=value))


@pytest.mark.parametrize("text", ["soon", "9999-12-31"])
def test_a_wrong_date_in_a_file_is_refused_with_its_line(text):
    saved = codec.encode(QUIET.replace(wall_clock_start=int(START.timestamp())))
    with pytest.raises(codec.ScheduleError, match=r"line \d+: .wall_clock_start"):
        codec.decode(saved.replace("2041-05-06", text).encode(), "saved")


@operation()
async def own_operation(self, client):
    pass


@pytest.mark.parametrize("name", ["wall_clock_start", "release_jobs", "shared_tls_loads", "shared_localhost", "run_for", "waive"])
@pytest.mark.parametrize("member", [-1.5, "now", ["build"], property(id), print_time, own_operation])
def test_a_setting_of_another_type_is_refused(name, member):
    with pytest.raises(ScenarioError, match=f"`{name}`"):
        run(QUIET, declare(**{name: member}))


HANDSHAKES = """
import contextlib, ssl, time
server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
server.load_cert_chain("leaf.pem")
client = ssl.create_default_context(cafile="ca.pem")
for _ in range(3):
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        for side in [client.wrap_bio(down, up, server_hostname="api"), server.wrap_bio(up, down, server_side=True)] * 2:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
        print("valid")
    except ssl.SSLCertVerificationError as error:
        print(error.verify_message)
    time.sleep(10)
"""
AS_PROCESS = pytest.param(True, marks=[pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs process hosts")])


@pytest.mark.medium
@pytest.mark.skipif(not openssl.AVAILABLE, reason="this Python hides OpenSSL's functions")
@pytest.mark.parametrize("process", [False, AS_PROCESS])
def test_a_certificate_starts_and_expires_in_virtual_time(tmp_path, process):
    authority = pytest.importorskip("trustme").CA()
    leaf = authority.issue_cert("api", not_before=START + timedelta(seconds=5), not_after=START + timedelta(seconds=15))
    files = {"leaf.pem": leaf.private_key_and_cert_chain_pem.bytes(), "ca.pem": authority.cert_pem.bytes()}
    (tmp_path / "main.py").write_text(HANDSHAKES)
    record = run(QUIET, declare(app(tmp_path / "main.py", files=files, process=process), wall_clock_start=START, run_for=30))
    texts = [line.text.removesuffix(" or the system clock is incorrect") for line in record.logs]  # as a newer OpenSSL adds
    assert texts == ["certificate is not yet valid", "valid", "certificate has expired"]
