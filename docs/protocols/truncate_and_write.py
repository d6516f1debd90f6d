"""Wrong: truncate a file and write it again.  A crash between the two steps leaves it empty."""

import os
from pathlib import Path

PATH = Path("data")
OLD, NEW = b"o" * 600, b"n" * 600


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def main():
    PATH.write_bytes(OLD)
    os.sync()
    print("installed")
    PATH.write_bytes(NEW)
    sync(PATH)
    print("saved")


def check(printed):
    if "installed" not in printed:
        return
    assert PATH.exists(), "the file is gone"
    assert PATH.read_bytes() in (OLD, NEW), "the file is neither old nor new"
    if "saved" in printed:
        assert PATH.read_bytes() == NEW, "the saved content is lost"
