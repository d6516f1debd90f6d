"""Netlink lists a process host's own interfaces, addresses and routes, and refuses everything else."""

import shutil
import textwrap

import pytest
from process_runs import play, printed

pytestmark = pytest.mark.slow

CLIENT = """
import errno, os, select, socket, struct
GETLINK, NEWADDR, GETADDR, GETROUTE, GETNEIGH = 18, 20, 22, 26, 30
REQUEST, ACK, DUMP, ERROR, DONE = 1, 4, 0x300, 2, 3
link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)

def pack(kind, flags, body):
    return struct.pack("IHHII", 16 + len(body), kind, REQUEST | flags, 7, 0) + body

def split(data, layout):
    while data:
        size, *fields = struct.unpack_from(layout, data)
        yield *fields, data[struct.calcsize(layout) : size]
        data = data[size + -size % 4 :]

def receive():
    while True:
        data, source = link.recvfrom(4096)
        for kind, _, sequence, port, body in split(data, "IHHII"):
            assert (source, sequence, port) == ((0, 0), 7, link.getsockname()[0])
            if kind == DONE:
                return
            if kind == ERROR:
                raise OSError(-struct.unpack_from("i", body)[0], "")
            yield body

def dump(kind, family=0):
    link.sendto(pack(kind, DUMP, bytes([family])), (0, 0))
    return list(receive())
"""


def run_client(script, source):
    return play({"a": script(CLIENT + textwrap.dedent(source))})


@pytest.mark.smoke
def test_each_host_lists_its_own_interfaces_addresses_and_routes(script):
    source = """
        for body in dump(GETLINK):
            attributes = dict(split(body[16:], "HH"))
            print(attributes[3][:-1].decode(), attributes[1].hex())
        print(*(f"{socket.inet_ntop(body[0], dict(split(body[8:], 'HH'))[1])}/{body[1]}" for body in dump(GETADDR)))
        print(*(f"{socket.inet_ntoa(dict(split(body[12:], 'HH'))[7])}/{body[1]}" for body in dump(GETROUTE, socket.AF_INET)))
    """
    record = play(dict.fromkeys("ab", script(CLIENT + textwrap.dedent(source))))
    for host, n in ("a", 1), ("b", 2):
        addresses = f"127.0.0.1/8 10.0.0.{n}/8 ::1/128 fd00::{n}/64"
        assert printed(record, host) == ["lo 000000000000", f"eth0 02000a00000{n}", addresses, f"10.0.0.{n}/0 10.0.0.{n}/8"]
    assert not record.errors


def test_any_call_can_send_a_request_from_any_copy_of_the_socket(script):
    source = """
        link.bind((2**31 + 5, 0))
        request, copy = pack(GETLINK, DUMP, bytes(4)), link.dup()
        print(copy.getsockname(), select.select([link], [], [], 0)[0])
        if not os.fork():
            os.write(copy.fileno(), request)
            os._exit(0)
        os.wait()
        copy.sendmsg([request[:5], request[5:]])
        os.writev(link.fileno(), [request, request])
        print(select.select([link], [], [], 0)[0] == [link], [len(list(receive())) for _ in range(4)])
    """
    assert printed(run_client(script, source)) == ["(2147483653, 0) []", "True [2, 2, 2, 2]"]


@pytest.mark.parametrize(
    ("call", "error", "is_noted"),
    [
        ("link.send(pack(NEWADDR, ACK, bytes(8))), list(receive())", "ENOTSUP", True),
        ("dump(GETNEIGH)", "ENOTSUP", True),
        ("link.bind((0, 1))", "ENOTSUP", True),
        ("link.setsockopt(270, 1, 1)", "ENOTSUP", True),
        ("link.sendto(pack(GETLINK, DUMP, bytes(4)), (os.getpid(), 0))", "ENOTSUP", True),
        ("socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 4)", "EPROTONOSUPPORT", True),
        ("link.send(pack(GETLINK, 0, struct.pack('4xi8x', 3))), list(receive())", "ENODEV", False),
        ("link.send(pack(GETLINK, 0, b'')), list(receive())", "EINVAL", False),
        ("link.send(pack(GETLINK, DUMP, bytes(4))[:-1]), link.recv(99, socket.MSG_DONTWAIT)", "EAGAIN", False),
    ],
)
def test_other_requests_fail(script, call, error, is_noted):
    record = run_client(script, f"try:\n    {call}\nexcept OSError as error:\n    print(error.errno == errno.{error})")
    assert printed(record) == ["True"]
    assert ("netlink" in repr(record.errors)) == is_noted


@pytest.mark.nightly
def test_ip_shows_the_hosts_network(script):
    ip = shutil.which("ip", path="/usr/sbin:/usr/bin:/sbin:/bin") or pytest.skip("iproute2 is not installed")
    record = play({"a": script(f"#!/bin/sh -e\n{ip} -brief addr\n{ip} route\n{ip} route show default dev eth0", "start.sh")})
    assert [" ".join(line.split()) for line in printed(record)] == [
        "lo UNKNOWN 127.0.0.1/8 ::1/128",
        "eth0 UP 10.0.0.1/8 fd00::1/64",
        "default dev eth0 scope link src 10.0.0.1",
        "10.0.0.0/8 dev eth0 proto kernel scope link src 10.0.0.1",
        "default scope link src 10.0.0.1",
    ]
    assert not record.errors


@pytest.mark.nightly
def test_ss_shows_only_the_hosts_own_ports(script):
    ss = shutil.which("ss", path="/usr/sbin:/usr/bin:/sbin:/bin") or pytest.skip("iproute2 is not installed")
    source = f"""
        import os, socket
        port = ord(socket.gethostname())
        with socket.create_server(("0.0.0.0", port)), socket.create_server(("::1", port), family=socket.AF_INET6):
            os.system("{ss} -Hltnp")
        os.system("{ss} -Hltn")
    """
    record = play({"a": script(source), "b": script(source)})
    assert [line.split()[3] for line in printed(record, "a")] == ["0.0.0.0:97", "[::1]:97"]
    assert all("pid=" in line for line in printed(record))
    assert {error.handling.value for error in record.errors} == {"differs"}
