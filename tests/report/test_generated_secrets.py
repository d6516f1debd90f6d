"""No output shows a generated secret, in any encoding or wrapper."""

import base64
import json
import os
import random
import re
import string
import subprocess
import sys
from urllib.parse import quote, quote_plus

import pytest

from killpoint import Cluster, Scenario, app
from killpoint.explore.explain.changes.places import Layouts
from killpoint.explore.explain.changes.snapshots import Copier, describe_change, format_snapshot
from killpoint.properties._secrets import masking
from killpoint.properties._secrets.masking import mask, mask_fragment, note_file, note_settings
from killpoint.report.formatting import clean, short
from killpoint.sim.processes.guest.killpoint_values import Values

AS_PROCESS = pytest.param(True, marks=[pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs process hosts")])
ENCODINGS = {
    "base64": lambda data: base64.b64encode(data).decode(),
    "base64url": lambda data: "id-" + base64.urlsafe_b64encode(data).decode().rstrip("="),
    "mime": lambda data: base64.encodebytes(b"." * 48 + data).decode(),
    "mime-literal": lambda data: repr(base64.encodebytes(b"." * 48 + data).replace(b"\n", b"\r\n")),
    "base64-in-url": lambda data: quote(base64.b64encode(data), safe=""),
    "base64-twice": lambda data: base64.b64encode(base64.b64encode(data)).decode(),
    "json-in-base64": lambda data: base64.b64encode(json.dumps([data.decode()]).encode()).decode(),
    "json-in-json": lambda data: json.dumps(json.dumps(data.decode())),
    "json-in-bytes": lambda data: repr(json.dumps(data.decode()).encode()),
    "hex": bytes.hex,
    "upper-hex": lambda data: "A" + data.hex().upper(),
    "url": quote,
    "form": quote_plus,
    "sql": lambda data: data.decode().replace("'", "''"),
    "bytes": lambda data: repr(data + b'"'),
}


@pytest.fixture(autouse=True)
def _forget_secrets(monkeypatch):
    monkeypatch.setenv(masking.VARIABLE, "0")
    monkeypatch.setattr(masking, "_secrets", masking._Secrets())


def generate(seed, size=18, alphabet=string.ascii_letters + string.digits):
    return "".join(random.Random(seed).choices(alphabet, k=size))


def find_leaks(text, secret):
    """Return the text around any six bytes of a secret, whether plain, in hexadecimal or in base64."""
    pieces = [secret[start : start + 6].encode() for start in range(len(secret) - 5)]
    spellings = [
        form for each in pieces for form in (each.decode(), each.hex(), each.hex().upper(), each.hex(" "), ENCODINGS["base64"](each))
    ]
    return [text[max(place - 70, 0) : place + 30] for place in map(text.find, spellings) if place >= 0][:1]


@pytest.mark.parametrize("name", ENCODINGS)
def test_a_secret_is_masked_at_each_alignment(name):
    for size in range(8, 20):
        secret = generate(size, size, "abcXYZ019 +/?>~'\"\\&\u00e4")
        note_settings({"PASSWORD": secret})
        for before in range(3):
            text = ENCODINGS[name](f"{'.' * before}{secret}\0end".encode())
            masked = mask(text)
            assert mask(secret) in masked
            assert len(masked.replace(mask(secret), "")) <= len(text) - size
            assert mask(masked) == masked


@pytest.mark.parametrize("before", range(3))
def test_no_cut_reveals_an_encoded_secret(before):
    secret = generate(0)
    note_settings({"PASSWORD": secret})
    text = ENCODINGS["base64"](f"{'.' * (21 + before)}{secret}{'.' * 21}".encode())
    for cut in range(25, 60):
        assert not find_leaks(" ".join([clean(text, cut), short(text, cut), mask_fragment(text[:cut]), mask_fragment(text[cut:])]), secret)


def test_a_secret_is_recognized_inside_base64_in_a_mail_login_and_in_a_file():
    named, login, stored = map(generate, range(3))
    encode = ENCODINGS["base64"]
    assert not find_leaks(mask(encode(json.dumps({"password": named}).encode())), named)
    assert not find_leaks(mask("AUTH PLAIN " + encode(f"\0ann\0{login}".encode())), login)
    note_file("/run/secrets/db", f"{stored}\n".encode())
    assert not find_leaks(mask(stored), stored)
    ordinary = f"250 AUTH PLAIN XOAUTH2 {encode(b'order 17 was shipped')} 3fa91c023fa91c02 /a%20b/orders"
    assert mask(ordinary) == ordinary


WRAPPERS = """
import attrs, dataclasses, pydantic

@dataclasses.dataclass
class Data:
    word: object = dataclasses.field(repr=False)
    user: str = "ann"

@attrs.define
class Slotted:
    word: str = attrs.field(repr=False)

class Model(pydantic.BaseModel):
    word: str = pydantic.Field(repr=False)

class Box:
    def __init__(self, word):
        self.word = word
    def __repr__(self):
        return "Box(...)"

class Login:
    def __init__(self, word):
        self.user, self.word = "ann", word
    def __repr__(self):
        return f"Login({self.user}, <redacted>)"

class Text(str):
    def __repr__(self):
        return "'****'"

WRAP = [pydantic.SecretStr, lambda word: pydantic.SecretBytes(word.encode()), Data, lambda word: Data([word]), Slotted]
WRAP += [lambda word: Model(word=word), Box, Login, Text]
"""


@pytest.mark.medium
@pytest.mark.parametrize("secret", ["otters", generate(0)])
def test_both_tracers_hide_the_content_that_a_repr_hides(secret):
    pytest.importorskip("pydantic")
    names = {"__name__": __name__}
    exec(WRAPPERS, names)
    copy, in_process = Copier(Layouts()).copy, Values(is_full=True, on_hidden=masking.note_hidden)
    for wrap in names["WRAP"]:
        masking._secrets.seen.clear()
        value = wrap(secret)
        texts = format_snapshot(copy([value]), 500), describe_change("x", copy(wrap("")), copy(value)), in_process.format(value)
        assert not find_leaks(" ".join(texts), secret)
    assert "'ann'" in format_snapshot(copy(names["Login"](secret)))
    masking.show_secrets()
    assert all(secret in format_snapshot(copy(wrap(secret)), 500) for wrap in names["WRAP"])


def test_a_short_repr_does_not_hide_the_state_of_a_server():
    class Server:
        def __init__(self):
            self.name, self.role = "n1", "follower"

        def __repr__(self):
            return f"Server({self.name})"

    assert "role='follower'" in format_snapshot(Copier(Layouts()).copy(Server()))


APP = """
import base64, json, os, pickle, socket, time
from wrappers import WRAP

def use(value):
    global last
    last = value
    return value

def send(data):
    with socket.create_connection(("sink", 80)) as connection:
        connection.sendall(data)
    with open("journal", "ab") as file:
        file.write(data)

def main():
    for number, wrap in enumerate(WRAP):
        use(wrap(os.environ[f"WORD{number}"]))
    settings = WRAP[2](None, WRAP[0](os.environ["WORD9"]))
    use(settings.user.get_secret_value())
    time.sleep(0.1)
    texts = []
    for before in range(3):
        data = b"." * before + os.environ["SHOP_KEY"].encode() + b"."
        texts += [base64.b64encode(data), base64.b64encode(json.dumps([data.decode()]).encode()), data.hex().upper().encode()]
    for text in texts:
        print(use(text))
        send(text + b"\\n")
    send(pickle.dumps(["login", data]))
    send(b"\\x92\\xa5login" + bytes([0xA0 + len(data)]) + data)
    send(b"\\xff\\xfe" + data + b"\\xff")
    raise RuntimeError(texts)

main()
"""
SCENARIO = """
import socket
from killpoint import Scenario, app

def sink(host):
    listener = socket.create_server(("", 80))
    while True:
        listener.accept()[0].recv(999)

class Shop(Scenario):
    hosts = {"sink": sink, "shop": app("shop.py", env=dict(line.split() for line in open("values")), process=%s)}
    run_for = 3.0
"""
OUTPUTS = """
import os, pathlib, killpoint
from killpoint.cli import main
from killpoint.properties._secrets import masking

def call(command):
    masking._secrets.seen.clear()  # as in a new process
    print("$", command)
    assert main(command.split()) in (0, 1), command

pathlib.Path("s.json").write_text('{"format": "killpoint.schedule/1", "scenario": "scenario.py:Shop", "seed": 1}')
call("replay s.json --verbose --html page.html")
call("replay s.json --json")
for question in ("calls use", "calls main", "lines use", "writes journal", "errors", "traffic", *os.environ["MORE"].splitlines()):
    call(f"ask s.json {question}")
    call(f"ask s.json {question} --full --json")
run = killpoint.load("s.json")
run.save("saved.json")
for view in (run, run.explain(), run.timeline(), run.trace, run.verdicts, run.at(0.05), run.ask("calls", "use")):
    print(view, view._repr_html_())
"""


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["app", "process"])
def test_no_output_has_an_encoded_or_wrapped_secret(tmp_path, kind):
    pytest.importorskip("pydantic")
    secrets = {name: generate(name) for name in ["SHOP_KEY", *(f"WORD{number}" for number in range(10))]}
    values = "".join(f"{name} {secret}\n" for name, secret in secrets.items())
    for name, text in {"shop.py": APP, "wrappers.py": WRAPPERS, "scenario.py": SCENARIO % (kind == "process"), "values": values}.items():
        (tmp_path / name).write_text(text)
    environment = os.environ | {"PYTHONHASHSEED": "0", "MORE": "writes last" if kind == "app" else ""}
    ended = subprocess.run([sys.executable, "-c", OUTPUTS], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    assert "RuntimeError" in ended.stdout
    outputs = [*ended.stdout.split("\n$ "), ended.stderr, (tmp_path / "page.html").read_text(), (tmp_path / "saved.json").read_text()]
    outputs += [base64.b64decode(image).decode() for image in re.findall(r'svg\+xml;base64,([^"]+)', ended.stdout)]
    leaks = [
        f"{name} in {text[:40]!r}: {leak!r}" for name, secret in secrets.items() for text in outputs for leak in find_leaks(text, secret)
    ]
    assert not leaks, "\n".join(leaks)


@pytest.mark.parametrize("folder", ["Path()", "Path(__file__).parent"])
@pytest.mark.parametrize("process", [False, AS_PROCESS])
def test_a_secret_file_of_the_project_is_masked(tmp_path, folder, process):
    project = tmp_path / "secrets" / "shop"
    (project / "secrets").mkdir(parents=True)
    files = {name: generate(name) for name in ("secrets/db", "db_password", "build")}
    for name, content in files.items():
        (project / name).write_text(content)
    (project / "shop.py").write_text(f"from pathlib import Path\nfor name in {list(files)}: ({folder} / name).read_text()")
    with Cluster(type("Shop", (Scenario,), {"hosts": {"a": app(project / "shop.py", process=process)}})) as cluster:
        cluster.advance(1)
    assert [name for name, content in files.items() if content in mask(content)] == ["build"]
