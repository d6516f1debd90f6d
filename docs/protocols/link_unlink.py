"""Right: move a file by link and unlink, and sync the new name before removing the old one."""

import os
from pathlib import Path

SOURCE, TARGET = Path("inbox", "letter"), Path("archive", "letter")
DATA = b"content"


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def main():
    SOURCE.parent.mkdir()
    TARGET.parent.mkdir()
    SOURCE.write_bytes(DATA)
    os.sync()
    print("installed")
    TARGET.hardlink_to(SOURCE)
    sync(TARGET.parent)
    SOURCE.unlink()


def check(printed):
    if "installed" in printed:
        assert any(path.exists() and path.read_bytes() == DATA for path in (SOURCE, TARGET)), "the file has lost both names"
