"""A worker waits for a notification that may have come already.

The test then hangs.

    pytest examples/guides/lost_wakeup.py    # fails
"""

import threading

import pytest


@pytest.mark.killpoint
def test_the_worker_is_woken():
    ready = threading.Condition()

    def work():
        with ready:
            ready.wait()  # the notification may have come already

    worker = threading.Thread(target=work, name="worker")
    worker.start()
    with ready:
        ready.notify()
    worker.join()
