"""Secrets are masked in every output, and ordinary values are not.  All secrets here are made up."""

import base64
import json
import os
import re
import subprocess
import sys
from types import SimpleNamespace
from urllib.parse import quote

import pytest

import killpoint
from killpoint.explore.findings.finding import format_saved_notice
from killpoint.properties._secrets import masking
from killpoint.properties._secrets.masking import mask, mask_bytes, mask_document, note_arguments, note_settings
from killpoint.properties.history import render
from killpoint.pytest_plugin import masked_reports
from killpoint.report.formatting import clean, short
from killpoint.report.run_secrets import note_run_secrets
from killpoint.sim.session import run

SECRET = "zq7-invented-x9w4"
LABEL = re.compile(r"\*\*\*[0-9a-f]{4}")


@pytest.fixture(autouse=True)
def _forget_secrets(monkeypatch):
    monkeypatch.setenv(masking.VARIABLE, "0")
    monkeypatch.setattr(masking, "_secrets", masking._Secrets())


@pytest.mark.parametrize(
    "template",
    [
        "redis://:{}@cache:6379/0",
        "b'GET / HTTP/1.1\\r\\nAuthorization: Bearer {}\\r\\nHost: web'",
        "X-Api-Key: {}\r\n",
        "Cookie: theme=dark; sid={}",
        "[(b'authorization', b'Token {}')]",
        "GET /a?access_token={}&page=2",
        '"clientSecret": "{}"',
        '\\"password\\": \\"{}\\"',
        "config['API_KEY'] = '{}'",
        "self.token None -> '{}'",
        "Login(user='ann', password='{}')",
        "serve --password {} --port 80",
        'password: str = "{}"',
        "if self.token != '{}':",
        "assert password == {}",
        'SET app/password "{}"',
        "on c1's password: {}",
        "on c1's login password: {} is wrong",
        "on c1's token: `password == '{}'` is false",
        "on c1's token: self.password None -> '{}'",
    ],
)
def test_a_named_secret_gets_the_same_label_everywhere(template):
    masked = mask(template.format(SECRET))
    assert LABEL.fullmatch(mask(SECRET))
    assert masked == template.format(mask(SECRET)) == mask(masked)


@pytest.mark.parametrize(
    "text",
    [
        "write(key='k1', token=33) token='worker-1:1700000000' fencing_token='a81f-77c2-9b3e-11'",
        "DEBUG=1 http://web:8000/users/ann@example.org orders-high-priority lock:orders postgres 8000",
        'password = request.form["password"]',
        "connect(user=user, password=password, api_key=self.api_key)",
        'headers = {"Authorization": "Bearer " + key, "api_key": f"{key}"}',
        'dsn = "password=" + password + " host=db"',
        "columns = ('password', 'email')",
        "password=None; a Bearer token is missing; Basic authentication; bad password: try again",
        "def check(authorization: str, password: str):",
        "tests/test_secret::test_a1 session_token=17",
        "    password=password,",
        "GET http://auth:8000/users/1234",
        "task-1234567890123 disk-stall-on-leader",
        'POST http://issuer/token?grant_type=refresh_token "HTTP/1.1 200 OK"',
        "   3  0.201 s  issuer  on c1's token: `message.body == 'rotate'` is false",
        "on c1's token: sends c1 0.2",
        "on c1's password: count 1 -> 2",
        "after c1's password: retries2 1 -> 2",
        "on c1's refresh token: sessions_by_user2 gains [1]",
        "`password == expected` is false",
        "token = self.store2.load(); secret = self.s3_secret",
        "if token == other: pass",
        "if password != password2:",
        "self.token = token; self.password=password",
        "return make(token=token, a=f(x),password=password)",
        "authorization: Annotated[str, Header()], password: str|None",
        'password = "-".join(parts)',
        "['django.contrib.auth', 'library_catalogue', 'rest_framework.authtoken', 'billing_invoices_app']",
        'JOIN "b" ON ("a"."token" = "granted_to_members"."id" AND "a"."password" = "former_passwords_2"."hash")',
    ],
)
def test_ordinary_values_and_source_lines_stay_readable(text):
    settings = {"DEBUG": "1", "PORT": "8000", "QUEUE": "orders-high-priority", "LOCK_KEY": "lock:orders", "DB_PASSWORD": "postgres"}
    note_settings(settings, from_file=True)
    assert mask(text) == text


@pytest.mark.parametrize(
    "text", ["password: `hunter22`", "password: hunter22 failed -> retry", "password = hunter22", "on c1's password: hunter22 is wrong"]
)
def test_a_secret_that_resembles_code_is_masked(text):
    assert "hunter22" not in mask(text)


@pytest.mark.parametrize(
    "template",
    [
        "('db.password', '{}')",
        "('token', '{}')",
        '"token" = "{}"',
        """WHERE "a"."token" = '{}'""",
        "['app.auth', '{}x9k2m7q']",
        "('api.token', '{}')",
        "('http.auth', '{}')",
        "('http.auth', 'staging.{}')",
        "('put', 'db.credentials', '{}')",
        "('config.set', 'http.auth', '{}')",
        "['mset', 'db.host', 'localhost', 'db.credentials', '{}']",
        "['http.auth', 'staging.{}']",
        "put('db.credentials', '{}', 5)",
        "put('my-app.credentials', '{}')",
        '["smtp.auth", "{}"]',
        "['auth', 'admin.{}']",
        "['git', 'config', 'http.auth', '{}']",
        "[('db.user', 'bob'), ('db.credentials', '{}', 5)]",
        "('token', 'staging.{}')",
        "set('db.password', '{}.old')",
        "['config', 'forge.token', '{}', '-v']",
        '"users"."password" = "{}"',
    ],
)
def test_a_setting_or_a_literal_that_resembles_a_module_or_a_column_is_masked(template):
    assert "correct_horse" not in mask(template.format("correct_horse_battery_staple"))


def test_the_location_of_a_secret_stays_readable():
    folder, key = "/builds/runner/shop/shop", "/zq7/Invented/x9w4"
    note_settings({"APP_CREDENTIALS": f"{folder}/key.json", "AUTH_SERVICE": "http://login:80", "AUTH_ADDR": "login:90", "API_KEY": key})
    text = f"killpoint replay {folder}/failure.json http://login:80/users login:90"
    assert mask(text) == text
    assert LABEL.fullmatch(mask(key))


def test_a_plain_word_is_masked_only_beside_its_name():
    assert LABEL.sub("*", mask("user=ann, password=leader; the leader")) == "user=ann, password=*; the leader"


def test_different_secrets_get_different_labels():
    assert len(set(LABEL.findall(mask("password 'one' -> 'two'")))) == 2


def test_a_setting_is_masked_in_each_spelling():
    secret = 'p\u00e4ss "w/rd\\7'
    note_settings({"SHOP_KEY": secret})
    data = secret.encode()
    for text in (repr(secret), repr(data), json.dumps(secret), quote(secret, safe=""), base64.b64encode(data).decode(), data.hex()):
        assert mask(secret) in mask(text)
    assert mask_bytes(b"\xff" + data) == b"\xff" + mask(secret).encode()


def test_options_and_random_words_of_files_are_secrets():
    note_arguments(["--token", SECRET, "--name", "replica-1"])
    note_settings({"HOOK": "http://chat/hooks/a1b2c3d4e5f6g7h8"}, from_file=True)
    assert LABEL.sub("*", mask(f"{SECRET} replica-1 hooks/a1b2c3d4e5f6g7h8")) == "* replica-1 hooks/*"


def test_no_cut_leaves_part_of_a_secret():
    note_settings({"API_KEY": SECRET})
    for offset in range(80):
        text = "_" * offset + SECRET + "_" * (80 - offset)
        assert not re.search("zq|w4|vent", clean(text, 50) + short(text, 40) + render(text))
    label = mask(SECRET)
    assert render(SECRET.encode()) == repr(label.encode())
    assert mask(f"'{SECRET[:7]}...{SECRET[-7:]}'") == f"'{label}...{label}'"
    assert mask("_" * 391 + SECRET[:9]).endswith(label)


def test_a_document_masks_a_secret_that_is_named_only_later():
    assert mask_document([SECRET, {"password": SECRET, "port": 80}]) == [mask(SECRET), {"password": mask(SECRET), "port": 80}]


def test_the_masked_doubts_of_a_test_are_still_json(request):
    doubts = [{"message": "read failed with 'bad password: '", "remedy": f"check password={SECRET}"}]
    report = SimpleNamespace(longrepr=None, sections=[], user_properties=[("killpoint_doubts", json.dumps(doubts))])
    masked_reports.mask_report(request.node, SimpleNamespace(excinfo=None), report)
    assert json.loads(report.user_properties[0][1]) == [doubts[0] | {"remedy": f"check password={mask(SECRET)}"}]


def test_error_messages_are_masked_until_secrets_are_shown():
    error = killpoint.ScenarioError(f"cannot reach redis://:{SECRET}@cache")
    assert SECRET not in str(error)
    killpoint.show_secrets()
    assert SECRET in str(error)
    killpoint.show_secrets(False)
    assert SECRET not in str(error)


@pytest.mark.medium
def test_the_credentials_of_a_request_are_masked_without_a_trace():
    async def idle(host):
        await host.receive()

    class Shop(killpoint.Scenario):
        hosts = {"web": idle}  # noqa: RUF012

        @killpoint.operation()
        def read(self, client):
            client.http.get("http://web:8000/", headers={"X-Api-Key": SECRET}, auth=("ann", "zq7-password"))

    with killpoint.Cluster(Shop) as cluster:
        with pytest.raises(killpoint.Failed):
            cluster.call("read")
        assert "zq7" not in mask(f"{SECRET} zq7-password")


SERVER = """
import os, socket
key, state = os.environ["SHOP_KEY"], {}
listener = socket.create_server(("", 8000))
while True:
    connection, _ = listener.accept()
    given = connection.recv(999).split()[-1]
    state["padded"] = "_" * 60 + key
    print("got", given, "for", os.environ["DATABASE_URL"])
    raise RuntimeError(f"{given} is not {key}")
"""
SCENARIO = """
import socket
from killpoint import Scenario, app, machine, operation

class Shop(Scenario):
    hosts = {"web": app("server.py", env_file="shop.env")}

    @operation()
    def read(self, client):
        with socket.create_connection(("web", 8000)) as connection:
            connection.sendall(b"GET / HTTP/1.1\\r\\nAuthorization: Bearer zq7-header-1\\r\\n\\r\\n")
            return connection.recv(99)

TestShop = machine(Shop).TestCase

def test_plain():
    key = open("shop.env").read().split()[0][9:]
    print(key)
    assert key == "other"
"""
NOTEBOOK = """
import sys, killpoint
run = killpoint.load(sys.argv[1])
for view in (run, run.explain(), run.timeline(), run.trace, run.verdicts, run.at(0.0)):
    print(view, view._repr_html_())
"""


@pytest.mark.smoke
@pytest.mark.slow
def test_no_output_of_a_failure_has_a_secret_unless_asked(tmp_path):
    (tmp_path / "server.py").write_text(SERVER)
    (tmp_path / "test_shop.py").write_text(SCENARIO)
    (tmp_path / "shop.env").write_text(f"SHOP_KEY={SECRET}\nDATABASE_URL=postgresql://shop:zq7-database@db/shop\n")

    def run(*arguments):
        environment = os.environ | {"PYTEST_ADDOPTS": ""}
        ended = subprocess.run([sys.executable, *arguments], cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        return ended.stdout + ended.stderr

    outputs = [run("-m", "pytest", "-l", "--killpoint-seed=0", "--killpoint-examples=3", "--junitxml=out.xml", "-o", "junit_logging=all")]
    saved = next((tmp_path / ".killpoint").rglob("*.json"))
    replay = "-m", "killpoint", "replay", saved
    outputs += [run(*replay, "--html", "out.html"), run(*replay, "--json"), run("-c", NOTEBOOK + "print('done')", saved)]
    assert outputs[-1].endswith("done\n"), outputs[-1][-999:]
    outputs += [(tmp_path / name).read_text() for name in ("out.xml", "out.html")]
    for output in outputs:
        assert mask(SECRET, "password") in output
        assert not re.findall(".{0,80}zq7.{0,20}", output)
    assert SECRET in run(*replay, "--show-secrets")
    assert SECRET in run("-m", "pytest", "-k", "plain", "--killpoint-show-secrets")


@pytest.mark.parametrize(
    "text",
    [
        'File "/srv/shopapp/shopapp/views.py", line 3',
        "at test_shopapp.py:11 main",
        "pytest tests/test_a.py::test_shopapp --killpoint-replay=shopapp/a.json",
        "Shrink:   killpoint explore shopapp.scenario:Shop --out shopapp",
        "saved in .killpoint/test_shopapp-a525a0ec.unshrunk.json while",
    ],
)
def test_a_password_that_is_the_name_of_the_project_leaves_commands_and_locations_whole(text):
    note_settings({"POSTGRES_PASSWORD": "shopapp"})
    assert mask(text) == text
    assert "shopapp" not in mask("login with shopapp failed for https://web/shopapp/run.py")


def test_a_random_or_named_secret_is_masked_in_a_command_or_a_path():
    note_settings({"MY_SECRET": "q7Zp2Lx9Vt4Rk8", "POSTGRES_PASSWORD": "shopapp"})
    assert "q7Zp" not in mask("GET /hooks/q7Zp2Lx9Vt4Rk8/run.py")
    assert "shopapp" not in mask("killpoint explore a.py:A --dask tcp://ann:shopapp@scheduler:8786")


@pytest.mark.parametrize("prefix", ["", "2026-01-01 INFO key: "])
@pytest.mark.parametrize("headers", [[], ["Proc-Type: 4,ENCRYPTED", ""]])
def test_each_line_of_a_printed_key_is_masked(prefix, headers):
    body = base64.encodebytes(bytes(range(150))).decode().split()
    lines = ["-----BEGIN RSA" + " PRIVATE KEY-----", *headers, *body, "-----END RSA PRIVATE KEY-----", "ready/to/serve/requests"]

    async def print_key(_host):
        for line in lines:
            print(prefix + line)

    scenario = type("Printing", (killpoint.Scenario,), {"hosts": {"a": print_key, "b": print_key}})
    record = run(killpoint.Schedule("printing", 0, ()), scenario)
    note_run_secrets(record)
    shown = "\n".join(mask(line.text) for line in record.logs)
    assert not [line for line in body if line[:12] in shown]
    assert lines[-1] in shown


def test_the_first_notice_of_a_failure_is_masked(monkeypatch, tmp_path):
    monkeypatch.setenv("MY_SECRET", SECRET)

    async def log_in(_host):
        raise PermissionError(f"{SECRET} was refused")

    record = run(killpoint.Schedule("login", 0, ()), type("Login", (killpoint.Scenario,), {"hosts": {"a": log_in}}))
    notice = format_saved_notice(tmp_path / "a.json", record)
    assert "was refused" in notice
    assert SECRET not in notice


@pytest.mark.parametrize(
    ("value", "shown"), [("zq8v-lw31", "('...', 'k1')"), (b"zq8v-lw31", "(b'...', 'k1')"), ("short", "('short', 'k1')")]
)
def test_the_first_notice_leaves_out_strings_that_the_report_may_mask(value, shown, tmp_path):
    async def log_in(_host):
        raise PermissionError(f"c1's pair {(value, 'k1')} was refused")

    record = run(killpoint.Schedule("login", 0, ()), type("Login", (killpoint.Scenario,), {"hosts": {"a": log_in}}))
    notice = " ".join(format_saved_notice(tmp_path / "a.json", record).split())
    assert f"c1's pair {shown} was refused" in notice
    assert "zq8v" not in notice


def test_the_id_of_a_secret_key_and_the_name_of_a_module_are_public():
    from killpoint.properties._secrets.masking import mask
    from killpoint.report.value_secrets import note_named_secrets

    note_named_secrets({"kid": "2520ebc5", "seed": "7d1f0aa9c3"}, "secret")
    note_named_secrets("importlib.machinery", "token")
    assert mask("2520ebc5 token='importlib.machinery'") == "2520ebc5 token='importlib.machinery'"
    assert "7d1f0aa9c3" not in mask("7d1f0aa9c3")


def test_only_the_private_member_of_a_json_web_key_is_masked():
    from killpoint.properties._secrets.masking import mask

    public, private = "x1Y2" * 11, "d3E4" * 11
    masked = mask(f'{{"kty": "EC", "x": "{public}", "d": "{private}"}}')
    assert public in masked
    assert private not in masked
