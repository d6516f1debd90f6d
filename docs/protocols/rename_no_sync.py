"""Wrong except on ext4: rename an unsynced file over the old one.  The name can reach the disk before the data."""

import os
from pathlib import Path

PATH, TEMPORARY = Path("data"), Path("data.new")
OLD, NEW = b"o" * 600, b"n" * 600


def main():
    PATH.write_bytes(OLD)
    os.sync()
    print("installed")
    TEMPORARY.write_bytes(NEW)
    TEMPORARY.replace(PATH)


def check(printed):
    if "installed" not in printed:
        return
    assert PATH.exists(), "the file is gone"
    assert PATH.read_bytes() in (OLD, NEW), "the file is neither old nor new"
