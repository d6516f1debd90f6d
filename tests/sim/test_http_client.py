"""`client.http` reports `fail` only for an operation that certainly had no effect."""

# ruff: noqa: RUF012

import json
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import certifi
import httpx
import pytest

from killpoint import Scenario, operation
from killpoint.sim.apps.shared_state import shared_state_of
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run

WEB, CLOSED = "http://web:8000", "http://web:8001"
REDIRECTS = {"/login": "/", "/away": CLOSED}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.count += 1
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        if self.path == "/slow":
            time.sleep(1)
        if self.path in ("/drop", "/slow"):
            return
        if self.path in REDIRECTS:
            self.send_response(303)
            self.send_header("Location", REDIRECTS[self.path])
            self.send_header("Set-Cookie", "user=ada")
        else:
            self.send_response(int(self.path[1:]) if self.path[1:].isdigit() else 200)
        self.end_headers()
        if self.path != "/cut":
            self.wfile.write(json.dumps([self.server.count, body, self.headers["Cookie"]]).encode())

    def do_GET(self):
        self.do_POST()


def serve(host):
    server = ThreadingHTTPServer(("web", 8000), Handler)
    server.count = 0
    server.serve_forever()


@pytest.fixture(params=["blocking", "trio", "asyncio"])
def post(request):
    """Return a function that runs one operation for each tuple of a client and its URLs."""

    def run_calls(*calls, **options):
        def blocking(self, client, urls):
            responses = [client.http.post(url, **options) for url in urls]
            return tuple(responses[-1].json())

        async def awaiting(self, client, urls):
            responses = [await client.http.post(url, **options) for url in urls]
            return tuple(responses[-1].json())

        class Site(Scenario):
            hosts = {"web": serve}
            loop = "asyncio" if request.param == "asyncio" else "trio"
            check_hangs = False
            send = operation(urls=[()])(blocking if request.param == "blocking" else awaiting)

        actions = tuple(Call(1.0 + 2 * n, call[0], "send", {"urls": call[1:]}) for n, call in enumerate(calls))
        return run(Schedule("Site", 0, actions), Site)

    return run_calls


def list_results(record):
    assert record.failure is None
    return [each.result if each.ok else str(each.outcome) for each in record.history.operations]


def test_only_an_operation_that_reached_no_server_fails(post):
    record = post(("c1", WEB, CLOSED), ("c1", CLOSED), ("c1", f"{WEB}/away"))
    assert list_results(record) == ["info", "fail", "info"]


@pytest.mark.parametrize("path", ["drop", "slow", "cut", "404", "500"])
def test_a_request_without_a_good_answer_is_unknown_and_sent_once(post, path):
    assert list_results(post(("c1", f"{WEB}/{path}"), ("c1", WEB), timeout=0.5)) == ["info", (2, "", None)]


def test_an_accepted_status_is_returned(post):
    assert list_results(post(("c1", f"{WEB}/404"), accept=404, json=[1])) == [(1, "[1]", None)]


def test_each_client_keeps_its_cookies(post):
    record = post(("c1", f"{WEB}/login"), ("c1", WEB), ("c2", WEB), data={"a": 1}, accept=303)
    assert list_results(record) == [(2, "", "user=ada"), (3, "a=1", "user=ada"), (4, "a=1", None)]


def test_a_given_cookie_replaces_the_stored_one(post):
    record = post(("c1", f"{WEB}/login", WEB), cookies={"user": "bob"}, follow_redirects=False, accept=303)
    assert list_results(record) == [(2, "", "user=bob")]


def test_proxies_of_the_environment_are_ignored(post, monkeypatch):
    monkeypatch.setenv("http_proxy", CLOSED)
    assert list_results(post(("c1", WEB))) == [(1, "", None)]


def test_a_malformed_request_is_a_crash(post):
    assert "client.http cannot send POST '/orders'" in str(post(("c1", "/orders")).failure)
    assert "`accept` takes HTTP statuses" in str(post(("c1", WEB), accept="404").failure)


def test_a_request_during_the_handling_of_a_failure_makes_it_unknown():
    class Site(Scenario):
        hosts = {"web": serve}
        check_hangs = False

        @operation()
        def send(self, client):
            try:
                client.http.post(CLOSED)
            finally:
                client.http.post(WEB)

    assert list_results(run(Schedule("Site", 0, (Call(1.0, "c1", "send"),)), Site)) == ["info"]


def test_requests_leave_no_log_lines(post):
    record = post(("c1", f"{WEB}/login"), accept=303)
    assert record.history.operations[0].ok
    assert not [line for line in record.logs if line.host == "c1"]


@pytest.mark.medium
def test_a_programs_own_httpx_still_logs_and_shares_no_state(monkeypatch):
    monkeypatch.setattr(certifi.core, "_CACERT_PATH", None)

    class Site(Scenario):
        hosts = {"web": serve}

        @operation()
        def send(self, client):
            client.http.get(WEB)
            httpx.get(f"{WEB}/own", trust_env=False)

    record = run(Schedule("Site", 0, (Call(1.0, "c1", "send", {}),)), Site)
    (line,) = (line for line in record.logs if line.host == "c1")
    assert "/own" in line.text
    assert not shared_state_of(Site).names
