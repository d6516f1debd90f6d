"""Hosts that name each other as `localhost:PORT`."""

import socket
import time
from contextlib import suppress

import pytest
import trio

from killpoint import Call, Inject, Scenario, Unknown, app, faults, operation
from killpoint.report.campaigns.stats import Tally
from killpoint.report.failures.notes import note_lines
from killpoint.sim.kernel.address import ANYWHERE
from killpoint.sim.session import Session

KINDS = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}
SERVER = """
import asyncio

class Echo(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport
    def data_received(self, data):
        self.transport.write(repr(self.transport.get_extra_info("peername")).encode())
    def datagram_received(self, data, source):
        self.transport.sendto(repr(source).encode(), source)

async def main():
    loop = asyncio.get_running_loop()
    await loop.create_datagram_endpoint(Echo, ("127.0.0.1", 8001))
    await (await loop.create_server(Echo, "localhost", 8001)).serve_forever()

asyncio.run(main())
"""


def ask(kind, name="localhost", port=8001):
    with socket.socket(type=KINDS[kind]) as sock:
        sock.settimeout(0.2)
        sock.connect((name, port))
        sock.send(b"?")
        assert sock.recv(100).decode() == repr(sock.getsockname())
        return sock.getsockname(), sock.getpeername()


def serve_on(address):
    async def serve(host):
        async def answer(stream):
            await stream.receive_some()
            await stream.send_all(repr(stream.socket.getpeername()).encode())

        with trio.socket.socket(type=socket.SOCK_DGRAM) as sock:
            await sock.bind((address, 8001))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.serve_listeners, answer, await trio.open_tcp_listeners(8001, host=address))
                while True:
                    _, source = await sock.recvfrom(100)
                    await sock.sendto(repr(source).encode(), source)

    return serve


def poll(answers, *targets):
    def main(host):
        while True:
            time.sleep(0.5)
            for target in targets:
                with suppress(OSError):
                    ask(*target)
                    answers.append(host.name)

    return main


class Peers(Scenario):
    hosts = dict.fromkeys(["n1"], serve_on("127.0.0.1"))
    calm = 0.0

    @operation(kind=list(KINDS))
    def ask(self, client, kind):
        try:
            return ask(kind)
        except OSError as error:
            raise Unknown(type(error).__name__) from error


def run(*actions, **members):
    session = Session(type("Variant", (Peers,), members), budget="unlimited")
    for action in actions:
        session.apply(action)
    return session.finish()


def count(record):
    part, tally = Tally(needs_calls=False), Tally(needs_calls=False)
    part.add(record)
    tally.merge(part)
    return tally


@pytest.mark.parametrize("kind", KINDS)
def test_both_ends_see_the_addresses_of_one_machine(kind):
    record = run(*(Call(0.1, name, "ask", {"kind": kind}) for name in ("c1", "c2")), shared_localhost=True)
    assert [call.result for call in record.history.operations] == [(("127.0.0.1", port), ("127.0.0.1", 8001)) for port in (32768, 32769)]
    assert count(record).status == "valid"


@pytest.mark.smoke("True")
@pytest.mark.slow
@pytest.mark.parametrize("process", [True, False])
def test_apps_are_reached(tmp_path, process):
    (tmp_path / "echo.py").write_text(SERVER)
    calls = [Call(1.0, "c1", "ask", {"kind": "tcp"}), Call(2.0, "c2", "ask", {"kind": "udp"})]
    record = run(*calls, hosts={"n1": app(str(tmp_path / "echo.py"), process=process)}, shared_localhost=True)
    assert [call.ok for call in record.history.operations] == [True, True]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("fault", "error"), [(faults.Kill, "ConnectionRefusedError"), (faults.PowerLoss, "TimeoutError")])
def test_a_host_keeps_its_port_while_it_is_down(kind, fault, error):
    calls = [Call(at, "c1", "ask", {"kind": kind}) for at in (0.2, 2.0)]
    during, after = run(Inject(0.1, fault(target="n1", duration=1.0)), *calls, shared_localhost=True).history.operations
    assert error in during.error
    assert after.ok


@pytest.mark.parametrize("kind", KINDS)
def test_a_partition_cuts_routed_traffic(kind):
    answers = []
    hosts = {**Peers.hosts, "n2": poll(answers, (kind,)), "n3": poll(answers, (kind,))}
    run(Inject(0.1, faults.Partition(shape="isolate", target="n2")), hosts=hosts, shared_localhost=True)
    assert set(answers) == {"n3"}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("name", ["localhost", "n1"])
def test_hosts_that_never_reach_each_other_make_a_search_unknown(kind, name):
    hosts = {**Peers.hosts, "n2": poll([], (kind, name))}
    record = run(hosts=hosts, calm=1.0)
    (note,) = note_lines(record)
    assert note.startswith("n2 never reached n1")
    assert "`shared_localhost = True`" in note
    assert note in count(record).warnings
    assert count(record).status == "unknown"
    assert count(run(hosts=hosts, calm=1.0, shared_localhost=False)).status == "valid"


@pytest.mark.parametrize("kind", KINDS)
def test_an_absent_service_and_a_fallback_stay_valid(kind):
    answers = []
    hosts = {"n1": serve_on(ANYWHERE[0]), "n2": poll(answers, (kind, "localhost", 8125), (kind,), (kind, "n1"))}
    assert count(run(hosts=hosts, calm=1.0)).status == "valid"
    assert answers


@pytest.mark.parametrize("address", ["10.0.0.1", "127.0.0.2"])
def test_a_listener_on_another_address_is_unknown_despite_the_option(address):
    tally = count(run(hosts={"n1": serve_on(address), "n2": poll([], ("tcp",))}, shared_localhost=True))
    assert tally.status == "unknown"
    assert "n1 listens on another address" in tally.blocking[0].message


def test_a_port_of_several_hosts_is_routed_only_if_their_addresses_differ():
    call = Call(0.1, "c1", "ask", {"kind": "tcp"})
    assert run(call, hosts={**Peers.hosts, "n2": serve_on("127.0.0.2")}, shared_localhost=True).history.operations[0].ok
    assert "several other hosts" in note_lines(run(call, hosts={**Peers.hosts, "n2": serve_on("127.0.0.1")}, shared_localhost=True))[0]
