"""ZODB 6.4: a kill between the two renames of `pack` leaves no Data.fs, and the next start opens an empty database."""

import time

import ZODB


def main():
    db = ZODB.DB("Data.fs")
    for balance in (1, 2):
        with db.transaction() as connection:
            connection.root.balance = balance
        print(balance)
        time.sleep(0.01)  # `pack` only drops revisions from before the present time
    db.pack()
    db.close()


def check(printed):
    db = ZODB.DB("Data.fs")
    with db.transaction() as connection:
        balance = connection.root().get("balance", 0)
    db.close()
    assert balance >= len(printed), "committed transactions are gone"
