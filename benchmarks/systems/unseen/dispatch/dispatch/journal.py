"""An append-only file of checksummed records, with group commit."""

import json
import os
import zlib
from collections.abc import Callable
from pathlib import Path

import trio

COMMIT_WINDOW = 0.01  # Requests that arrive within this many seconds share one fsync.


def encode(record: dict) -> bytes:
    body = json.dumps(record).encode()
    return b"%08x %s\n" % (zlib.crc32(body), body)


def decode(data: bytes) -> tuple[list[dict], int]:
    """Return the records before the first damaged line, and their length in bytes."""
    records, length = [], 0
    for line in data.split(b"\n")[:-1]:
        checksum, _, body = line.partition(b" ")
        if checksum != b"%08x" % zlib.crc32(body):
            break
        records.append(json.loads(body))
        length += len(line) + 1
    return records, length


def sync_directory(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


class Journal:
    """Passes each stored record to `apply`, and later each new record."""

    def __init__(self, path: Path, apply: Callable[[dict], None]):
        self.path = path
        self.apply = apply
        path.parent.mkdir(exist_ok=True)
        self.file = path.open("ab", buffering=0)
        records, length = decode(path.read_bytes())
        self.file.truncate(length)
        # A killed process can leave unsynced records and names.
        os.fsync(self.file.fileno())
        sync_directory(path.parent)
        sync_directory(path.parent.parent)
        for record in records:
            apply(record)
        self.records = len(records)
        self.written = 0
        self.synced = 0

    def append(self, **record) -> None:
        self.file.write(encode(record))
        self.records += 1
        self.written += 1
        self.apply(record)

    async def commit(self) -> None:
        """Wait until all records appended so far are durable."""
        target = self.written
        if self.synced < target:
            await trio.sleep(COMMIT_WINDOW)
        if self.synced < target:
            os.fsync(self.file.fileno())
            self.synced = self.written

    def rewrite(self, **snapshot) -> None:
        """Replace all records with one snapshot, atomically."""
        draft = self.path.with_suffix(".new")
        with draft.open("wb", buffering=0) as file:
            file.write(encode(snapshot))
            os.fsync(file.fileno())
        draft.replace(self.path)
        sync_directory(self.path.parent)
        self.file.close()
        self.file = self.path.open("ab", buffering=0)
        self.records = 1
        self.synced = self.written
