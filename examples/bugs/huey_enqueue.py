"""huey 3.5.5: a kill while `FileHuey` enqueues a task leaves an empty file, and `dequeue` raises EOFError."""

from huey import FileHuey

huey = FileHuey("jobs", path="jobs")


@huey.task()
def send_invoice(number):
    return number


def main():
    for number in (1, 2):
        send_invoice(number)
        print(number)


def check(printed):
    tasks = [huey.dequeue() for _ in range(huey.pending_count())]
    assert set(map(int, printed)) <= {task.args[0] for task in tasks}, "an enqueued task is gone"
    for task in tasks:  # `check` runs twice, so it must put the tasks back
        huey.enqueue(task)
