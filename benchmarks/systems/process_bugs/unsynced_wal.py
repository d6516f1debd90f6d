"""SQLite does not sync a commit in WAL mode with `synchronous = NORMAL`, so a power loss undoes acknowledged inserts."""

import sqlite3
from contextlib import closing
from functools import cache

from service import CORRECTED, DATA, route, sync

DATABASE = DATA / "shop.db"


@cache
def connect() -> sqlite3.Connection:
    """Return this worker's connection, which is opened after the fork."""
    db = sqlite3.connect(DATABASE)
    db.execute("PRAGMA synchronous = FULL" if CORRECTED else "PRAGMA synchronous = NORMAL")
    return db


def add(item: int) -> None:
    """Store an item."""
    with connect() as db:
        db.execute("INSERT INTO items VALUES (?)", [item])


def read() -> list[int]:
    """Return all items."""
    return [item for (item,) in connect().execute("SELECT item FROM items")]


with closing(sqlite3.connect(DATABASE)) as setup:
    setup.executescript("PRAGMA synchronous = EXTRA; PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS items (item);")
sync(DATA)
application = route(add, read)
