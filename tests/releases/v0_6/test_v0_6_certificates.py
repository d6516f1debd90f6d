"""Certificates are dated by the real clock, and hosts load them once into shared contexts."""

import ssl
import time
from datetime import UTC, datetime, timedelta
from functools import cache

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from killpoint import Cluster, Scenario

DAY, SECOND = timedelta(days=1), timedelta(seconds=1)
LONG_AGO, FAR_AHEAD = datetime(2000, 1, 1, tzinfo=UTC), datetime(2999, 1, 1, tzinfo=UTC)
NOT_YET_VALID, EXPIRED = 9, 10
NOON = datetime.now(UTC).replace(hour=12, minute=34)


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


@pytest.fixture(scope="module")
def fresh(tmp_path_factory):
    now = datetime.now(UTC)
    return store(tmp_path_factory.mktemp("tls") / "fresh.pem", issue(now, now + 600 * SECOND))


@pytest.mark.killpoint(examples=2)
def test_a_marked_test_accepts_a_new_certificate(fresh):
    assert shake(*create_contexts(fresh)) == 0


def test_a_short_lived_certificate_outlasts_a_long_run(fresh):
    assert play(lambda _host: time.sleep(900) or shake(*create_contexts(fresh)), seconds=901) == [0]


def test_a_new_certificate_still_needs_trust_and_the_right_name(fresh):
    server, client = create_contexts(fresh)
    assert play(lambda _host: (shake(server, client, "other"), shake(server, create_contexts()[1]))) == [(62, 18)]


@pytest.mark.parametrize("role", ["server", "client", "root"])
@pytest.mark.parametrize(
    ("start", "end", "result"),
    [
        (NOON - DAY, NOON + 2 * DAY, 0),
        (NOON - 90 * DAY, FAR_AHEAD, 0),
        (NOON - 30 * DAY, NOON - DAY, EXPIRED),
        (LONG_AGO, NOON - DAY, EXPIRED),
        (NOON + 2 * DAY, FAR_AHEAD, NOT_YET_VALID),
    ],
)
def test_each_certificate_is_checked_at_the_real_date(tmp_path, role, start, end, result):
    dates = dict.fromkeys(["server", "client", "root"], (LONG_AGO, FAR_AHEAD)) | {role: (start, end)}
    root = issue(*dates["root"], name="root")
    server, client = create_contexts(store(tmp_path / "server", issue(*dates["server"], issuer=root)), store(tmp_path / "root", root))
    client.load_cert_chain(store(tmp_path / "client", issue(*dates["client"], issuer=root)))
    server.load_verify_locations(tmp_path / "root")
    server.verify_mode = ssl.CERT_REQUIRED
    assert play(lambda _host: shake(server, client)) == [result]


@pytest.mark.parametrize(("days", "is_revoked", "result"), [(2, False, 0), (2, True, 23), (-1, False, 12)])
def test_a_new_revocation_list_applies(tmp_path, days, is_revoked, result):
    root = issue(LONG_AGO, FAR_AHEAD, name="root")
    leaf = issue(NOON - DAY, FAR_AHEAD, issuer=root)
    builder = x509.CertificateRevocationListBuilder(root[0].subject).last_update(NOON - 2 * DAY).next_update(NOON + days * DAY)
    if is_revoked:
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(leaf[0].serial_number).revocation_date(NOON - DAY).build())
    (tmp_path / "list").write_bytes(builder.sign(root[1], None).public_bytes(Encoding.PEM))
    server, client = create_contexts(store(tmp_path / "leaf", leaf), store(tmp_path / "root", root))
    client.load_verify_locations(tmp_path / "list")
    client.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
    assert play(lambda _host: shake(server, client)) == [result]


@pytest.mark.parametrize("guard", ["cached", "flag", "early_return", "attribute"])
def test_a_context_that_is_loaded_once_serves_all_hosts_and_runs(fresh, guard):
    server, client = create_contexts()
    is_loaded, done = False, []

    def load():
        server.load_cert_chain(fresh)
        client.load_verify_locations(fresh)

    @cache
    def cached():
        load()

    def flag():
        nonlocal is_loaded
        if not is_loaded:
            load()
            is_loaded = True

    def early_return():
        if done:
            return
        done.append(True)
        load()

    def attribute():
        if not getattr(server, "is_loaded", False):
            load()
            server.is_loaded = True

    prepare = {each.__name__: each for each in (cached, flag, early_return, attribute)}[guard]
    for _ in range(2):
        assert play(lambda _host: prepare() or shake(server, client), "ab") == [0, 0]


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


@cache
def create_key():
    return ed25519.Ed25519PrivateKey.generate()


@pytest.mark.filterwarnings("error")
def test_a_cached_key_passes_when_warnings_are_errors():
    assert play(lambda _host: len(create_key().sign(b"token"))) == [64]
