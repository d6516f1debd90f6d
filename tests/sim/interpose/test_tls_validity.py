"""A host judges each certificate and revocation list by its own clock."""

import ssl
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from killpoint import Cluster, Scenario, faults
from killpoint.sim.cpython import openssl

pytestmark = pytest.mark.skipif(not openssl.AVAILABLE, reason="this Python hides OpenSSL's functions")

DAY, SECOND = timedelta(days=1), timedelta(seconds=1)
LONG_AGO, FAR_AHEAD = datetime(2000, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)
NOT_YET_VALID, EXPIRED, LIST_EXPIRED, SELF_SIGNED, REVOKED, WRONG_NAME = 9, 10, 12, 18, 23, 62
START = datetime(2031, 3, 1, tzinfo=UTC)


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
    scenario = type(
        "Hosts", (Scenario,), {"hosts": dict.fromkeys(hosts, lambda host: results.append(program(host))), "wall_clock_start": START}
    )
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

    with Cluster(type("Hosts", (Scenario,), {"hosts": {"a": program}, "wall_clock_start": START})) as cluster:
        cluster.inject(faults.ClockJump(target="a", seconds=days * 86_400))
        cluster.advance(2)
        assert results == [result]


@pytest.mark.parametrize("role", ["server", "client", "root"])
@pytest.mark.parametrize(
    ("start", "end", "result"),
    [
        (START - DAY, START + 2 * DAY, 0),
        (START - 90 * DAY, FAR_AHEAD, 0),
        (START - 30 * DAY, START - DAY, EXPIRED),
        (LONG_AGO, START - DAY, EXPIRED),
        (START + 2 * DAY, FAR_AHEAD, NOT_YET_VALID),
    ],
)
def test_the_dates_of_each_certificate_are_checked(tmp_path, role, start, end, result):
    dates = dict.fromkeys(["server", "client", "root"], (LONG_AGO, FAR_AHEAD)) | {role: (start, end)}
    root = issue(*dates["root"], name="root")
    server, client = create_contexts(store(tmp_path / "server", issue(*dates["server"], issuer=root)), store(tmp_path / "root", root))
    client.load_cert_chain(store(tmp_path / "client", issue(*dates["client"], issuer=root)))
    server.load_verify_locations(tmp_path / "root")
    server.verify_mode = ssl.CERT_REQUIRED
    assert play(lambda _host: shake(server, client)) == [result]


@pytest.mark.parametrize(("days", "is_revoked", "result"), [(2, False, 0), (2, True, REVOKED), (-1, False, LIST_EXPIRED)])
def test_a_revocation_list_applies(tmp_path, days, is_revoked, result):
    root = issue(LONG_AGO, FAR_AHEAD, name="root")
    leaf = issue(START - DAY, FAR_AHEAD, issuer=root)
    builder = x509.CertificateRevocationListBuilder(root[0].subject).last_update(START - 2 * DAY).next_update(START + days * DAY)
    if is_revoked:
        builder = builder.add_revoked_certificate(
            x509.RevokedCertificateBuilder(leaf[0].serial_number).revocation_date(START - DAY).build()
        )
    (tmp_path / "list").write_bytes(builder.sign(root[1], None).public_bytes(Encoding.PEM))
    server, client = create_contexts(store(tmp_path / "leaf", leaf), store(tmp_path / "root", root))
    client.load_verify_locations(tmp_path / "list")
    client.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
    assert play(lambda _host: shake(server, client)) == [result]


def test_a_shared_context_keeps_two_certificates(tmp_path):
    root = issue(LONG_AGO, FAR_AHEAD, name="root")
    server, clients = create_contexts()[0], {}
    for kind, key in (("aRSA", rsa.generate_private_key(65537, 2048)), ("aECDSA", ec.generate_private_key(ec.SECP256R1()))):
        leaf = store(tmp_path / kind, issue(LONG_AGO, FAR_AHEAD, issuer=root, key=key))
        client = clients[leaf] = create_contexts(leaf, store(tmp_path / "root", root))[1]
        client.maximum_version = ssl.TLSVersion.TLSv1_2
        client.set_ciphers(kind)

    def program(host):
        for leaf in clients:
            server.load_cert_chain(leaf)
        return [shake(server, client) for client in clients.values()]

    assert play(program) == [[0, 0]]


def test_a_certificate_in_date_still_needs_trust_and_the_right_name(tmp_path):
    server, client = create_contexts(store(tmp_path / "leaf", issue(START, FAR_AHEAD)))
    assert play(lambda _host: (shake(server, client, "other"), shake(server, create_contexts()[1]))) == [(WRONG_NAME, SELF_SIGNED)]
