"""Wrong except on ext4: trust a record because the file is long enough.  The length can reach the disk before the data."""

import os
from pathlib import Path

PATH = Path("log")
RECORDS = [b"a" * 400, b"b" * 400]


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def encode(record):
    return len(record).to_bytes(4) + record


def decode(data):
    """Yield the records up to the first that is incomplete."""
    while 0 < (size := int.from_bytes(data[:4])) <= len(data) - 4:
        yield data[4 : 4 + size]
        data = data[4 + size :]


def main():
    PATH.touch()
    sync(PATH.parent)
    for record in RECORDS:
        with PATH.open("ab") as file:
            file.write(encode(record))
        sync(PATH)
        print("appended")


def check(printed):
    records = list(decode(PATH.read_bytes())) if PATH.exists() else []
    assert records == RECORDS[: len(records)], "the log has a record that was never appended"
    assert len(records) >= len(printed), "an acknowledged record is lost"
