"""A job is visible before it is written.  The spool thread dies when it parses an empty job, and the server keeps accepting jobs."""

import json
import threading
import time

from service import CORRECTED, DATA, POLL_SECONDS, list_files, load, read, replace, serve


def add(item: int) -> None:
    """Queue a job."""
    job = DATA / f"{item}.job"
    if CORRECTED:
        replace(job, item)
    else:
        job.write_text(json.dumps(item))


def work() -> None:
    """Run the queued jobs."""
    while True:
        for job in list_files(".job"):
            replace(job.with_suffix(".done"), load(job))
            job.unlink()
        time.sleep(POLL_SECONDS)


if __name__ == "__main__":
    threading.Thread(target=work, daemon=True).start()
    serve(add, read)
