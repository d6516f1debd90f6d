"""Two spool workers check for a claim and then create it, so both can send the same message.

The correction sends each message exactly once only if no process is killed.
"""

import time

from service import CORRECTED, DATA, POLL_SECONDS, list_files, serve, supervise

SENT = DATA / "sent"


def add(item: int) -> None:
    """Queue a message."""
    (DATA / f"{item}.job").touch()


def read() -> list[int]:
    """Return the messages that were sent."""
    return [int(line) for line in SENT.read_text().splitlines()]


def work() -> None:
    """Send the unclaimed messages.  Claims are kept, because the other worker's listing may be old."""
    while True:
        for job in list_files(".job"):
            claim = job.with_suffix(".claim")
            if claim.exists():
                continue
            try:
                claim.touch(exist_ok=not CORRECTED)
            except FileExistsError:
                continue
            with SENT.open("a") as file:
                file.write(f"{job.stem}\n")
            job.unlink(missing_ok=True)
        time.sleep(POLL_SECONDS)


if __name__ == "__main__":
    SENT.touch()
    supervise(lambda: serve(add, read), work, work)
