"""Hosts do not see the real machine's proxy variables, but see those that a scenario or a test sets."""

import os
import subprocess
import sys
from contextlib import closing
from types import SimpleNamespace

import pytest

from killpoint import Scenario
from killpoint.cli.restart import restart_with_hash_seed
from killpoint.sim.base import proxies
from killpoint.sim.session import Session

REAL = "http://127.0.0.1:9"
TESTS = """
import os, threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.request import build_opener, getproxies, urlopen
import pytest

os.environ["ftp_proxy"] = "http://chosen"
EARLY = build_opener()

class Echo(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204, self.path)
        self.end_headers()

def ask(open, url):
    with HTTPServer(("", 8000), Echo) as server:
        threading.Thread(target=server.handle_request).start()
        with open(url) as answer:
            return answer.reason

@pytest.mark.killpoint(examples=1)
def test_hidden():
    assert getproxies() == {"ftp": "http://chosen"}
    assert ask(EARLY.open, "http://test:8000/") == ask(urlopen, "http://test:8000/") == "/"

@pytest.mark.killpoint(examples=1)
def test_chosen(monkeypatch):
    monkeypatch.setenv("http_proxy", "http://test:8000")
    assert ask(build_opener().open, "http://shop/") == "http://shop/"

def test_unmarked():
    assert getproxies()["http"] == "http://127.0.0.1:9"
"""


@pytest.fixture
def real_proxies(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name in ("http_proxy", "HTTPS_PROXY", "ALL_PROXY", "no_proxy"):
        monkeypatch.setenv(name, REAL)
        monkeypatch.setitem(proxies.INHERITED_PROXIES, name.encode(), REAL.encode())


def list_proxies(variables):
    return {name: value for name, value in variables.items() if name.lower().endswith("_proxy")}


@pytest.mark.usefixtures("real_proxies")
def test_a_host_sees_only_the_proxies_of_its_scenario(monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "http://gateway")
    seen = []

    def main(host):
        seen.append(list_proxies(os.environ))
        os.environ["http_proxy"] = REAL
        seen.append(list_proxies(os.environ))

    with closing(Session(type("Proxies", (Scenario,), {"hosts": {"a": main}}), judge=False)) as session:
        session.advance_to(1.0)
    assert seen == [{"ALL_PROXY": "http://gateway"}, {"ALL_PROXY": "http://gateway", "http_proxy": REAL}]
    assert os.environ["HTTPS_PROXY"] == REAL


@pytest.mark.usefixtures("real_proxies")
@pytest.mark.parametrize("initial", [b"http_proxy=%s\0BEHIND_PROXY=1\0" % REAL.encode(), bytes(9)], ids=["intact", "erased"])
def test_the_proxies_of_the_shell_are_recognized_but_not_a_programs_setting(initial, monkeypatch):
    monkeypatch.setenv("BEHIND_PROXY", "1")
    monkeypatch.setattr(proxies, "Path", lambda _name: SimpleNamespace(read_bytes=lambda: initial))
    inherited = proxies._find_inherited()
    assert b"http_proxy" in inherited
    assert b"BEHIND_PROXY" not in inherited


@pytest.mark.usefixtures("real_proxies")
def test_a_restart_keeps_the_proxies_of_its_scenario(monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "http://gateway")
    monkeypatch.setattr(os, "execve", lambda _path, _arguments, variables: sys.exit(variables))
    with pytest.raises(SystemExit) as restart:
        restart_with_hash_seed(5, None)
    assert restart.value.code[proxies._MARK] == "ALL_PROXY"


@pytest.mark.slow
@pytest.mark.usefixtures("real_proxies")
def test_a_worker_keeps_the_proxies_of_its_scenario(monkeypatch):
    monkeypatch.setenv("ALL_PROXY", "http://gateway")
    code = "from killpoint.sim.base.proxies import INHERITED_PROXIES as names; print(*sorted(map(bytes.decode, names)))"
    output = subprocess.check_output([sys.executable, "-c", code], env=proxies.mark_real_proxies(os.environ), text=True)
    assert output.split() == ["HTTPS_PROXY", "http_proxy", "no_proxy"]


@pytest.mark.slow
@pytest.mark.usefixtures("real_proxies")
def test_marked_tests_ignore_the_proxy_of_the_shell(tmp_path):
    (tmp_path / "test_requests.py").write_text(TESTS)
    result = subprocess.run([sys.executable, "-m", "pytest", "-q"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "3 passed" in result.stdout, result.stdout
