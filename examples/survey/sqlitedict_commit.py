"""sqlitedict: set and commit keys, with the default settings."""

from sqlitedict import SqliteDict


def main():
    with SqliteDict("db.sqlite") as db:
        for key in ("a", "b"):
            db[key] = key * 5000
            db.commit()
            print(key)


def check(printed):
    with SqliteDict("db.sqlite") as db:
        stored = dict(db.items())
    assert set(printed) <= set(stored), "a committed key is gone"
    assert all(value == key * 5000 for key, value in stored.items()), "a value is damaged"
