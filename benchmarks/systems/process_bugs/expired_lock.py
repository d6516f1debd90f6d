"""A lock file counts as stale after one second, so a pause or a clock jump takes the lock from a live holder."""

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from service import CORRECTED, DATA, hold_flock, load, replace, route

LOCK = DATA / "busy"


@contextmanager
def hold_lock_file() -> Iterator[None]:
    """Create the lock file, and remove it afterwards.  Remove an old lock file first."""
    while True:
        with suppress(FileNotFoundError):
            if time.time() - LOCK.stat().st_mtime > 1:
                LOCK.unlink()
        with suppress(FileExistsError):
            LOCK.touch(exist_ok=False)
            break
        time.sleep(0.02)
    try:
        yield
    finally:
        LOCK.unlink(missing_ok=True)


def generate() -> int:
    """Issue the next invoice number."""
    with hold_flock() if CORRECTED else hold_lock_file():
        number = load(DATA / "last", 0) + 1
        time.sleep(0.05)  # rendering the invoice
        replace(DATA / "last", number)
    return number


application = route(generate)
