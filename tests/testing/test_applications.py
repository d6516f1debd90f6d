"""`client.http`, `shared_memory=True` and a restart policy work together in scripts and state machines."""

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from killpoint import Cluster, ClusterMachine, Failed, Scenario, Unknown, app, faults, machine, operation, unique
from killpoint.sim.session import run

SERVER = """
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

class Echo(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/exit":
            sys.exit(1)
        self.send_response(200)
        self.send_header("Content-Length", len(self.path))
        self.end_headers()
        self.wfile.write(self.path.encode())

HTTPServer(("", 80), Echo).serve_forever()
"""


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "server.py").write_text(SERVER)

    class Site(Scenario, shared_memory=True):
        hosts = {"web": app(str(tmp_path / "server.py"), restart="on-failure")}  # noqa: RUF012
        faults = faults.kills() | faults.partitions() | faults.pauses()
        forbids_overlap = False

        @operation(value=unique.text())
        def echo(self, client, value):
            client.memory["last"] = value
            text = client.http.get(f"http://web/{value}").text
            if self.forbids_overlap:
                assert client.memory["last"] == value, "calls overlap"
            return text, client.memory["last"]

    return Site


@pytest.mark.medium
def test_a_script_overlaps_calls_and_outlasts_an_exit(site):
    with Cluster(site) as cluster:
        first, second = cluster.start("echo", "a"), cluster.start("echo", "b")
        assert (first.wait(), second.wait()) == (("/a", "b"), ("/b", "b"))
        with pytest.raises(Unknown):
            cluster.call("echo", "exit")
        assert list(cluster.down) == ["web"]
        cluster.advance(1)
        assert cluster.call("echo", "c", client="c3") == ("/c", "c")
    finished = cluster.finish()
    assert run(finished.schedule, site).digest == finished.digest


@pytest.mark.medium
def test_a_restart_policy_does_not_undo_a_scripts_kill(site):
    with Cluster(site) as cluster:
        with pytest.raises(Unknown):
            cluster.call("echo", "exit")
        cluster.restart("web")
        cluster.kill("web")
        cluster.advance(5)
        with pytest.raises(Failed):
            cluster.call("echo", "a")
        cluster.restart("web")
        cluster.partition("web")
        with pytest.raises((Failed, Unknown)):
            cluster.call("echo", "b", client="c2")
        cluster.heal()
        assert cluster.call("echo", "c", client="c2") == ("/c", "c")


def make_cluster_machine(scenario):
    return type("Steps", (ClusterMachine,), {"scenario": scenario})


@pytest.mark.slow
@pytest.mark.parametrize("make", [make_cluster_machine, machine])
def test_a_state_machine_fails_only_if_overlapping_calls_are_a_bug(site, make):
    brief = settings(max_examples=10, stateful_step_count=20, derandomize=True, deadline=None, phases=[Phase.generate])
    run_state_machine_as_test(make(site), settings=brief)
    strict = type("Strict", (site,), {"forbids_overlap": True})
    with pytest.raises(AssertionError, match="calls overlap"):
        run_state_machine_as_test(make(strict), settings=settings(brief, max_examples=100))
