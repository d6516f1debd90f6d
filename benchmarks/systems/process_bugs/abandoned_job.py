"""Unfinished jobs are queued again only when the whole service starts, so a job is stuck if only its worker is killed."""

import time

from service import CORRECTED, DATA, POLL_SECONDS, list_files, load, read, replace, serve, supervise


def add(item: int) -> None:
    """Queue a job."""
    replace(DATA / f"{item}.job", item)


def requeue() -> None:
    """Queue the unfinished jobs again.  This is safe because there is one worker, and jobs are idempotent."""
    for job in list_files(".active"):
        job.rename(job.with_suffix(".job"))


def work() -> None:
    """Run the queued jobs."""
    if CORRECTED:
        requeue()
    while True:
        for job in list_files(".job"):
            active = job.rename(job.with_suffix(".active"))
            replace(job.with_suffix(".done"), load(active))
            active.unlink()
        time.sleep(POLL_SECONDS)


if __name__ == "__main__":
    requeue()
    supervise(lambda: serve(add, read), work)
