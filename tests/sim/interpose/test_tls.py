"""TLS uses the host's files, environment and clock, and traces have its plaintext."""

import asyncio
import hashlib
import os
import shutil
import socket
import ssl
import subprocess
import time
from contextlib import suppress
from datetime import UTC, date, datetime
from functools import cache, partial
from pathlib import Path
from urllib.request import urlopen

import pytest
import trio
import trustme
from cryptography import x509

from killpoint import Scenario, app, faults, operation
from killpoint.explore.explain.table.events import Table
from killpoint.explore.explain.table.transfers import list_transfers
from killpoint.explore.explain.transfer_rows import TransferDecoder
from killpoint.report.failures.notes import note_lines
from killpoint.report.wire.http import read_http_requests
from killpoint.sim.cpython import openssl
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import run

pytestmark = [pytest.mark.medium, pytest.mark.skipif(not openssl.AVAILABLE, reason="this Python hides OpenSSL's functions")]

CA = trustme.CA(organization_name="shop", organization_unit_name="tests")
ROOT = CA.cert_pem.bytes()
CHAIN = CA.create_child_ca().issue_cert("api").private_key_and_cert_chain_pem.bytes()
TOKEN = "f00dfeedc0ffee12345"
REQUEST = f"GET /pay HTTP/1.0\r\nAuthorization: Bearer {TOKEN}\r\n\r\n".encode()
REPLY = b"HTTP/1.0 200 OK\r\nContent-Length: 4\r\n\r\npaid"
URL = "https://api/pay"


def play(shop, api, *, trace=True, settings=None, **others):
    scenario = type("Tls", (Scenario,), {"hosts": {"api": api, "shop": shop, **others}, "calm": 20.0, **(settings or {})})
    record = run(Schedule("tls", 0), scenario, trace=trace)
    assert record.failure is None, record.failure
    return record


def load_chain(context=None):
    context = context or ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    Path("/chain.pem").write_bytes(CHAIN)
    context.load_cert_chain("/chain.pem")
    return context


def serve(host, context=None, after=lambda: None):
    context, listener = context or load_chain(), socket.create_server(("", 443))
    while True:
        plain = listener.accept()[0]
        with suppress(OSError), context.wrap_socket(plain, server_side=True) as sock:
            sock.recv(9999)
            sock.sendall(REPLY)
        after()


def trust():
    return ssl.create_default_context(cadata=ROOT.decode())


def fetch(context):
    time.sleep(1)
    with suppress(OSError), context.wrap_socket(socket.create_connection(("api", 443)), server_hostname="api") as sock:
        sock.sendall(REQUEST)
        return sock.makefile("rb").read() == REPLY
    return False


def name_by_hash(certificate):
    subject = x509.load_pem_x509_certificate(certificate).subject.public_bytes()[2:]
    return f"{hashlib.sha1(subject, usedforsecurity=False).digest()[3::-1].hex()}.0"


def list_exchanges(record):
    return [(request.text, request.result) for request in read_http_requests(record.trace)]


def show_traffic(record):
    table = Table()
    table.record = record
    rows = map(TransferDecoder(record.trace, full=True).decode, list_transfers(table))
    return "\n".join(f"{row.text} {row.data}" for row in rows)


async def with_aiohttp(aiohttp):
    async with aiohttp.ClientSession() as session, session.get(URL) as response:
        await response.read()


async def with_asyncio():
    reader, writer = await asyncio.open_connection("api", 443, ssl=True)
    writer.write(REQUEST)
    await reader.read()


async def with_trio():
    stream = await trio.open_ssl_over_tcp_stream("api", 443)
    await stream.send_all(REQUEST)
    await stream.receive_some()


CLIENTS = {
    "urllib": lambda _: urlopen(URL).read(),
    "requests": lambda requests: requests.get(URL),
    "httpx": lambda httpx: httpx.get(URL),
    "aiohttp": lambda aiohttp: asyncio.run(with_aiohttp(aiohttp)),
    "asyncio": lambda _: asyncio.run(with_asyncio()),
    "trio": lambda _: trio.run(with_trio),
}


@pytest.mark.parametrize("name", CLIENTS)
def test_a_library_trusts_the_file_that_only_its_own_host_names(name):
    library = pytest.importorskip(name)
    other_root = trustme.CA().cert_pem.bytes()  # in a host, an old cryptography would sign it differently in each run

    def shop(host):
        Path("/ca.pem").write_bytes(ROOT if host.name == "shop" else other_root)
        os.environ.update(SSL_CERT_FILE="/ca.pem", REQUESTS_CA_BUNDLE="/ca.pem", no_proxy="*")
        time.sleep(1 if host.name == "shop" else 2)
        with suppress(Exception):
            CLIENTS[name](library)

    record = play(shop, serve, other=shop)
    assert record.digest == play(shop, serve, other=shop, trace=False).digest
    assert list_exchanges(record) == [("GET /pay", "200 OK paid")]
    for text in (show_traffic(record), "\n".join(note_lines(record))):
        assert "other rejected the certificate of api (unable to get local issuer certificate)" in text
        assert TOKEN not in text


def test_a_handshake_of_a_traced_run_may_be_rejected_during_the_untraced_probes():
    def shop(host):
        while True:
            plain = socket.create_connection(("api", 443))
            plain.setblocking(False)
            with ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_socket(plain, server_hostname="api", do_handshake_on_connect=False) as sock:
                for pause in (10, 0):
                    with suppress(ssl.SSLError):
                        sock.do_handshake()
                    time.sleep(pause)

    def store(host):
        if host.disk.list():
            time.sleep(10_000)
        host.disk.write("lock", b"")
        while True:
            host.receive().reply(None)

    class Stalled(Scenario):
        hosts = {"api": serve, "shop": shop, "store": store}  # noqa: RUF012

        @operation()
        def ask(self, client):
            client.request("store", "ping", timeout=5)

    actions = Call(0.1, "c1", "ask", {}), Inject(1.0, faults.Kill(target="store", duration=0.1))
    assert run(Schedule("tls", 0, actions=actions), Stalled, trace=True).failure.name == "NoHang"


@pytest.mark.parametrize("by_name", [False, True])
def test_a_certificate_from_import_expires_and_is_rotated_in_every_run(by_name):
    serving, front, asking = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), trust()
    CA.issue_cert("api", not_after=datetime(2026, 1, 1, 0, 0, 2, tzinfo=UTC)).configure_cert(serving)
    front.sni_callback = lambda connection, *_: setattr(connection, "context", serving)
    results = []

    def rotate():
        if datetime.now(UTC).second >= 3:
            load_chain(serving)

    def shop(host):
        for _ in range(3):
            results.append(fetch(asking))
            time.sleep(1)

    api = partial(serve, context=front if by_name else serving, after=rotate)
    dated = {"wall_clock_start": date(2026, 1, 1)}
    first, second = play(shop, api, settings=dated), play(shop, api, trace=False, settings=dated)
    assert results == [True, False, True] * 2
    assert first.digest == second.digest
    assert "(certificate has expired; the host's date is 2026-01-01, from" in "".join(note_lines(second))


def test_a_file_that_is_added_to_capath_is_trusted_under_its_hashed_name():
    results = []

    def shop(host):
        Path("/trusted").mkdir()
        context = ssl.create_default_context(capath="/trusted")
        for name in ("ca.pem", name_by_hash(ROOT)):
            Path("/trusted", name).write_bytes(ROOT)
            results.append(fetch(context))

    play(shop, serve)
    assert results == [False, True]


def test_the_environment_does_not_widen_a_context_without_default_paths():
    pinned, results = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), []

    def shop(host):
        Path("/ca.pem").write_bytes(ROOT)
        os.environ["SSL_CERT_FILE"] = "/ca.pem"
        results.append(fetch(pinned))
        pinned.load_verify_locations("/ca.pem")
        results.extend([fetch(pinned), len(pinned.get_ca_certs())])

    play(shop, serve)
    assert results == [False, True, 1]
    assert not pinned.get_ca_certs()


def test_a_cached_context_has_the_default_paths_of_each_host():
    create, results = cache(ssl.create_default_context), {}

    def shop(host):
        if host.name != "other":
            Path("/ca.pem").write_bytes(ROOT)
            os.environ["SSL_CERT_FILE"] = "/ca.pem"
        time.sleep(0 if host.name == "shop" else 1)
        results[host.name] = fetch(create())

    play(shop, serve, other=shop, third=shop)
    assert results == {"shop": True, "other": False, "third": True}


def test_a_server_demands_a_client_certificate():
    results = []

    def api(host):
        context = load_chain()
        context.verify_mode = ssl.CERT_REQUIRED
        CA.configure_trust(context)
        serve(host, context)

    record = play(lambda _host: results.extend([fetch(trust()), fetch(load_chain(trust()))]), api)
    assert results == [False, True]
    assert "api rejected a client without a certificate" in "".join(note_lines(record))


def test_a_real_file_is_read_only_while_the_host_has_none(tmp_path):
    path = tmp_path / "ca.pem"
    path.write_bytes(ROOT)

    def shop(host):
        assert fetch(ssl.create_default_context(cafile=path))
        tmp_path.mkdir(parents=True)
        path.write_bytes(ROOT[:100])
        for wrong, error in ((path, ssl.SSLError), ("/missing.pem", FileNotFoundError), (None, TypeError), (3, TypeError)):
            with pytest.raises(error):
                trust().load_verify_locations(wrong)

    play(shop, serve)


def test_a_long_reply_after_starttls_is_traced_and_keeps_the_digest():
    reply = REPLY + bytes(range(251)) * 1500

    def shop(host):
        time.sleep(1)
        plain = socket.create_connection(("api", 443))
        plain.sendall(b"STARTTLS")
        plain.recv(2)
        sock = trust().wrap_socket(plain, server_hostname="api")
        assert sock.makefile("rb").read() == reply

    def api(host):
        plain = socket.create_server(("", 443)).accept()[0]
        plain.recv(8)
        plain.sendall(b"go")
        load_chain().wrap_socket(plain, server_side=True).sendall(reply)

    record = play(shop, api)
    segments = [event.detail["segment"] for event in record.trace if event.kind == "send" and event.host == "api"]
    assert sum(each.size for each in segments) == len(b"go" + reply)
    assert all((b"go" + reply).startswith(each.data, each.sequence) for each in segments)
    assert record.digest == play(shop, api).digest


def test_an_app_adds_its_trust_to_a_context_from_the_real_environment(tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    monkeypatch.setattr(ssl, "shared_context", ssl.create_default_context(), raising=False)
    script = tmp_path / "sharing.py"
    script.write_text(f"import ssl, time, urllib.request\ntime.sleep(1)\nurllib.request.urlopen({URL!r}, context=ssl.shared_context)\n")
    play(app(str(script), files={"/etc/ca.pem": ROOT}, env={"SSL_CERT_FILE": "/etc/ca.pem"}), serve)


@pytest.mark.parametrize("process", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_the_request_of_an_app_is_shown_in_plaintext(tmp_path, process):
    script = tmp_path / "paying.py"
    script.write_text(f"import time, urllib.request\ntime.sleep(1)\nurllib.request.urlopen({URL!r}).read()\n")
    shop = app(str(script), files={"/etc/ca.pem": ROOT}, env={"SSL_CERT_FILE": "/etc/ca.pem"}, process=process)
    assert list_exchanges(play(shop, serve)) == [("GET /pay", "200 OK paid")]


@pytest.mark.parametrize(
    ("path", "hide", "is_loaded"), [("certs/api.pem", [], True), ("{}/certs/api.pem", [], True), ("certs/api.pem", ["certs"], False)]
)
def test_an_app_loads_a_certificate_that_git_ignores_unless_it_hides_it(tmp_path, path, hide, is_loaded):
    if not shutil.which("git"):
        pytest.skip("needs git")
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text("certs\n")
    (tmp_path / "certs").mkdir()
    (tmp_path / "certs/api.pem").write_bytes(CHAIN)
    script = tmp_path / "loading.py"
    script.write_text(f"import ssl\nssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain({path.format(tmp_path)!r})\n")
    scenario = type("Tls", (Scenario,), {"hosts": {"api": app(str(script), hide=hide)}})
    assert (run(Schedule("tls", 0), scenario).failure is None) == is_loaded


def test_a_certificate_that_an_app_has_removed_stays_missing(tmp_path):
    (tmp_path / "ca.pem").write_bytes(ROOT)
    script = tmp_path / "removing.py"
    script.write_text("import os, ssl\nos.remove('ca.pem')\nssl.create_default_context(cafile='ca.pem')\n")
    scenario = type("Tls", (Scenario,), {"hosts": {"api": app(str(script))}})
    assert "FileNotFoundError" in run(Schedule("tls", 0), scenario).failure.reason


def test_a_context_from_import_completes_its_chain_from_what_the_host_trusts():
    serving, middle, results = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), CA.create_child_ca(), []
    leaf = middle.issue_cert("api")
    with trustme.Blob(leaf.private_key_pem.bytes() + leaf.cert_chain_pems[0].bytes()).tempfile() as path:
        serving.load_cert_chain(path)

    def api(host):
        middle.configure_trust(serving)
        serve(host, serving)

    play(lambda _host: results.append(fetch(trust())), api)
    assert results == [True]


def test_a_cached_context_keeps_its_real_capath_for_other_hosts(tmp_path):
    (tmp_path / name_by_hash(ROOT)).write_bytes(ROOT)
    results = []

    @cache
    def create():
        context = ssl.create_default_context()
        context.load_verify_locations(capath=tmp_path)
        return context

    def shop(host):
        results.append(fetch(create()))

    play(shop, serve, other=shop)
    assert results == [True, True]
