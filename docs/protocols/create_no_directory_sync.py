"""Wrong except on ext4: sync a new file but not its directory.  The file can lose its name."""

import os
from pathlib import Path

PATH = Path("data")
DATA = b"content"


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def main():
    PATH.write_bytes(DATA)
    sync(PATH)
    print("saved")


def check(printed):
    if "saved" in printed:
        assert PATH.exists(), "the file is gone"
        assert PATH.read_bytes() == DATA, "the saved content is lost"
