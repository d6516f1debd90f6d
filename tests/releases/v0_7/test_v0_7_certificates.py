"""Certificates are dated by the host's clock, and each process has its own additions to a shared context."""

import ssl
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from killpoint import Cluster, Scenario, faults

DAY, SECOND = timedelta(days=1), timedelta(seconds=1)
LONG_AGO, FAR_AHEAD = datetime(2000, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)
NOT_YET_VALID, EXPIRED = 9, 10
START = datetime(2026, 1, 1, tzinfo=UTC)


def issue(start, end, *, issuer=None, name="api", key=None):
    key = key or ed25519.Ed25519PrivateKey.generate()
    subject = x509.Name.from_rfc4514_string(f"CN={name}")
    builder = x509.CertificateBuilder(issuer[0].subject if issuer else subject, subject, key.public_key(), x509.random_serial_number())
    builder = builder.not_valid_before(start).not_valid_after(end).add_extension(x509.BasicConstraints(issuer is None, None), True)
    return builder.sign(issuer[1] if issuer else key, None), key


def store(path, pair):
    path.write_bytes(pair[0].public_bytes(Encoding.PEM) + pair[1].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return path


def create_contexts(leaf=None, root=None):
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if leaf:
        server.load_cert_chain(leaf)
        client.load_verify_locations(root or leaf)
    return server, client


def shake(server, client, name="api"):
    """Return 0, OpenSSL's code for a rejected certificate, or -1 for another error."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [client.wrap_bio(down, up, server_hostname=name), server.wrap_bio(up, down, server_side=True)]
    for end in ends * 3:
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            return getattr(error, "verify_code", -1)
    return 0


def play(program, hosts="a", seconds=1):
    results = []

    scenario = type("Hosts", (Scenario,), {"hosts": dict.fromkeys(hosts, lambda host: results.append(program(host)))})
    with Cluster(scenario) as cluster:
        cluster.advance(seconds)
        return list(results)  # the recovery phase starts the programs again


def shake_twice(path, wait):
    contexts = create_contexts(path)
    first = shake(*contexts)
    time.sleep(wait.total_seconds() + 1)
    return first, shake(*contexts)


@pytest.mark.parametrize("wait", [5 * SECOND, 1.5 * DAY, 90 * DAY])
def test_a_certificate_begins_and_ends_in_virtual_time(tmp_path, wait):
    for start, end, results in (
        (START, START + wait, (0, EXPIRED)),
        (LONG_AGO, START + wait, (0, EXPIRED)),
        (START + wait, FAR_AHEAD, (NOT_YET_VALID, 0)),
    ):
        store(tmp_path / "leaf", issue(start, end))
        assert play(lambda _host: shake_twice(tmp_path / "leaf", wait), seconds=wait.total_seconds() + 2) == [results]


def test_a_host_dates_its_own_certificates():
    def program(host):
        time.sleep(1234)
        now = datetime.now(UTC)
        ending = shake_twice(store(Path("/leaf"), issue(LONG_AGO, now + DAY)), DAY)
        return ending, shake_twice(store(Path("/leaf"), issue(now + 2 * DAY, FAR_AHEAD)), DAY)

    assert play(program, seconds=200_000) == [((0, EXPIRED), (NOT_YET_VALID, 0))]


@pytest.mark.parametrize(("days", "result"), [(-2, NOT_YET_VALID), (2, 0), (400, EXPIRED)])
def test_a_clock_fault_decides(tmp_path, days, result):
    contexts, results = create_contexts(store(tmp_path / "leaf", issue(START, START + 365 * DAY))), []

    def program(host):
        time.sleep(1)
        results.append(shake(*contexts))

    with Cluster(type("Hosts", (Scenario,), {"hosts": {"a": program}})) as cluster:
        cluster.inject(faults.ClockJump(target="a", seconds=days * 86_400))
        cluster.advance(2)
        assert results == [result]


def test_a_host_that_forgets_to_load_gets_nothing_from_other_hosts_or_runs(tmp_path):
    leaf = store(tmp_path / "leaf", issue(LONG_AGO, FAR_AHEAD))
    server, client = create_contexts()

    class Service:
        is_loaded = False

        def load(self, name):
            if not self.is_loaded:
                self.is_loaded = True
                if name != "b":
                    server.load_cert_chain(leaf)
                if name != "c":
                    client.load_verify_locations(leaf)

    def program(host):
        Service().load(host.name)
        return host.name, shake(server, client)

    for _ in range(2):
        assert dict(play(program, "abc")) == {"a": 0, "b": -1, "c": 18}
