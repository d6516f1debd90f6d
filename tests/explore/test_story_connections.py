"""The short report says what happened on the connections of the failing call or the lost item."""

import runpy
import socket
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest

from killpoint import Call, Inject, Scenario, Schedule, Unknown, faults, operation, unique
from killpoint.explore.explain.failure import explain_failure
from killpoint.properties import Durable, NoDuplicates, Progress
from killpoint.sim.faults import ConnectionDrop, ConnectionReset, Kill, Pause
from killpoint.sim.session import run

ADDRESS = "store", 7000


def serve(connection, *, replies):
    with connection, suppress(OSError):
        while data := connection.recv(100):
            if data == b"list":
                connection.sendall(b"0 " + Path("items").read_bytes())
                continue
            with Path("items").open("ab") as file:
                file.write(data)
            if replies:
                connection.sendall(b"ok")


def make_store(*, replies):
    def store(_host):
        Path("items").touch()
        with socket.create_server(("", 7000)) as listener:
            while True:
                threading.Thread(target=serve, args=(listener.accept()[0],), kwargs={"replies": replies}).start()

    return store


class Base(Scenario):
    hosts = {"store": make_store(replies=True)}  # noqa: RUF012
    clients = 1
    faults = faults.connections()

    @operation(final=True)
    def stored(self, client):
        time.sleep(0.1)
        with socket.create_connection(ADDRESS) as link:
            link.sendall(b"list")
            return tuple(map(int, link.recv(10000).split()))


def connect_once(client):
    if "link" not in client.memory:
        client.memory["link"] = socket.create_connection(ADDRESS)
    return client.memory["link"]


class Forgets(Base):
    hosts = {"store": make_store(replies=False)}  # noqa: RUF012
    properties = (Durable("add", "stored"),)

    @operation(item=unique)
    def add(self, client, item):
        connect_once(client).sendall(b"%d " % item)


class Retries(Base):
    """A pool of two connections, and a retry on the other one."""

    properties = (NoDuplicates("stored"),)

    @operation(item=unique)
    def add(self, client, item):
        if "pool" not in client.memory:
            client.memory["pool"] = [socket.create_connection(ADDRESS, timeout=0.5) for _ in range(2)]
        for link in list(client.memory["pool"]):
            with suppress(OSError):
                link.sendall(b"%d " % item)
                link.recv(2)
                return
            client.memory["pool"].remove(link)
            link.close()
        raise Unknown("no connection is left")


class Waits(Base):
    properties = (Progress(),)

    @operation(item=unique)
    def add(self, client, item):
        connect_once(client).sendall(b"%d " % item)
        connect_once(client).recv(2)

    @operation(final=True)
    def stored(self, client):
        connect_once(client).sendall(b"list")
        return connect_once(client).recv(10000)


@pytest.fixture(autouse=True)
def short_reports(monkeypatch):
    monkeypatch.delenv("KILLPOINT_VERBOSE", raising=False)


def report(scenario, *injected, verbose=True):
    """Return the rows of the story, or of the short report, for two calls with faults between them, as one line."""
    actions = Call(0.1, "c1", "add", {"item": 41}), *(Inject(0.5, fault) for fault in injected), Call(1.0, "c1", "add", {"item": 42})
    record = run(Schedule("connections", seed=0, actions=actions, budget="unlimited"), scenario)
    assert record.failure
    explained = explain_failure(record, scenario)
    assert not explained.warnings
    assert explained.record.digest == record.digest
    lines = explained.lines("Schedule", verbose=verbose)
    return " ".join(" ".join(lines).partition("Timeline, from" if verbose else "Schedule:")[2].split())


@pytest.mark.medium
def test_a_write_after_the_peer_has_closed_is_shown_as_discarded():
    text = report(Forgets, Kill(target="store", duration=0.2))
    assert "the data is discarded with a reset" in report(Forgets, Kill(target="store", duration=0.2), verbose=False)
    assert "store closes connection 1 from c1" in text
    assert "writes 42 to connection 1 to store:7000, which store closed at 0.500 s; the data is discarded with a reset" in text
    assert "writes 41" not in text


@pytest.mark.medium
def test_a_write_to_a_dropped_connection_is_shown_once():
    text = report(Forgets, ConnectionDrop(target="store"))
    assert text.count("writes 42 to connection 1 to store:7000, which was dropped silently; it does not arrive") == 1


@pytest.mark.medium
def test_unread_data_is_counted_when_its_socket_closes():
    class Unread(Forgets):
        @operation(final=True)
        def stored(self, client):
            return ()

    def store(_host):
        with socket.create_server(("", 7000)) as listener, listener.accept()[0] as connection:
            connection.recv(100)
            time.sleep(1)
        time.sleep(1000)

    Unread.hosts = {"store": store}
    assert "resets connection 1 from c1, and discards 3 unread bytes" in report(Unread)


@pytest.mark.medium
def test_a_retry_after_a_lost_reply_is_shown_on_the_other_connection_of_the_pool():
    text = report(Retries, ConnectionReset(target="store", segment=2, duration=2.0))
    assert "writes ok to connection 1 from c1, which is reset; it does not arrive" in text
    assert "writes 42 again, to connection 2 to store:7000" in text


@pytest.mark.medium
def test_a_timeout_is_shown_with_its_wait():
    text = report(Retries, Pause(target="store", duration=1.2))
    assert "closes connection 1 to store:7000 after 0.5 s without a reply" in text
    assert "writes 42 again" in text


@pytest.mark.medium
def test_a_read_that_hangs_names_its_silent_connection():
    text = report(Waits, ConnectionDrop(target="store", segment=2, duration=2.0))
    assert "writes ok to connection 1 from c1, which was dropped silently" in text
    assert "still has connection 1 to store:7000 open, and has received nothing on it for" in text


@pytest.mark.medium
def test_the_timeout_of_the_kernel_is_shown():
    class Probes(Forgets):
        @operation(item=unique)
        def add(self, client, item):
            link = connect_once(client)
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1500)
            link.sendall(b"%d " % item)

    if not hasattr(socket, "TCP_USER_TIMEOUT"):
        pytest.skip("needs TCP_USER_TIMEOUT")
    assert "connection 1 to store:7000 times out (ETIMEDOUT)" in report(Probes, ConnectionDrop(target="store"))


@pytest.mark.medium
def test_refused_attempts_share_a_row_before_the_new_connection():
    class Reconnects(Forgets):
        @operation(item=unique)
        def add(self, client, item):
            for _ in range(10):
                with suppress(OSError):
                    socket.create_connection(ADDRESS).close()
                    return
                time.sleep(0.1)

    text = report(Reconnects, Kill(target="store", duration=0.75))
    assert "is refused by store:7000, 6 times until 1.210 s" in text  # each attempt tries IPv4 and IPv6
    assert "opens connection 2 to store:7000" in text


@pytest.mark.medium
def test_a_healthy_connection_has_no_row_even_if_it_is_half_closed():
    class HalfCloses(Base):
        properties = (NoDuplicates("stored"),)

        @operation(item=unique)
        def add(self, client, item):
            with socket.create_connection(ADDRESS) as link:
                link.sendall(b"%d %d " % (item, item))
                time.sleep(0.1)
                link.shutdown(socket.SHUT_WR)
                link.recv(2)

    assert " connection " not in report(HalfCloses, Pause(target="store", duration=0.8))


def test_an_idle_connection_has_no_row_when_another_host_crashes():
    def greet(_host):
        with socket.create_server(("", 7000)) as listener, socket.create_connection(ADDRESS) as link, listener.accept()[0] as peer:
            peer.sendall(b"welcome")
            link.recv(100)
            link.sendall(b"thanks")
            time.sleep(100)

    def crash(_host):
        time.sleep(2)
        raise KeyError

    scenario = type("Idle", (Scenario,), {"hosts": {"store": greet, "web": crash}, "run_for": 3.0})
    story = explain_failure(run(Schedule("idle", seed=0), scenario), scenario).story
    assert "connection" not in {row.kind for row in story.rows}


@pytest.mark.medium
def test_the_refused_connections_of_a_bystander_have_no_row():
    def knock(_host):
        while True:
            with suppress(OSError):
                socket.create_connection(("store", 9)).close()
            time.sleep(1)

    scenario = type("Knocking", (Forgets,), {"hosts": {**Forgets.hosts, "other": knock}})
    assert "refused" not in report(scenario, Kill(target="store", duration=0.2), verbose=True)


POOL = """
import socket
def open_pair():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return socket.create_connection(listener.getsockname()), listener.accept()[0]
def emit(link, pair, item):
    pair[0].send(b"!")
    if item == link.limit:
        return
    link.write(b"%d " % item)
"""
LINK = """
class Link:
    def __init__(self, sock):
        self.sock, self.written, self.limit = sock, 0, 99
    def write(self, data):
        self.written += len(data)
        self.sock.sendall(data)
"""


@pytest.mark.medium
def test_the_wake_ups_and_the_connection_objects_of_a_library_are_left_out(tmp_path):
    folder = tmp_path / "site-packages" / "library"
    folder.mkdir(parents=True)
    library = {}
    for name, source in {"pool.py": POOL, "link.py": LINK}.items():
        (folder / name).write_text(source)
        library |= runpy.run_path(str(folder / name))

    class Library(Forgets):
        @operation(item=unique)
        def add(self, client, item):
            if "parts" not in client.memory:
                client.memory["parts"] = library["Link"](socket.create_connection(ADDRESS)), library["open_pair"]()
            library["emit"](*client.memory["parts"], item)

    text = report(Library, Kill(target="store", duration=0.2), verbose=True)
    assert "writes 42 to connection 1" in text
    assert "`item == link.limit` is false" not in text
    assert "!" not in text
    assert "written 3 -> 6" not in text


@pytest.mark.medium
def test_a_connection_object_of_a_library_shows_only_its_class(tmp_path):
    path = tmp_path / "site-packages" / "library" / "link.py"
    path.parent.mkdir(parents=True)
    path.write_text(LINK)
    link_class = runpy.run_path(str(path), run_name="library.link")["Link"]

    class Library(Forgets):
        @operation(item=unique)
        def add(self, client, item):
            if "link" not in client.memory:
                client.memory["link"] = link_class(socket.create_connection(ADDRESS))
            client.memory["link"].write(b"%d " % item)

    text = report(Library, Kill(target="store", duration=0.2), verbose=True)
    assert "client.memory['link'] = <Link>" in text
    assert "limit=99" not in text
