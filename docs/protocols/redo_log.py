"""Right: commit by making a redo log durable, and remove the log once the file is synced."""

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
    """Repeat the update if the log is complete.  Otherwise the update has not touched the file."""
    if LOG.exists():
        log = LOG.read_bytes()
        if log[:32] == sha256(log[32:]).digest():
            sync(LOG)  # after a kill the log may be readable but not yet durable
            sync(LOG.parent)
            overwrite(log[32:])
            sync(PATH)
        LOG.unlink()
        sync(LOG.parent)


def main():
    PATH.write_bytes(OLD)
    os.sync()
    print("installed")
    LOG.write_bytes(sha256(NEW).digest() + NEW)
    sync(LOG)
    sync(LOG.parent)
    print("saved")
    overwrite(NEW)
    sync(PATH)
    LOG.unlink()


def check(printed):
    if "installed" not in printed:
        return
    recover()
    assert PATH.exists(), "the file is gone"
    assert PATH.read_bytes() in (OLD, NEW), "the file is neither old nor new"
    if "saved" in printed:
        assert PATH.read_bytes() == NEW, "the saved content is lost"
