"""Right: sync the file, the new directory, and the directory that holds the new one."""

import os
from pathlib import Path

PATH = Path("store", "data")
DATA = b"content"


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def main():
    PATH.parent.mkdir()
    PATH.write_bytes(DATA)
    sync(PATH)
    sync(PATH.parent)
    sync(PATH.parent.parent)
    print("saved")


def check(printed):
    if "saved" in printed:
        assert PATH.exists(), "the file is gone"
        assert PATH.read_bytes() == DATA, "the saved content is lost"
