"""Schema files load as psql loads them, and the result of a schema is kept only while it is current."""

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
WINDOWS = DUMP.replace("\n", "\r\n")


def read_notes(schema):
    def read():
        with pg.Connection("shop", host="db", ssl_context=False) as connection:
            return [body for (body,) in connection.run("SELECT body FROM note")]

    postgres._build_template.cache_clear()  # as in a new process
    cluster, call = open_cluster({"db": servers.postgres(schema)})
    with cluster:
        return call(read)


@pytest.mark.parametrize(
    "content",
    [
        DUMP.encode(),
        WINDOWS.encode("utf-8-sig"),
        WINDOWS.encode("utf-16"),
        f"SET client_encoding = 'WIN1252';\r\n{WINDOWS}".encode("cp1252"),
        LOCAL.encode(),
    ],
    ids=["dump", "byte order mark", "UTF-16", "declared encoding", "one transaction"],
)
def test_a_file_loads_however_it_was_saved(tmp_path, content):
    (tmp_path / "schema.sql").write_bytes(content)
    assert read_notes(tmp_path / "schema.sql") == ["café; crème"]


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (DUMP.encode("cp1252"), "save the file as UTF-8"),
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


@pytest.mark.parametrize("process", [True, False])
def test_a_command_runs_again_only_after_a_change_of_what_it_has_read(tmp_path, monkeypatch, process):
    migrations = tmp_path / "project/migrations"
    migrations.mkdir(parents=True)
    (tmp_path / "project/migrate.py").write_text(MIGRATE)
    (migrations / "1").write_text("a")
    runs = []
    monkeypatch.setattr(schemas.TracedApp, "check_output", lambda *_: runs.append(None))
    schema = app(tmp_path / "project/migrate.py", process=process)
    assert (read_notes(schema), read_notes(schema), len(runs)) == (["a"], ["a"], 1)
    (migrations / "1").write_text("b")
    assert read_notes(schema) == ["b"]
    (migrations / "2").write_text("c")
    assert read_notes(schema) == ["b", "c"]
    (tmp_path / "extra").write_text("d")
    assert read_notes(schema) == ["b", "c", "d"]
