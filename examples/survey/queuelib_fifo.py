"""queuelib: push to a FIFO disk queue in two sessions. After a crash, push one more item and pop everything."""

from contextlib import closing

from queuelib import FifoDiskQueue


def main():
    for item in ("first", "second"):
        with closing(FifoDiskQueue("queue")) as queue:
            queue.push(item.encode())
        print(item)


def check(printed):
    with closing(FifoDiskQueue("queue")) as queue:
        queue.push(b"after the restart")
        items = [queue.pop().decode() for _ in range(len(queue))]
        for item in items:  # `check` runs twice, so it must put the items back
            queue.push(item.encode())
    assert items[: len(printed)] == list(printed), "an item of a closed session is gone"
    assert items[-1] == "after the restart", "the item that was pushed after the restart does not come out"
