"""Two threads increment one row. It needs PostgreSQL.

The test passes with `SELECT ... FOR UPDATE`.

    pytest examples/guides/lost_update.py    # fails
"""

from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from killpoint import servers

SCHEMA = "CREATE TABLE counter AS SELECT 0 AS n"


@pytest.mark.killpoint(servers={"db": servers.postgres(SCHEMA)})
def test_two_increments():
    def increment(_):
        with psycopg.connect(host="db") as db:
            [n] = db.execute("SELECT n FROM counter").fetchone()
            db.execute("UPDATE counter SET n = %s", [n + 1])
            return n + 1

    with ThreadPoolExecutor() as pool:
        assert sorted(pool.map(increment, range(2))) == [1, 2]
