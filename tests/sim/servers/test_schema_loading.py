"""Schema files load as psql loads them, and the result of a schema is kept only while it is current."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from server_clients import open_cluster

from killpoint import app, servers
from killpoint.sim.servers import postgres, schemas

pg = pytest.importorskip("pg8000.native")
pytestmark = [pytest.mark.usefixtures("needs_postgres"), pytest.mark.slow]

DUMP = """\\restrict abc
SET transaction_timeout = 0;
SELECT pg_catalog.set_config('search_path', '', false);
CREATE TABLE public.note (body text);
ALTER TABLE public.note OWNER TO shop;
COPY public.note (body) FROM stdin;
café; crème
\\.
CREATE INDEX CONCURRENTLY ON public.note (body);
GRANT SELECT ON TABLE public.note TO reporting;
\\unrestrict abc
"""
LOCAL = "CREATE SCHEMA a; SET LOCAL search_path = a; CREATE TABLE t AS SELECT 'café; crème' body; CREATE VIEW public.note AS TABLE a.t"
GRANT = "BEGIN; CREATE TABLE note AS SELECT 'café; crème' body;\nGRANT SELECT ON note TO reporting;\nCOMMIT;"
ISOLATED = "BEGIN; SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; COMMIT;\n"
WINDOWS = DUMP.replace("\n", "\r\n")


def read_notes(schema, *, in_new_process=True):
    def read():
        with pg.Connection("shop", host="db", ssl_context=False) as connection:
            return [body for (body,) in connection.run("SELECT body FROM note")]

    if in_new_process:
        postgres._build_template.cache_clear()
    cluster, call = open_cluster({"db": servers.postgres(schema)})
    with cluster:
        return call(read)


@pytest.mark.smoke("dump")
@pytest.mark.parametrize(
    "content",
    [
        DUMP.encode(),
        WINDOWS.encode("utf-8-sig"),
        WINDOWS.encode("utf-16"),
        f"SET client_encoding = 'WIN1252';\r\n{WINDOWS}".encode("cp1252"),
        LOCAL.encode(),
        GRANT.encode(),
        (ISOLATED + DUMP).encode(),
    ],
    ids=["dump", "byte order mark", "UTF-16", "declared encoding", "one transaction", "grant in a transaction", "no savepoints"],
)
def test_a_file_loads_however_it_was_saved(tmp_path, content):
    (tmp_path / "schema.sql").write_bytes(content)
    assert read_notes(tmp_path / "schema.sql") == ["café; crème"]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (DUMP.encode("cp1252"), "save the file as UTF-8"),
        ((ISOLATED + GRANT).encode(), 'line 3: role "reporting" does not exist; a transaction was rolled back'),
        (b"PGDMP\1\16", "pg_restore"),
        (b"BEGIN;\nCREATE TABLE note (body text);", "end it with COMMIT"),
        (b"CREATE TABLE t (n int);\nCREATE POLICY p ON t TO nobody USING (true);", 'line 2: role "nobody" does not exist'),
        (b"\\i missing.sql", "line 1: .*missing.sql"),
    ],
)
def test_a_file_that_cannot_load_names_the_cause(tmp_path, content, message):
    (tmp_path / "schema.sql").write_bytes(content)
    with pytest.raises(servers.ServerError, match=message):
        read_notes(tmp_path / "schema.sql")


MIGRATE = """
import pathlib, pg8000.native
db = pg8000.native.Connection("shop", host="db", ssl_context=False)
db.run("CREATE TABLE note (body text)")
for path in [*sorted(pathlib.Path("migrations").iterdir()), *filter(pathlib.Path.exists, [pathlib.Path(__file__).parents[1] / "extra"])]:
    db.run("INSERT INTO note VALUES (:body)", body=path.read_text())
"""


@pytest.fixture
def runs(monkeypatch, tmp_path_factory):
    """Return a list that grows whenever a command applies a schema.  No result is stored at first."""
    found, results = [], tmp_path_factory.mktemp("results")
    monkeypatch.setattr(schemas.TracedApp, "check_output", lambda *_: found.append(None))
    monkeypatch.setattr("killpoint.sim.processes.read_cache.find_cache_folder", lambda _name: results)
    return found


@pytest.mark.parametrize("process", [True, False])
def test_a_command_runs_again_only_after_a_change_of_what_it_has_read(tmp_path, runs, process):
    migrations = tmp_path / "project/migrations"
    migrations.mkdir(parents=True)
    (tmp_path / "project/migrate.py").write_text(MIGRATE)
    (migrations / "1").write_text("a")
    schema = app(tmp_path / "project/migrate.py", process=process)
    assert (read_notes(schema), read_notes(schema), len(runs)) == (["a"], ["a"], 1)
    (migrations / "1").write_text("b")
    assert read_notes(schema) == ["b"]
    (migrations / "2").write_text("c")
    assert read_notes(schema) == ["b", "c"]
    (tmp_path / "extra").write_text("d")
    assert read_notes(schema) == ["b", "c", "d"]


def write_project(top, expression):
    """Return a schema that stores the value of a Python expression.  Its project is one folder of the repository `top`."""
    (top / "backend/steps").mkdir(parents=True)
    (top / "compose.yaml").touch()
    (top / "row").write_text("a")
    (top / "backend/requirements.txt").touch()
    (top / "backend/steps/a").touch()
    start = MIGRATE.partition("for path")[0]
    (top / "backend/migrate.py").write_text(f"import os, subprocess{start}db.run('INSERT INTO note VALUES (:body)', body={expression})")
    return app(top / "backend/migrate.py", process=True)


@pytest.mark.parametrize("in_new_process", [True, False])
@pytest.mark.parametrize(
    "expression",
    [
        "open(os.path.abspath('../row')).read()",
        "os.read(os.open('row', os.O_RDONLY, dir_fd=os.open('..', os.O_RDONLY)), 1).decode()",
        "subprocess.getoutput('find steps/ -type f')[-1]",
    ],
)
def test_an_indirect_read_is_an_input(tmp_path, runs, expression, in_new_process):
    schema = write_project(tmp_path, expression)
    assert (read_notes(schema), read_notes(schema), len(runs)) == (["a"], ["a"], 1)
    (tmp_path / "row").write_text("b")
    (tmp_path / "backend/steps/a").rename(tmp_path / "backend/steps/b")
    assert read_notes(schema, in_new_process=in_new_process) == ["b"]


def test_a_file_that_the_server_reads_is_an_input(tmp_path):
    with tempfile.NamedTemporaryFile() as file:
        rows = Path(file.name)
        rows.chmod(0o644)  # under root, the server runs as nobody
        (tmp_path / "schema.sql").write_text(f"CREATE TABLE note (body text); COPY note FROM '{rows}';")
        for value in "ab":
            rows.write_text(value)
            assert read_notes(tmp_path / "schema.sql") == [value]


def test_a_function_runs_again_after_an_edit_of_its_file(tmp_path, monkeypatch):
    def migrate(_url):
        with pg.Connection("shop", host="db", ssl_context=False) as connection:
            connection.run(Path("schema.sql").read_text())

    monkeypatch.chdir(tmp_path)
    for value in "ab":
        Path("schema.sql").write_text(f"CREATE TABLE note AS SELECT '{value}' body")
        assert read_notes(migrate, in_new_process=False) == [value]


def test_the_result_of_a_static_executable_is_not_kept(tmp_path):
    schema = write_project(tmp_path, "subprocess.getoutput('../show')")
    source = b'#include <stdio.h>\nint main(void) { putchar(getc(fopen("../row", "r"))); }'
    if subprocess.run(["cc", "-static", "-xc", "-", "-o", tmp_path / "show"], input=source, check=False).returncode:
        pytest.skip("there is no static C library")
    for value in "ab":
        (tmp_path / "row").write_text(value)
        assert read_notes(schema) == [value]


def test_a_hard_link_and_a_new_checkout_keep_the_result(tmp_path, runs):
    expression = "(pathlib.Path(__file__).parents[1] / 'row').read_text()"
    schema = write_project(tmp_path / "first", expression)
    read_notes(schema)
    os.link(tmp_path / "first/row", tmp_path / "link")
    assert read_notes(schema) == ["a"]
    shutil.rmtree(tmp_path / "first")
    assert (read_notes(write_project(tmp_path / "builds/second", expression)), len(runs)) == (["a"], 1)
