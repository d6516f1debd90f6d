"""Durable files. The calls block, so no request sees a change before it is synced."""

import json
import os
import zlib
from pathlib import Path


def sync_directory(path: Path) -> None:
    fd = os.open(path, os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def prepare(directory: Path) -> None:
    """Create the directory. Sync any names that an earlier process left in it."""
    directory.mkdir(exist_ok=True)
    sync_directory(directory.parent)
    sync_directory(directory)


def replace_json(path: Path, value: dict) -> None:
    """Replace a file atomically. The caller must then sync its directory."""
    scratch = path.with_suffix(".new")
    with scratch.open("wb") as file:
        file.write(json.dumps(value).encode())
        file.flush()
        os.fsync(file.fileno())
    scratch.replace(path)


class Journal:
    """A snapshot, and a log of the records after it. Each line of the log has a checksum."""

    def __init__(self, directory: Path):
        prepare(directory)
        self.directory = directory
        self.snapshot_path = directory / "snapshot.json"
        self.log_path = directory / "sessions.log"
        self.log = self.log_path.open("ab")
        sync_directory(directory)
        self.sequence = 0
        self.snapshot_sequence = 0

    def recover(self) -> tuple[dict, list[dict]]:
        """Return the snapshot's state and the records to apply to it."""
        state = {}
        if self.snapshot_path.exists():
            snapshot = json.loads(self.snapshot_path.read_bytes())
            state = snapshot["state"]
            self.sequence = self.snapshot_sequence = snapshot["sequence"]
        records = []
        intact = 0
        for line in self.log_path.read_bytes().split(b"\n")[:-1]:
            checksum, _, body = line.partition(b" ")
            if checksum != b"%08x" % zlib.crc32(body):
                break
            intact += len(line) + 1
            sequence, record = json.loads(body)
            if sequence > self.snapshot_sequence:
                records.append(record)
                self.sequence = sequence
        self.log.truncate(intact)
        os.fsync(self.log.fileno())
        return state, records

    def append(self, record: dict) -> None:
        self.sequence += 1
        body = json.dumps([self.sequence, record]).encode()
        self.log.write(b"%08x %s\n" % (zlib.crc32(body), body))
        self.log.flush()
        os.fsync(self.log.fileno())

    @property
    def backlog(self) -> int:
        return self.sequence - self.snapshot_sequence

    def compact(self, state: dict) -> None:
        replace_json(self.snapshot_path, {"sequence": self.sequence, "state": state})
        sync_directory(self.directory)
        self.snapshot_sequence = self.sequence
        self.log.truncate(0)
        os.fsync(self.log.fileno())
