"""Logins, cookies, cut replies and task groups, for each kind of client."""

import asyncio
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import trio

from killpoint import Call, Failed, Inject, Scenario, Schedule, Unknown, faults, operation, set_up
from killpoint.sim.session import run

WEB = "http://web:8000"


class Handler(BaseHTTPRequestHandler):
    """Echoes the credentials, without a length.  The request's `X-` headers choose the rest of the reply."""

    def do_POST(self):
        target = self.headers["X-Redirect"] if self.command == "POST" else None
        self.send_response(503 if time.monotonic() < self.server.ready else 302 if target else 200)
        for name, value in (("Location", target), ("Set-Cookie", self.headers["X-Cookie"])):
            if value:
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(self.headers.get("X-Body", f"{self.headers['Cookie']} {self.headers['Authorization']}").encode())
        time.sleep(float(self.headers.get("X-Linger", 0)))

    def do_GET(self):
        self.do_POST()


def serve(_host, delay=0.0):
    time.sleep(delay)
    server = ThreadingHTTPServer(("web", 8000), Handler)
    server.ready = time.monotonic() + delay / 5
    server.serve_forever()


def run_site(function, *actions, **attributes):
    site = type("Site", (Scenario,), {"hosts": {"web": serve}, "check_hangs": False, "send": operation()(function), **attributes})
    return run(Schedule("Site", 0, (Call(1.0, "c1", "send"), *actions), budget="unlimited"), site)


def list_results(record):
    assert record.failure is None
    return [each.result if each.ok else str(each.outcome) for each in record.history.operations]


@pytest.fixture(params=["blocking", "trio", "asyncio"])
def play(request):
    """Run scripts, which are generators that yield each request, as an operation and a set-up."""

    def adapt(script):
        async def awaiting(self, client):
            steps, reply = script(client.http), None
            try:
                while True:
                    reply = await steps.send(reply)
            except StopIteration as end:
                return end.value

        def blocking(self, client):
            steps, reply = script(client.http), None
            try:
                while True:
                    reply = steps.send(reply)
            except StopIteration as end:
                return end.value

        return blocking if request.param == "blocking" else awaiting

    def play(script, *actions, first=None, **attributes):
        if first is not None:
            attributes["prepare"] = set_up(adapt(first), timeout=1)
        return run_site(adapt(script), *actions, loop="asyncio" if request.param == "asyncio" else "trio", **attributes)

    return play


def log_in(http):
    yield http.post(WEB, headers={"X-Cookie": "sid=ann"})
    http.headers["Authorization"] = "token"


def log_out(http):
    return (yield http.post(WEB, headers={"X-Cookie": "sid=; Max-Age=0"})).text


def test_a_set_up_waits_and_each_start_of_a_client_gets_a_copy_of_its_login(play):
    actions = Call(2.0, "c1", "send"), Call(2.5, "c2", "send"), Inject(3.0, faults.Kill("c1", duration=0.1)), Call(4.0, "c1", "send")
    record = play(log_out, *actions, first=log_in, hosts={"web": lambda host: serve(host, 1.2)})
    assert list_results(record) == ["sid=ann token", "None token", "sid=ann token", "sid=ann token"]


def test_a_set_up_names_the_server_that_never_came(play):
    failure = str(play(log_out, first=log_in, hosts={"web": lambda host: serve(host, 9)}).failure)
    assert f"POST {WEB} (the set-up has waited" in failure


@pytest.mark.parametrize(("cookie", "sent"), [("sid=new", "sid=new None"), ("sid=; Max-Age=0", "None None")])
def test_a_server_replaces_or_deletes_a_given_cookie_before_its_redirect(play, cookie, sent):
    def script(http):
        return (yield http.post(WEB, cookies={"sid": "old"}, headers={"X-Cookie": cookie, "X-Redirect": "/shop"})).text

    assert list_results(play(script)) == [sent]


@pytest.mark.parametrize("play", ["blocking"], indirect=True)
@pytest.mark.parametrize(
    ("path", "target", "options", "result", "warns"),
    [
        ("/orders", "/accounts/login/", {}, "info", True),
        ("/orders", "/users/sign_in", {"follow_redirects": False}, "info", True),
        ("/orders", "/anmelden?next=%2Forders", {}, "info", True),
        ("/users", "/login", {}, None, True),
        ("/orders", "/login", {"accept": 302}, None, False),
        ("/orders", "/authors/1", {}, None, False),
        ("/logout", "/login", {}, None, False),
        ("/register", "/login", {}, None, False),
    ],
)
def test_a_write_that_ends_at_a_login_page_is_unknown(play, path, target, options, result, warns):
    def script(http):
        yield http.post(WEB + path, headers={"X-Redirect": target}, **options)

    record = play(script)
    assert list_results(record) == [result]
    assert any(doubt.code == "login-redirect" for doubt in record.doubts) == warns


def test_a_logout_is_recognized_by_its_deleted_cookie(play):
    def script(http):
        yield http.post(f"{WEB}/bye", cookies={"sid": "ann"}, headers={"X-Redirect": "/login", "X-Cookie": "sid=; Max-Age=0"})

    assert list_results(play(script)) == [None]


def test_a_write_that_is_repeated_after_a_login_is_ok(play):
    def script(http):
        yield http.post(WEB, headers={"X-Redirect": "/login"})
        yield http.post(WEB)

    assert list_results(play(script)) == [None]


@pytest.mark.parametrize(
    ("body", "read", "cut", "whole"),
    [
        ("", lambda reply: reply.text, "info", ""),
        ("a", lambda reply: reply.read(), "info", b"a"),
        ("a", lambda reply: next(reply.iter_lines()), "info", "a"),
        ("12", lambda reply: reply.json(), "info", 12),
        ("[12]", lambda reply: reply.json()[0], 12, 12),
        ("", lambda reply: reply.status_code, 200, 200),
    ],
)
def test_a_body_that_a_kill_may_have_cut_is_unknown(play, body, read, cut, whole):
    def script(http):
        return read((yield http.get(WEB, headers={"X-Body": body, "X-Linger": "0.2"})))

    assert list_results(play(script, Inject(1.1, faults.Kill("web", duration=0.1)), Call(2.0, "c1", "send"))) == [cut, whole]


def test_a_failure_in_nested_nurseries_is_unknown():
    async def send(self, client):
        async with trio.open_nursery(), trio.open_nursery() as nursery:
            nursery.start_soon(client.http.post, WEB)
            await trio.sleep(0.1)
            raise Failed

    assert list_results(run_site(send)) == ["info"]


def test_a_failure_beside_an_open_write_is_unknown():
    async def refuse():
        raise Failed

    async def send(self, client):
        await asyncio.gather(client.http.post(WEB), refuse())

    assert list_results(run_site(send, loop="asyncio")) == ["info"]


def test_a_group_hides_no_bug(play):
    def raise_beside(error):
        def script(_http):
            raise ExceptionGroup("outer", [Unknown(), ExceptionGroup("inner", [error])])

        return play(script)

    assert list_results(raise_beside(Failed())) == ["info"]
    assert raise_beside(KeyError()).failure is not None
