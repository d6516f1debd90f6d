"""dirq: add items to a directory queue, and read them after a crash."""

import time

from dirq.QueueSimple import QueueSimple


def main():
    queue = QueueSimple("queue")
    for item in ("first", "second"):
        queue.add(item.encode())
        print(item)
        time.sleep(0.001)  # dirq names files after the clock, and loops until the name is new


def check(printed):
    queue = QueueSimple("queue")
    items = set()
    for name in queue:
        queue.lock(name)
        items.add(queue.get(name).decode())
        queue.unlock(name)
    assert set(printed) <= items <= {"first", "second"}, "an item is gone or damaged"
