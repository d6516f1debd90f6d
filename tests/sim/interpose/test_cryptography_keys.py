"""The keys that hosts generate with `cryptography` repeat from the seed, and all other keys are real."""

import json
import socket
import threading
import time

import generated_keys
import pytest
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from killpoint import Scenario, app
from killpoint.properties import Observe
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
