"""Wrong: acknowledge a record without syncing it.  The checksum detects damage but does not prevent loss."""

import os
import zlib
from pathlib import Path

PATH = Path("log")
RECORDS = [b"a" * 400, b"b" * 400]


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def encode(record):
    size = len(record).to_bytes(4)
    return size + zlib.crc32(size + record).to_bytes(4) + record


def decode(data):
    """Yield the records up to the first that is damaged.  Truncate the log there before appending to it again."""
    while data:
        record = data[8 : 8 + int.from_bytes(data[:4])]
        if not data.startswith(encode(record)):
            return
        yield record
        data = data[8 + len(record) :]


def main():
    PATH.touch()
    sync(PATH.parent)
    for record in RECORDS:
        with PATH.open("ab") as file:
            file.write(encode(record))
        print("appended")


def check(printed):
    records = list(decode(PATH.read_bytes())) if PATH.exists() else []
    assert records == RECORDS[: len(records)], "the log has a record that was never appended"
    assert len(records) >= len(printed), "an acknowledged record is lost"
