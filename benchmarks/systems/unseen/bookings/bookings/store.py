"""A durable map, kept as a journal of checksummed batches."""

import json
import os
import zlib
from pathlib import Path
from typing import Any

COMPACT_AFTER = 24


def encode(changes: dict) -> bytes:
    body = json.dumps(changes).encode()
    return b"%08x %s\n" % (zlib.crc32(body), body)


def replay(data: bytes) -> tuple[dict, int, int]:
    """Return the values in a journal, the number of intact batches and their length in bytes."""
    values, batches, length = {}, 0, 0
    for line in data.split(b"\n")[:-1]:
        checksum, _, body = line.partition(b" ")
        if checksum != b"%08x" % zlib.crc32(body):
            break
        values.update(json.loads(body))
        batches += 1
        length += len(line) + 1
    return values, batches, length


def sync_directory(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


class Store:
    """A map from strings to JSON values. Each `put` is atomic, and durable when it returns."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.parent.mkdir(exist_ok=True)
        self.file = path.open("ab")
        self.values, self.batches, length = replay(path.read_bytes())
        self.file.truncate(length)
        # The last process may have died before its sync.
        os.fsync(self.file.fileno())
        sync_directory(path.parent)
        sync_directory(path.parent.parent)

    def get(self, key: str, default: Any = None) -> Any:
        return self.values.get(key, default)

    def scan(self, prefix: str) -> dict:
        """Return the entries under a prefix, with the prefix removed from their keys."""
        return {key.removeprefix(prefix): value for key, value in self.values.items() if key.startswith(prefix)}

    def put(self, changes: dict) -> None:
        self.file.write(encode(changes))
        self.file.flush()
        os.fsync(self.file.fileno())
        self.values.update(changes)
        self.batches += 1
        if self.batches >= COMPACT_AFTER:
            self.compact()

    def compact(self) -> None:
        """Replace the journal with one batch that holds all values."""
        temporary = self.path.with_suffix(".new")
        with temporary.open("wb") as file:
            file.write(encode(self.values))
            file.flush()
            os.fsync(file.fileno())
        self.file.close()
        temporary.replace(self.path)
        sync_directory(self.path.parent)
        self.file = self.path.open("ab")
        self.batches = 1
