"""A transaction at REPEATABLE READ loses an update: PyMySQL on a real MariaDB server.

Two deposits read the same balance from their snapshots, and the later one overwrites the earlier. PostgreSQL would abort it at this level.
`LockedDeposits` reads with FOR UPDATE. `UnsyncedDeposits` also syncs the log only once a second, so a power loss undoes commits.

    apt install mariadb-server && pip install pymysql
    killpoint explore examples/mariadb_lost_update.py:Deposits --examples 20            # fails
    killpoint explore examples/mariadb_lost_update.py:LockedDeposits --examples 20      # passes
    killpoint explore examples/mariadb_lost_update.py:UnsyncedDeposits --examples 20    # fails
"""

from collections.abc import Iterator
from contextlib import contextmanager

import pymysql
from pymysql.cursors import Cursor

from killpoint import Client, Failed, Scenario, Unknown, app, faults, operation
from killpoint.properties import Counter, Linearizable, Progress

CONFIG = """\
[mariadbd]
datadir = /srv/host/data
socket = /run/mariadb.sock
skip_name_resolve
# Small sizes only save time.
innodb_buffer_pool_size = 16M
innodb_log_file_size = 4M
innodb_log_buffer_size = 2M
innodb_data_file_path = ibdata1:6M:autoextend
innodb_temp_data_file_path = ibtmp1:3M:autoextend
innodb_autoextend_increment = 1
aria_pagecache_buffer_size = 1M
key_buffer_size = 1M
# If this is on, the later deposit is aborted.
loose_innodb_snapshot_isolation = OFF
"""
# Each run copies the data folder, and many of its files belong to `sys`.
SCHEMA = """\
FLUSH PRIVILEGES;
DROP DATABASE sys;
CREATE DATABASE bank;
CREATE TABLE bank.account (id int PRIMARY KEY, balance int NOT NULL);
INSERT INTO bank.account VALUES (1, 0);
GRANT ALL ON bank.* TO teller IDENTIFIED BY 'secret';
"""
FILES = {"my.cnf": CONFIG, "schema.sql": SCHEMA}
INSTALL = ["mariadb-install-db", "--defaults-file=my.cnf", "--skip-test-db", "--extra-file=schema.sql"]
ARGS = ["--defaults-file=my.cnf", "--user=root"]  # root needs `--user`, and other users get only a warning

mariadb = app("mariadbd", args=ARGS, files=FILES, prepare=INSTALL, process=True)
unsynced_mariadb = app("mariadbd", args=[*ARGS, "--innodb_flush_log_at_trx_commit=2"], files=FILES, prepare=INSTALL, process=True)


@contextmanager
def open_transaction() -> Iterator[Cursor]:
    try:
        connection = pymysql.connect(host="db", user="teller", password="secret", database="bank", ssl_disabled=True)  # noqa: S106
    except pymysql.OperationalError as error:
        raise Failed("no connection") from error
    try:
        with connection:
            yield connection.cursor()
            connection.commit()
    except pymysql.OperationalError as error:
        raise Unknown(str(error)) from error


class Deposits(Scenario):
    """No deposit is lost, although the server is killed and loses power."""

    hosts = {"db": mariadb}
    tolerates = 1
    faults = faults.kills() | faults.power_losses()
    properties = [Linearizable(Counter()), Progress()]
    select = "SELECT balance FROM account WHERE id = 1"

    @operation(amount=[10, 20, 50])
    def add(self, _client: Client, amount: int) -> None:
        with open_transaction() as cursor:
            cursor.execute(self.select)
            (balance,) = cursor.fetchone()
            cursor.execute("UPDATE account SET balance = %s WHERE id = 1", [balance + amount])

    @operation(final=True, weight=1)
    def read(self, _client: Client) -> int:
        with open_transaction() as cursor:
            cursor.execute(self.select)
            return cursor.fetchone()[0]


class LockedDeposits(Deposits):
    """The same deposits, which lock the row when they read it."""

    select = "SELECT balance FROM account WHERE id = 1 FOR UPDATE"


class UnsyncedDeposits(LockedDeposits):
    """The corrected deposits, on a server that acknowledges a commit before it syncs the log."""

    hosts = {"db": unsynced_mariadb}
