"""A scenario declares its date and its jobs, so that nothing is guessed."""
# ruff: noqa: RUF012

import ssl
import time
from contextlib import suppress
from datetime import UTC, datetime, timedelta

import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from killpoint import Cluster, PropertyFailedError, Scenario, faults, operation
from killpoint.cli import main

START = datetime(2031, 3, 1, 11, 17, 23, tzinfo=UTC)


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KILLPOINT_SHRINKING", "0")


def shake_after(path, seconds):
    key, name = ed25519.Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=api")
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, START, START + timedelta(seconds=100))
    certificate = builder.add_extension(x509.BasicConstraints(True, None), True).sign(key, None)
    path.write_bytes(certificate.public_bytes(Encoding.PEM) + key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(path)
    client.load_verify_locations(path)

    def program(host):
        time.sleep(seconds)
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        for end in [client.wrap_bio(down, up, server_hostname="api"), server.wrap_bio(up, down, server_side=True)] * 3:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
        host.observe(year=datetime.now(UTC).year)
        host.receive()

    with Cluster(type("Api", (Scenario,), {"hosts": {"a": program}, "wall_clock_start": START})) as cluster:
        cluster.advance(seconds + 1)
        assert cluster.find(year=2031)


def test_a_certificate_is_valid_on_the_declared_date(tmp_path):
    shake_after(tmp_path / "leaf", 50)


def test_it_expires_in_virtual_time(tmp_path):
    with pytest.raises(PropertyFailedError, match=r"has\s+expired"):
        shake_after(tmp_path / "leaf", 150)


async def nothing(_host):
    pass


async def serve(host):
    while True:
        (await host.receive()).reply(1)


async def migrate(_host):
    await trio.sleep(5)


class Migration(Scenario):
    hosts = {"job": nothing, "web": serve}
    versions = {"v2": {"job": migrate, "web": serve}}
    release_jobs = ["job"]
    tolerates = 1
    recovery_time = 30
    faults = faults.rolling_restarts()

    @operation()
    async def read(self, client):
        return await client.request("web", None, timeout=1.0)


class JobLooksLikeAService(Migration):
    versions = {"v2": {"job": serve, "web": serve}}


@pytest.mark.parametrize(("name", "code"), [("Migration", 0), ("JobLooksLikeAService", 2)])
def test_a_declared_job_must_return(capsys, name, code):
    assert main(["explore", f"{__file__}:{name}", "--examples=3", "--seed=1", "--jobs=1"]) == code
    assert code == 0 or "Returns" in capsys.readouterr().out
