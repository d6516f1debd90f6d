"""Go programs run as process hosts.  KILLPOINT_GO lists the `go` commands to build with, separated by colons."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from process_runs import play, printed

from killpoint import Inject, app, faults
from killpoint.sim.devices.clock import EPOCH
from killpoint.sim.processes import fork_server

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("call_trap")]

COMPILERS = {Path(command).parent.parent.name or command: command for command in os.environ.get("KILLPOINT_GO", "go").split(":")}
"""The commands, by the names of their installations.  An id with a temporary folder would differ in each run."""
LINKINGS = {"static": "0", "dynamic": "1"}
CUT = Inject(1.0, faults.PowerLoss(target="a", keep="none", duration=0.1))


@pytest.fixture(scope="module", params=[(compiler, linking) for compiler in COMPILERS for linking in LINKINGS], ids="-".join)
def probe(request, tmp_path_factory):
    """Return a function that declares the app for one command of `programs/probe.go`."""
    compiler, linking = COMPILERS[request.param[0]], request.param[1]
    if not shutil.which(compiler):
        if os.environ.get("KILLPOINT_REQUIRE_SERVERS") == "1":
            pytest.fail(f"{compiler} is missing: apt install golang-go", pytrace=False)
        pytest.skip("there is no Go compiler")
    path = tmp_path_factory.mktemp("go") / "probe"
    env = {**os.environ, "CGO_ENABLED": LINKINGS[linking], "CC": "cc", "GO111MODULE": "off"}
    env.setdefault("GOCACHE", str(tmp_path_factory.getbasetemp() / "go-cache"))
    subprocess.run([compiler, "build", "-o", path, Path(__file__).with_name("programs") / "probe.go"], env=env, check=True)
    assert (b"/ld-linux" in path.read_bytes()[:4096]) == (linking == "dynamic")
    return lambda command: app(path, args=[command], process=True, preload=False)


@pytest.mark.smoke(f"{next(iter(COMPILERS))}-static")
def test_every_clock_is_virtual(probe):
    record = play({"a": probe("clocks")}, seconds=3601)
    start = int(EPOCH)
    assert printed(record) == [f"{start} {start + 3600} {start + 3600} 1h0m0s"]
    assert not record.doubts


def test_every_source_of_entropy_follows_the_seed(probe):
    hosts = {"a": probe("entropy")}
    first, again, other = (printed(play(hosts, seed=seed, seconds=1)) for seed in (1, 1, 2))
    assert first == again
    assert len(first) == 3
    assert first[0] != other[0]
    assert first[1] != other[1]


def test_panics_threads_children_and_signals_work(probe):
    record = play({"a": probe("runtime")})
    assert printed(record) == ["recovered true", "shell", "child", "child", "missing true", "terminated"]
    assert not record.doubts


def test_the_resolver_and_the_sockets_are_simulated(probe):
    hosts = {"server": probe("serve"), "caller": probe("call")}
    record = play(hosts)
    assert printed(record) == ["hello true 2"]
    assert play(hosts).digest == record.digest


def test_a_power_loss_keeps_only_synced_data(probe):
    assert printed(play({"a": probe("save")}, CUT)) == ['"data" ""']


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change its user")
def test_all_threads_change_their_user(probe):
    record = play({"a": probe("user")})
    if any("operation not supported" in line.text for line in record.logs):
        pytest.skip("Go has Setuid since 1.16")
    assert printed(record) == ["65534"]


def test_the_callers_variables_reach_only_the_children(probe, monkeypatch):
    *expected, _ = printed(play({"a": probe("variables")}, seconds=1))
    for count in (2, 61):
        for number in range(count):
            monkeypatch.setenv(f"KILLPOINT_OTHER_{number}", "x" * number)
        fork_server._list_servers.cache_clear()
        assert printed(play({"a": probe("variables")}, seconds=1)) == [*expected, "[x]"]
