"""Wrong: report success before the rename is synced.  The old content can come back."""

import os
from pathlib import Path

PATH, TEMPORARY = Path("data"), Path("data.new")
OLD, NEW = b"o" * 600, b"n" * 600


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def main():
    PATH.write_bytes(OLD)
    os.sync()
    print("installed")
    TEMPORARY.write_bytes(NEW)
    sync(TEMPORARY)
    TEMPORARY.replace(PATH)
    print("saved")


def check(printed):
    if "installed" not in printed:
        return
    assert PATH.exists(), "the file is gone"
    assert PATH.read_bytes() in (OLD, NEW), "the file is neither old nor new"
    if "saved" in printed:
        assert PATH.read_bytes() == NEW, "the saved content is lost"
