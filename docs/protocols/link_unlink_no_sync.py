"""Wrong except on ext4: move a file by link and unlink.  The unlink can reach the disk without the link."""

import os
from pathlib import Path

SOURCE, TARGET = Path("inbox", "letter"), Path("archive", "letter")
DATA = b"content"


def main():
    SOURCE.parent.mkdir()
    TARGET.parent.mkdir()
    SOURCE.write_bytes(DATA)
    os.sync()
    print("installed")
    TARGET.hardlink_to(SOURCE)
    SOURCE.unlink()


def check(printed):
    if "installed" in printed:
        assert any(path.exists() and path.read_bytes() == DATA for path in (SOURCE, TARGET)), "the file has lost both names"
