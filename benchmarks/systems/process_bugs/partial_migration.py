"""A migration and its version number commit separately, so after a kill between them the server never starts again."""

import sqlite3
from contextlib import closing

from service import CORRECTED, DATA, route

DATABASE = DATA / "shop.db"
MIGRATION = "CREATE TABLE items (item); PRAGMA user_version = 1;"


def migrate() -> None:
    """Bring the schema up to date, before the workers are forked."""
    with closing(sqlite3.connect(DATABASE)) as db:
        [(version,)] = db.execute("PRAGMA user_version").fetchall()
        if version == 0:
            db.executescript(f"BEGIN; {MIGRATION} COMMIT;" if CORRECTED else MIGRATION)


def add(item: int) -> None:
    """Store an item."""
    with closing(sqlite3.connect(DATABASE)) as db, db:
        db.execute("INSERT INTO items VALUES (?)", [item])


def read() -> list[int]:
    """Return all items."""
    with closing(sqlite3.connect(DATABASE)) as db:
        return [item for (item,) in db.execute("SELECT item FROM items")]


migrate()
application = route(add, read)
