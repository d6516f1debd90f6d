"""A certificate is judged by the clock that has dated it: the host's, or the real one."""

import ssl
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from killpoint import Cluster, PropertyFailedError, Scenario

DAY = timedelta(days=1)
START = datetime(2026, 1, 1, tzinfo=UTC)
NOW = datetime.now(UTC).replace(minute=17, second=23)  # never a round date


def create_contexts(path, start, end):
    key, name = ed25519.Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=api")
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), start, end)
    certificate = builder.add_extension(x509.BasicConstraints(True, None), True).sign(key, None)
    path.write_bytes(certificate.public_bytes(Encoding.PEM) + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(path)
    client.load_verify_locations(path)
    return server, client


def shake(server, client):
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [client.wrap_bio(down, up, server_hostname="api"), server.wrap_bio(up, down, server_side=True)]
    for end in ends * 3:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()


def shake_after(contexts, days):
    def program(host):
        time.sleep(days * 86_400)
        shake(*contexts)
        host.observe(phase="connected")
        host.receive()

    with Cluster(type("Api", (Scenario,), {"hosts": {"a": program}})) as cluster:
        cluster.advance(days * 86_400 + 1)
        assert cluster.find(phase="connected")


@pytest.mark.parametrize(
    ("start", "end", "days"),
    [(NOW - DAY, NOW + 2 * DAY, 0), (NOW - DAY, NOW + 2 * DAY, 90), (START, datetime(2026, 3, 1, tzinfo=UTC), 30)],
    ids=["fresh", "fresh-later", "dated-for-the-host"],
)
def test_a_valid_certificate_is_accepted(tmp_path, start, end, days):
    shake_after(create_contexts(tmp_path / "leaf", start, end), days)


@pytest.mark.parametrize(
    ("start", "end", "days", "error"),
    [
        (NOW - 3 * DAY, NOW - DAY, 0, "has expired"),
        (datetime(2000, 1, 1, tzinfo=UTC), NOW - DAY, 0, "has expired"),
        (NOW + 2 * DAY, NOW + 3 * DAY, 0, "not yet valid"),
        (START, datetime(2026, 3, 1, tzinfo=UTC), 90, "has expired"),
    ],
    ids=["expired", "backdated-and-expired", "early", "never-renewed"],
)
def test_an_invalid_certificate_fails(tmp_path, monkeypatch, start, end, days, error):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(PropertyFailedError, match=error.replace(" ", r"\s+")):
        shake_after(create_contexts(tmp_path / "leaf", start, end), days)
