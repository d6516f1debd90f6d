"""The keys that hosts generate with `cryptography` repeat from the seed, and all other keys are real."""

import json
import socket
import threading
import time
import warnings
from collections import Counter
from functools import cache

import generated_keys
import pytest
from cryptography.fernet import Fernet
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import dsa, ec, rsa, utils
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from killpoint import Cluster, Scenario, app, operation
from killpoint.properties import Observe
from killpoint.sim.recording import key_watch
from killpoint.sim.schedule import Schedule
from killpoint.sim.session import run


def run_hosts(program, seed=1, names=("n1",), **outsiders):
    settings = {"hosts": dict.fromkeys(names, program), "outsiders": outsiders, "run_for": 1.0}
    record = run(Schedule("keys", seed), type("Keys", (Scenario,), settings))
    assert record.status == "valid", record.verdicts
    return record


def list_observed(record):
    return [event.values for event in record.history if isinstance(event, Observe)]


def assert_all_differ(first, second):
    assert len(first) > 10
    assert [kind for kind in first if first[kind] == second[kind]] == []


async def generate_under_trio(host):
    host.observe(**generated_keys.fingerprint_keys())


def generate_in_thread(host):
    host.observe(**generated_keys.fingerprint_keys())


@pytest.mark.medium
@pytest.mark.parametrize("program", [generate_under_trio, generate_in_thread])
def test_keys_depend_on_the_seed_and_the_host(program):
    first, second = list_observed(run_hosts(program, names=("n1", "n2")))
    assert list_observed(run_hosts(program, names=("n1", "n2"))) == [first, second]
    assert_all_differ(first, second)
    assert_all_differ(first, *list_observed(run_hosts(program, seed=2)))


@pytest.mark.smoke("False")
@pytest.mark.slow
@pytest.mark.parametrize("process", [False, True])
def test_the_keys_of_an_app_repeat(process, request):
    if process:
        request.getfixturevalue("preloaded_library")
    program = app(generated_keys.__file__, process=process)
    first, again, other = (list_observed(run_hosts(program, seed, reader=download_keys))[0] for seed in (1, 1, 2))
    assert first == again
    assert_all_differ(first, other)


def download_keys(host):
    time.sleep(0.5)
    with socket.create_connection(("n1", 8000)) as connection, connection.makefile() as stream:
        host.observe(**json.load(stream))


@pytest.mark.medium
def test_keys_outside_hosts_are_real():
    def generate_after_run():
        run_hosts(generate_under_trio)
        return generated_keys.fingerprint_keys()

    assert_all_differ(generate_after_run(), generate_after_run())


def test_another_thread_gets_real_keys_while_a_host_runs():
    keys = []
    asked, answered = threading.Lock(), threading.Lock()

    def bystander():
        for _ in range(2):
            asked.acquire()
            keys.append(X25519PrivateKey.generate().private_bytes_raw())
            answered.release()

    async def wait_for_bystander(host):
        asked.release()
        answered.acquire()

    asked.acquire()
    answered.acquire()
    thread = threading.Thread(target=bystander, daemon=True)
    thread.start()
    run_hosts(wait_for_bystander)
    run_hosts(wait_for_bystander)
    thread.join()
    assert keys[0] != keys[1]


def test_bad_arguments_raise_the_real_errors():
    async def generate_badly(host):
        with pytest.raises(ValueError, match="public_exponent"):
            rsa.generate_private_key(4, 2048)
        with pytest.raises((TypeError, AttributeError)):
            ec.generate_private_key("P-256")
        host.observe(done=True)

    assert list_observed(run_hosts(generate_badly)) == [{"done": True}]


def sign_in_host(key, message, algorithm, seed=1):
    (observed,) = list_observed(run_hosts(lambda host: host.observe(signature=key.sign(message, algorithm)), seed))
    key.public_key().verify(observed["signature"], message, algorithm)
    return observed["signature"]


@pytest.mark.medium
@pytest.mark.parametrize("kind", ["ecdsa", "prehashed", "without-rfc-6979", "dsa"])
def test_real_keys_never_share_a_nonce_between_messages_or_keys(kind, monkeypatch):
    keys = [ec.generate_private_key(ec.SECP256R1()) for _ in range(2)]
    algorithm = ec.ECDSA(utils.Prehashed(hashes.SHA256()) if kind == "prehashed" else hashes.SHA256())
    if kind == "without-rfc-6979":
        backend = "cryptography.hazmat.backends.openssl.backend.ecdsa_deterministic_supported"
        monkeypatch.setattr(backend, lambda: False, raising=False)
    if kind == "dsa":
        with warnings.catch_warnings(action="ignore"):  # DSA is deprecated
            group = dsa.generate_parameters(1024)
            keys, algorithm = [group.generate_private_key() for _ in range(2)], hashes.SHA256()
    signatures = [sign_in_host(key, message, algorithm) for key in keys for message in (b"a" * 32, b"b" * 32)]
    assert len({utils.decode_dss_signature(each)[0] for each in signatures}) == 4


@pytest.mark.skipif(not hasattr(ec.ECDSA, "deterministic_signing"), reason="this version lacks RFC 6979")
def test_an_ecdsa_nonce_does_not_depend_on_the_seed():
    key = ec.generate_private_key(ec.SECP256R1())
    expected = key.sign(b"text", ec.ECDSA(hashes.SHA256(), deterministic_signing=True))
    assert {sign_in_host(key, b"text", ec.ECDSA(hashes.SHA256()), seed) for seed in (1, 2)} == {expected}


@pytest.mark.medium
@pytest.mark.parametrize("action", ["always", "error"])
@pytest.mark.parametrize("generate", [X25519PrivateKey.generate, lambda: Fernet.generate_key()])  # noqa: PLW0108  # patched in hosts
def test_a_key_that_outlives_its_run_gets_one_warning(generate, action, monkeypatch):
    if isinstance(generate(), bytes) and hasattr(Fernet.generate_key, "__code__"):
        pytest.skip("this version makes Fernet keys from os.urandom, which the warning does not watch")
    monkeypatch.setattr(key_watch, "_reported", set())
    monkeypatch.setattr(key_watch, "_held_runs", Counter())
    get_key = cache(generate)
    with warnings.catch_warnings(record=True, action=action) as caught:
        for _ in range(2):
            get_key.cache_clear()
            run_hosts(lambda _host: get_key())
    assert [(str(each.message).partition(":")[0], each.filename) for each in caught] == [("a seeded key outlives its run", __file__)]


@pytest.mark.smoke
@pytest.mark.medium
def test_keys_that_only_their_run_holds_get_no_warning(recwarn, tmp_path):
    script = tmp_path / "issuer.py"
    script.write_text("import time\nfrom cryptography.fernet import Fernet\nKEY = Fernet.generate_key()\ntime.sleep(99)")

    def serve(host):
        cycle = [X25519PrivateKey.generate()]
        cycle.append(cycle)
        while True:
            secret = Fernet.generate_key()
            host.observe(secret=secret)
            host.receive().reply(secret)

    class Vault(Scenario):
        hosts = {"vault": serve, "issuer": app(str(script))}  # noqa: RUF012

        @operation()
        async def fetch(self, client):
            self.key = X25519PrivateKey.generate()
            return await client.request("vault", "key", timeout=1.0)

    with Cluster(Vault) as cluster:
        cluster.call("fetch")
        cluster.kill("vault")
    assert [str(each) for each in recwarn if each.category is RuntimeWarning] == []
