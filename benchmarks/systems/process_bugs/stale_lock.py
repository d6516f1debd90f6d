"""The lock is a file that its holder removes, so a killed holder blocks all later requests."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from service import CORRECTED, DATA, hold_flock, load, replace, route

LOCK = DATA / "busy"


@contextmanager
def hold_lock_file() -> Iterator[None]:
    """Create the lock file, and remove it afterwards.  Raise TimeoutError after half a second."""
    for _ in range(10):
        try:
            LOCK.touch(exist_ok=False)
            break
        except FileExistsError:
            time.sleep(0.05)
    else:
        raise TimeoutError(f"{LOCK} is held")
    try:
        yield
    finally:
        LOCK.unlink()


def generate() -> int:
    """Issue the next invoice number."""
    with hold_flock() if CORRECTED else hold_lock_file():
        number = load(DATA / "last", 0) + 1
        replace(DATA / "last", number)
    return number


application = route(generate)
