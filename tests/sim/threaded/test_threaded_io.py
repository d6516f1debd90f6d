"""Blocking sockets, pipes and TLS work in simulated threads, also underneath libraries."""

import asyncio
import fcntl
import os
import queue
import select
import socket
import ssl
import threading
import time
from http.client import HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import trustme


def test_select_waits_for_a_pipe_and_sees_its_end(simulate):
    def main(host):
        reader, writer = os.pipe()
        threading.Timer(2, lambda: (os.write(writer, b"wake"), os.close(writer))).start()
        assert select.select([reader], [], [], 1) == ([], [], [])
        assert select.select([reader], [], []) == ([reader], [], [])
        host.observe(at=round(host.world.now), data=(os.read(reader, 9), os.read(reader, 9)))

    assert simulate(main).machines["n1"].observed == {"at": 2, "data": (b"wake", b"")}


def test_fcntl_makes_a_socket_non_blocking(simulate):
    def main(host):
        with socket.create_server(("", 80)) as listener:
            fcntl.fcntl(listener.fileno(), fcntl.F_SETFL, fcntl.fcntl(listener, fcntl.F_GETFL) | os.O_NONBLOCK)
            with pytest.raises(BlockingIOError):
                listener.accept()
            host.observe(blocking=os.get_blocking(listener.fileno()))

    assert simulate(main).machines["n1"].observed == {"blocking": False}


def test_simple_queue_is_a_class_for_modules_imported_during_a_run(simulate):
    def main(host):
        fifo = queue.SimpleQueue[int]()
        threading.Timer(1, fifo.put, (7,)).start()
        host.observe(item=fifo.get(), instance=isinstance(fifo, queue.SimpleQueue))

    assert simulate(main).machines["n1"].observed == {"item": 7, "instance": True}


def test_two_threads_read_one_socket_file_in_turn(simulate):
    lines = []

    def server(host):
        shared = socket.create_server(("", 80)).accept()[0].makefile("rb")
        for _ in range(2):
            threading.Thread(target=lambda: lines.append(shared.readline())).start()

    def client(host):
        with socket.create_connection(("n1", 80)) as sock:
            time.sleep(1)
            sock.sendall(b"one\ntwo\n")

    simulate(server, client)
    assert lines == [b"one\n", b"two\n"]


def test_a_blocking_https_client_talks_to_a_threaded_server(simulate):
    authority, body = trustme.CA(), b"x" * 100_000
    serving, asking = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    authority.issue_cert("n1").configure_cert(serving)
    authority.configure_trust(asking)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(body)

    def server(host):
        listener = ThreadingHTTPServer(("", 443), Handler)
        listener.socket = serving.wrap_socket(listener.socket, server_side=True)
        listener.serve_forever()

    def client(host):
        time.sleep(1)
        connection = HTTPSConnection("n1", context=asking)
        connection.request("GET", "/")
        host.observe(tls=isinstance(connection.sock, ssl.SSLSocket), complete=connection.getresponse().read() == body)

    assert simulate(server, client).machines["n2"].observed == {"tls": True, "complete": True}


def test_a_blocking_client_sees_its_server_die(simulate):
    def server(host):
        connection = socket.create_server(("", 80)).accept()[0]
        connection.recv(1)
        host.killpoint("received")

    def client(host):
        with socket.create_connection(("n1", 80)) as sock:
            sock.sendall(b"?")
            host.observe(answer=sock.recv(1))

    assert simulate(server, client, fault=("kill", "received")).machines["n2"].observed == {"answer": b""}


def test_flask_on_waitress_answers_requests_and_aiohttp(simulate):
    aiohttp, flask, requests, waitress = map(pytest.importorskip, ("aiohttp", "flask", "requests", "waitress"))
    app = flask.Flask(__name__)
    app.get("/")(lambda: threading.current_thread().name)

    def blocking(host):
        time.sleep(1)
        with requests.Session() as session:
            session.trust_env = False
            host.observe(by=session.get("http://n1:8000/").text[:8])

    async def awaiting(host):
        await asyncio.sleep(1)
        async with aiohttp.ClientSession() as session, session.get("http://n1:8000/") as response:
            host.observe(by=(await response.text())[:8])

    world = simulate(lambda host: waitress.serve(app, port=8000), blocking, awaiting, loop="asyncio")
    assert [world.machines[name].observed for name in ("n2", "n3")] == [{"by": "waitress"}] * 2
    assert waitress.server.BaseWSGIServer._uses_select.__module__ == "waitress.server"
