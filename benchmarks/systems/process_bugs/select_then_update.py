"""`with connection` begins no transaction before a SELECT, so two workers can issue the same number."""

import sqlite3
from contextlib import closing

from service import CORRECTED, DATA, route

DATABASE = DATA / "shop.db"


def generate() -> int:
    """Issue the next invoice number."""
    with closing(sqlite3.connect(DATABASE)) as db, db:
        if CORRECTED:
            db.execute("BEGIN IMMEDIATE")
        [(last,)] = db.execute("SELECT last FROM invoices").fetchall()
        db.execute("UPDATE invoices SET last = ?", [last + 1])
    return last + 1


with closing(sqlite3.connect(DATABASE)) as setup:
    setup.execute("CREATE TABLE IF NOT EXISTS invoices AS SELECT 0 AS last")
application = route(generate)
