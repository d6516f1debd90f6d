"""TinyDB 4.9.0: a kill between the write and the truncation of a shorter database leaves invalid JSON."""

from tinydb import TinyDB, where


def main():
    with TinyDB("db.json") as db:
        for name in ("ada", "grace"):
            db.insert({"name": name})
        print("inserted")
        db.remove(where("name") == "grace")


def check(printed):
    with TinyDB("db.json") as db:
        names = [document["name"] for document in db.all()]
    assert not printed or "ada" in names, "a document that was never removed is gone"
