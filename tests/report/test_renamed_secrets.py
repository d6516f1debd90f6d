"""What a program stores under a secret's name is masked under every other name, and its ordinary values stay readable."""

import json
import sys
from hashlib import sha256

import pytest

from killpoint import Cluster, Scenario, app
from killpoint.properties._secrets import masking
from killpoint.report.value_secrets import note_value_secrets

AS_PROCESS = pytest.param(True, marks=[pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs process hosts")])
PROGRAM = """
import configparser, json, types
from collections import namedtuple
from hashlib import sha256
from urllib.parse import urlsplit

make = lambda number: "x" + sha256(bytes([number])).hexdigest()[:20]  # not a traced call

def use(first, second=None):
    return None

def read_settings():
    return {"db": {"user": "accounting-7", "password": make(0)}}

SETTINGS = {"api_key": make(10)}

class Pair:
    def __init__(self, left):
        self.left = left

class Vault:
    def __init__(self):
        self.credentials = "accounts", make(1)
        self.api_keys = {"north": [make(2)], make(3): "owner"}
        self.secret = Pair(make(4))
        self.password_by_user = {"user": make(5)}
        self.login = namedtuple("Login", "user passwords")("ann", {make(6)})

    def work(self):
        use(read_settings()["db"]["user"], read_settings()["db"]["password"])
        use(self.credentials[1], self.api_keys["north"][0])
        use(list(self.api_keys), self.secret.left)
        use(*self.password_by_user.values(), *self.login.passwords)
        one = json.loads('{"password": "%s"}' % make(7))["password"]
        two = dict.fromkeys(["secret"], make(8)).get("secret")
        three = urlsplit("//ann:" + make(9) + "@db").password
        weak = dict.fromkeys(["password"], "hsifdrows"[::-1])["password"]
        use([one, two], [three, weak])
        use(SETTINGS["api_key"])
        raise KeyError("end")

Vault().work()
"""
SECRETS = ["x" + sha256(bytes([number])).hexdigest()[:20] for number in range(11)]


@pytest.fixture(autouse=True)
def _forget_secrets(monkeypatch):
    monkeypatch.setenv(masking.VARIABLE, "0")
    monkeypatch.setattr(masking, "_secrets", masking._Secrets())


def crash(folder, program, *, process=False):
    (folder / "main.py").write_text(program)
    scenario = type("Shop", (Scenario,), {"hosts": {"shop": app(folder / "main.py", process=process)}, "run_for": 1.0})
    with Cluster(scenario, check=False) as cluster:
        cluster.advance(1.0)
        return cluster.finish()


@pytest.mark.medium
@pytest.mark.parametrize("process", [False, AS_PROCESS])
@pytest.mark.parametrize("question", [("calls", "use"), ("calls",), ("lines", "work")], ids=" ".join)
def test_no_answer_shows_a_secret_under_another_name(tmp_path, question, process):
    run = crash(tmp_path, PROGRAM, process=process)
    table = run.ask(*question, full=True)
    text = str(table) + table._repr_html_()
    assert [number for number, secret in enumerate(SECRETS) if secret[:8] in text] == []
    assert "swordfish" not in text
    assert "accounting-7" in text or question[0] == "lines"


@pytest.mark.medium
def test_no_view_of_a_failure_shows_a_secret_under_another_name(tmp_path):
    run = crash(tmp_path, PROGRAM)
    explanation = run.explain()
    text = str(explanation) + explanation._repr_html_() + run._repr_html_() + run.timeline()._repr_html_()
    assert "SETTINGS=" in text
    assert [secret for secret in [*SECRETS, "swordfish"] if secret[:8] in text] == []


LARGE = """
from hashlib import sha256
make = lambda number: "x" + sha256(bytes([number])).hexdigest()[:20]

def use(first):
    return None

def work():
    api_keys = [""] * 150 + [make(0)]
    settings = dict.fromkeys(range(5000)) | {"db": dict.fromkeys(range(5000)) | dict.fromkeys(["password"], make(1))}
    use(api_keys[150])
    use(settings["db"]["password"])

work()
"""


@pytest.mark.medium
@pytest.mark.parametrize("process", [False, AS_PROCESS])
def test_a_secret_far_inside_a_container_is_masked(tmp_path, process):
    text = str(crash(tmp_path, LARGE, process=process).ask("calls", "use", full=True))
    assert text.count("first=") == 2
    assert [secret for secret in SECRETS if secret[:8] in text] == []


def test_the_public_fields_of_a_credential_stay_readable():
    value = {"credentials": {"c-1": {"id": "urn:cred:4f2a9b", "issuer": "did:web:city.example", "proof": SECRETS[0]}}, "keys": ["k-000001"]}
    note_value_secrets(value)
    assert json.loads(masking.mask(json.dumps(value["credentials"]["c-1"]))) == {
        **value["credentials"]["c-1"],
        "proof": masking.mask(SECRETS[0]),
    }
    assert masking.mask(SECRETS[0]).startswith("***")
    assert masking.mask("k-000001") == "k-000001"


def test_a_weak_secret_is_masked_only_as_a_whole_string():
    note_value_secrets({"passwords": ["swordfish"]})
    assert "swordfish" not in masking.mask("word='swordfish'")
    assert masking.mask("a swordfish, or 'swordfishes'") == "a swordfish, or 'swordfishes'"
