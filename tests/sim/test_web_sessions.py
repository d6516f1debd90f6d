"""Logins, redirects, cookies, cut replies and task groups, for each kind of client."""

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

    def hop(self):
        """Answer `/hops/307-200` with 307, and redirect to `/hops/200`.  The body echoes the method and the request's body."""
        status, _, rest = self.path.removeprefix("/hops/").partition("-")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(int(status))
        self.send_header("Location", f"/hops/{rest}")
        self.end_headers()
        self.wfile.write(self.command.encode() + b" " + body)

    def do_POST(self):
        if self.path.startswith("/hops/"):
            self.hop()
            return
        target = self.headers["X-Redirect"] if self.command == "POST" else None
        self.send_response(503 if time.monotonic() < self.server.ready else int(self.headers.get("X-Status", 302)) if target else 200)
        for name, value in (("Location", target), ("Set-Cookie", self.headers["X-Cookie"])):
            if value:
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(self.headers.get("X-Body", f"{self.headers['Cookie']} {self.headers['Authorization']}").encode())
        time.sleep(float(self.headers.get("X-Linger", 0)))

    def do_GET(self):
        self.do_POST()

    def do_PUT(self):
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
        return (yield http.post(WEB, cookies={"sid": "old"}, headers={"X-Cookie": cookie, "X-Redirect": "/shop"}, accept=302)).text

    assert list_results(play(script)) == [sent]


def redirect(*hops):
    """Return a URL that answers with each status in turn."""
    return f"{WEB}/hops/" + "-".join(map(str, hops))


@pytest.mark.parametrize(
    ("method", "hops", "result"),
    [
        ("POST", (301, 200), "info"),
        ("POST", (302, 200), "info"),
        ("POST", (303, 200), "info"),
        ("POST", (307, 308, 200), "POST item"),
        ("POST", (308, 301, 200), "info"),
        ("POST", (301, 303, 200), "info"),
        ("POST", (307, 302, 200), "info"),
        ("POST", (303, 301, 200), "info"),
        ("POST", (303, 500), "info"),
        ("PUT", (301, 200), "PUT item"),
        ("PUT", (302, 200), "info"),
        ("PUT", (301, 302, 200), "info"),
        ("PUT", (303, 200), "info"),
        ("GET", (301, 302, 200), "GET "),
    ],
)
def test_a_write_is_ok_only_if_each_redirect_sent_it_again(play, method, hops, result):
    def script(http):
        return (yield http.request(method, redirect(*hops), content=None if method == "GET" else "item")).text

    record = play(script)
    assert list_results(record) == [result]
    assert not record.doubts


@pytest.mark.parametrize(
    ("status", "options", "result"),
    [
        (301, {"accept": 301}, None),
        (301, {"follow_redirects": False}, "info"),
        (307, {"follow_redirects": False}, "info"),
        (307, {"follow_redirects": False, "accept": 307}, None),
        (302, {"follow_redirects": False}, "info"),
        (302, {"follow_redirects": False, "accept": 302}, None),
        (302, {"accept": 302}, None),
        (303, {"accept": 302}, "info"),
        (303, {"accept": 303}, None),
    ],
)
def test_a_redirect_acknowledges_a_write_only_if_accept_names_it(play, status, options, result):
    def script(http):
        yield http.post(redirect(status, 200), **options)

    assert list_results(play(script)) == [result]


@pytest.mark.parametrize(("second", "result"), [(redirect(200), None), (f"{WEB}/other", "info")])
def test_an_operation_may_follow_a_redirect_itself(play, second, result):
    def script(http):
        yield http.post(redirect(307, 200), follow_redirects=False)
        yield http.post(second)

    assert list_results(play(script)) == [result]


@pytest.mark.parametrize(("status", "result"), [(303, "info"), (307, "fail")])
def test_the_error_of_a_later_page_does_not_undo_a_write(play, status, result):
    def script(http):
        yield http.post(redirect(status, 404), accept=(303, 404))
        raise Failed

    assert list_results(play(script)) == [result]


def test_a_body_that_cannot_be_sent_again_is_unknown():
    def send(self, client):
        client.http.post(redirect(307, 200), content=(part for part in [b"item"]), headers={"Content-Length": "4"})

    assert list_results(run_site(send)) == ["info"]


def test_a_write_that_was_sent_to_a_login_page_names_the_status_to_accept(play):
    def script(http):
        yield http.post(WEB, headers={"X-Redirect": "/login"})

    [call] = play(script).history.operations
    assert call.outcome == "info"
    assert "was redirected to /login, and not sent again; send it there, or pass accept=302" in call.error


@pytest.mark.medium
@pytest.mark.parametrize(("accept", "is_named"), [((), True), (409, False)])
def test_a_call_that_is_never_answered_names_the_status_that_was_not_accepted(accept, is_named):
    def send(self, client):
        client.http.get(redirect(409), accept=accept)
        raise Unknown("conflict")

    def read(self, client):
        client.http.get(WEB)

    record = run_site(send, Call(2.0, "c1", "read"), read=operation()(read), check_hangs=True)
    [remedy] = [mark.remedy for mark in record.marks.values() if mark.is_unanswered]
    assert ("pass `accept=409`" in remedy) is is_named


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
