"""Wrong except on ext4: overwrite a file before the name of its undo log is synced.  A torn file can be left without a log."""

import os
from hashlib import sha256
from pathlib import Path

PATH, LOG = Path("data"), Path("data.log")
OLD, NEW = b"o" * 600, b"n" * 600


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    os.fsync(descriptor)
    os.close(descriptor)


def overwrite(content):
    with PATH.open("r+b") as file:
        file.write(content)


def recover():
    """Restore the old content if the log is complete.  Otherwise the update has not touched the file."""
    if LOG.exists():
        log = LOG.read_bytes()
        if log[:32] == sha256(log[32:]).digest():
            overwrite(log[32:])
            sync(PATH)
        LOG.unlink()
        sync(LOG.parent)


def main():
    PATH.write_bytes(OLD)
    os.sync()
    print("installed")
    LOG.write_bytes(sha256(OLD).digest() + OLD)
    sync(LOG)
    overwrite(NEW)
    sync(PATH)
    LOG.unlink()
    sync(LOG.parent)
    print("saved")


def check(printed):
    if "installed" not in printed:
        return
    recover()
    assert PATH.exists(), "the file is gone"
    assert PATH.read_bytes() in (OLD, NEW), "the file is neither old nor new"
    if "saved" in printed:
        assert PATH.read_bytes() == NEW, "the saved content is lost"
