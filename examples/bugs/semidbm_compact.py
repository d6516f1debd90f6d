"""semidbm 0.5.1: a kill during `compact` leaves a copy that the next compaction reuses, so deleted keys come back."""

import semidbm


def main():
    db = semidbm.open("db", "c")
    db["session"] = "token"
    db.sync()
    print("stored")
    db.close(compact=True)


def check(printed):
    if printed:
        db = semidbm.open("db", "c")
        if b"session" in db:
            del db["session"]
        db.compact()
        assert b"session" not in db, "a deleted key is back"
        db.close()
