"""persist-queue: put items into the file-based queue, and get them after a crash."""

from persistqueue import Queue


def main():
    queue = Queue("queue", chunksize=2)
    for number in range(3):
        queue.put(number)
        print(number)


def check(printed):
    queue = Queue("queue", chunksize=2)
    items = [queue.get_nowait() for _ in range(queue.qsize())]
    assert items[: len(printed)] == list(range(len(printed))), "an item is gone although `put` had returned"
