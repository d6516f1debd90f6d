"""pickleDB: set and save keys, one at a time."""

from pickledb import PickleDB


def main():
    for key in ("a", "b"):
        with PickleDB("db.json") as db:
            db.set(key, 1)
        print(key)


def check(printed):
    with PickleDB("db.json") as db:
        assert set(printed) <= set(db.all()), "a saved key is gone"
