"""Each database driver works unmodified against the real server: it shows a lost update, respects row locks, and repeats its runs."""

import asyncio
import json
import os
import subprocess
import sys
import time
from contextlib import closing
from functools import cache
from importlib import import_module
from importlib.util import find_spec

import pytest

from killpoint import Scenario, app, operation, servers
from killpoint.properties import NoDuplicates
from killpoint.sim.faults import Kill
from killpoint.sim.schedule import Call, Inject, Schedule
from killpoint.sim.session import Session, run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("needs_postgres")]

URL = "postgresql://shop:secret@db:5432/orders"
LIBPQ_URL = f"{URL}?connect_timeout=5&keepalives_idle=30&application_name=shop"
DATABASE = servers.postgres("CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0);")
READ, WRITE = "SELECT n FROM counter", "UPDATE counter SET n = {}"
THINKING = 0.3


def take_with_cursor(connection, read):
    cursor = connection.cursor()
    cursor.execute(read)
    number = cursor.fetchone()[0] + 1
    time.sleep(THINKING)
    cursor.execute(WRITE.format("%s"), (number,))
    connection.commit()
    return number


def take_with_libpq(module, read):
    with closing(import_module(module).connect(LIBPQ_URL)) as connection:
        return take_with_cursor(connection, read)


def take_with_pg8000(read):
    with closing(import_module("pg8000").connect("shop", host="db", password="secret", database="orders")) as connection:
        return take_with_cursor(connection, read)


def take_with_pool(read):
    with import_module("psycopg_pool").ConnectionPool(LIBPQ_URL, min_size=2, open=True) as pool, pool.connection() as connection:
        return take_with_cursor(connection, read)


async def take_with_async_pool(read):
    async with (
        import_module("psycopg_pool").AsyncConnectionPool(LIBPQ_URL, min_size=1, open=False) as pool,
        pool.connection() as connection,
    ):
        number = (await (await connection.execute(read)).fetchone())[0] + 1
        await asyncio.sleep(THINKING)
        await connection.execute(WRITE.format("%s"), (number,))
    return number


async def take_with_asyncpg(read):
    connection = await import_module("asyncpg").connect(URL)
    async with connection.transaction():
        number = await connection.fetchval(read) + 1
        await asyncio.sleep(THINKING)
        await connection.execute(WRITE.format("$1"), number)
    await connection.close()
    return number


def take_in_transaction(connection, read):
    number = connection.exec_driver_sql(read).scalar() + 1
    connection.exec_driver_sql(f"SELECT pg_sleep({THINKING})")
    connection.exec_driver_sql(WRITE.format(number))
    return number


def take_with_sqlalchemy(dialect, read):
    engine = import_module("sqlalchemy").create_engine(URL.replace(":", f"+{dialect}:", 1))
    with engine.begin() as connection:
        number = take_in_transaction(connection, read)
    engine.dispose()
    return number


async def take_with_async_sqlalchemy(dialect, read):
    engine = import_module("sqlalchemy.ext.asyncio").create_async_engine(URL.replace(":", f"+{dialect}:", 1))
    async with engine.begin() as connection:
        number = await connection.run_sync(take_in_transaction, read)
    await engine.dispose()
    return number


DRIVERS = {
    "psycopg2": lambda read: take_with_libpq("psycopg2", read),
    "psycopg": lambda read: take_with_libpq("psycopg", read),
    "psycopg_pool": take_with_pool,
    "psycopg_pool-async": lambda read: asyncio.run(take_with_async_pool(read)),
    "pg8000": take_with_pg8000,
    "asyncpg": lambda read: asyncio.run(take_with_asyncpg(read)),
    "sqlalchemy-psycopg2": lambda read: take_with_sqlalchemy("psycopg2", read),
    "sqlalchemy-async-psycopg": lambda read: asyncio.run(take_with_async_sqlalchemy("psycopg", read)),
    "sqlalchemy-async-asyncpg": lambda read: asyncio.run(take_with_async_sqlalchemy("asyncpg", read)),
}
"""The functions that take a ticket.  The name of each lists the packages that it needs."""


def list_packages(driver):
    return [name.replace("sqlalchemy", "sqlalchemy.ext.asyncio") for name in driver.split("-") if name != "async"]


def is_installed(driver):
    return all(find_spec(name.partition(".")[0]) for name in list_packages(driver))


def make_scenario(driver, read, **hosts):
    for name in list_packages(driver):
        globals()[name] = pytest.importorskip(name)  # as an import at the top would

    @operation(timeout=10.0)
    def ticket(self, client):
        return (DRIVERS[driver](read),)

    members = {"hosts": {"db": DATABASE, **hosts}, "properties": [NoDuplicates("ticket", across=True)], "tolerates": 1, "calm": 0.1}
    return type("Tickets", (Scenario,), {**members, "__module__": __name__, "ticket": ticket})


RACE = Schedule("Tickets", 1, (Call(0.5, "c1", "ticket"), Call(0.6, "c2", "ticket")), repeatable=True)


def list_tickets(record):
    return [each.result for each in record.history.operations]


@cache
def run_with_lock(driver):
    return run(RACE, make_scenario(driver, f"{READ} FOR UPDATE"))


@pytest.mark.smoke("psycopg2")
@pytest.mark.parametrize("driver", DRIVERS)
def test_a_lost_update_is_found_and_a_row_lock_prevents_it(driver):
    lost = run(RACE, make_scenario(driver, READ))
    assert (list_tickets(lost), lost.failure.name) == ([(1,), (1,)], "NoDuplicates(ticket)")
    held = run_with_lock(driver)
    assert (list_tickets(held), held.failure) == ([(1,), (2,)], None)


def test_the_first_run_of_another_process_with_real_threads_has_the_same_digest():
    drivers = list(filter(is_installed, DRIVERS))
    environment = os.environ | {"KILLPOINT_THREADS": "real"}
    result = subprocess.run([sys.executable, __file__, *drivers], env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout) == {driver: run_with_lock(driver).digest for driver in drivers}


@pytest.mark.parametrize("driver", ["psycopg2", "psycopg"])
def test_the_server_rolls_back_for_a_host_that_is_killed_while_it_waits(driver):
    module = pytest.importorskip(driver)

    def hold_lock(host):
        time.sleep(0.1)
        cursor = module.connect(LIBPQ_URL).cursor()
        cursor.execute(WRITE.format(100))
        cursor.execute("SELECT pg_sleep(2)")
        cursor.connection.commit()

    actions = Call(0.5, "c1", "ticket"), Inject(1.0, Kill("web", duration=60.0))
    record = run(Schedule("Tickets", 1, actions, calm_at=5.0), make_scenario(driver, f"{READ} FOR UPDATE", web=hold_lock))
    assert (list_tickets(record), record.failure) == ([(1,)], None)


def test_the_scripts_that_redis_py_keeps_in_a_class_do_not_change_the_next_run(needs_redis):
    redis = globals()["redis"] = pytest.importorskip("redis")

    @operation()
    def ticket(self, client):
        with redis.Redis("cache") as connection, connection.lock("counter", timeout=5):
            return connection.incr("n")

    scenario = type("Tickets", (Scenario,), {"hosts": {"cache": servers.redis()}, "calm": 0.1, "__module__": __name__, "ticket": ticket})
    first, second = run(RACE, scenario), run(RACE, scenario)
    assert (list_tickets(first), first.digest) == ([1, 2], second.digest)


LAZY_DRIVER = """
from killpoint import Scenario, operation, servers
from sqlalchemy.ext.asyncio import create_async_engine

class Tickets(Scenario):
    hosts = {"db": servers.postgres()}
    loop, calm = "asyncio", 0.1

    @operation()
    async def ticket(self, client):
        async with create_async_engine("postgresql+asyncpg://shop@db/orders").begin() as connection:
            return (await connection.exec_driver_sql("SELECT 1")).scalar()
"""

REPEAT = """
import asyncpg, lazy
from killpoint.sim.schedule import Call, Schedule
from killpoint.sim.session import run

schedule = Schedule("Tickets", 1, (Call(0.5, "c1", "ticket"),), repeatable=True)
records = [run(schedule, kind) for kind in [lazy.Tickets] * 2 + [type("Later", (lazy.Tickets,), {"__module__": "lazy"})] * 2]
print(len({record.digest for record in records}), records[0].history.operations[0].result)
"""


def test_a_driver_that_only_sqlalchemy_imports_is_reset_between_runs(tmp_path):
    if not is_installed("sqlalchemy-async-asyncpg"):
        pytest.skip("needs SQLAlchemy and asyncpg")
    (tmp_path / "lazy.py").write_text(LAZY_DRIVER)
    (tmp_path / "repeat.py").write_text(REPEAT)
    result = subprocess.run([sys.executable, tmp_path / "repeat.py"], capture_output=True, text=True, check=False)
    assert result.stdout == "1 1\n", result.stderr


DJANGO = """
import sys, time
import django
from django.conf import settings

DATABASE = {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "NAME": "orders", "USER": "shop", "PASSWORD": "secret"}
settings.configure(DATABASES={"default": DATABASE})
django.setup()

from django.db import models, transaction

class Counter(models.Model):
    n = models.IntegerField()

    class Meta:
        app_label, db_table = "shop", "counter"

time.sleep(0.5)
with transaction.atomic():
    counter = getattr(Counter.objects, sys.argv[1])().get()
    time.sleep(0.3)
    counter.n += 1
    counter.save()
print("ticket", counter.n)
time.sleep(100)
"""


@pytest.mark.parametrize(("query", "tickets"), [("all", ["ticket 1", "ticket 1"]), ("select_for_update", ["ticket 1", "ticket 2"])])
def test_django_loses_an_update_without_select_for_update(tmp_path, query, tickets):
    if not (find_spec("django") and find_spec("psycopg")):
        pytest.skip("needs Django and psycopg")
    (tmp_path / "shop.py").write_text(DJANGO)
    web = app(str(tmp_path / "shop.py"), args=[query])
    scenario = type("Shop", (Scenario,), {"hosts": {"db": DATABASE, "web1": web, "web2": web}, "calm": 0.1})
    session = Session(scenario)
    session.advance_to(3.0)
    record = session.finish()
    assert ([line.text for line in record.logs if line.host != "db"], record.failure) == (tickets, None)


if __name__ == "__main__":
    print(json.dumps({driver: run_with_lock(driver).digest for driver in sys.argv[1:]}))
