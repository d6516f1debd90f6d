"""A worker unlocks the ledger while its line is still in Python's buffer, so the next worker issues the same number."""

import fcntl

from service import CORRECTED, DATA, route


def generate() -> int:
    """Issue the next invoice number."""
    with (DATA / "ledger").open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        number = file.read().count("\n") + 1
        file.write(f"invoice {number}\n")
        if CORRECTED:
            file.flush()
        fcntl.flock(file, fcntl.LOCK_UN)
    return number


application = route(generate)
