"""A report shows the occurrence of a repeated preemption that the failure needs."""

import threading
import time

from race_helpers import explain_preempted, list_interruptions


def lose_updates_in_five_rounds():
    counts = [0] * 5

    def count():
        for number in range(5):
            before = counts[number]
            counts[number] = before + 1  # preempted
            time.sleep(1)

    threads = [threading.Thread(target=count) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert counts[1] == 2


def test_the_round_that_the_assertion_checks_is_shown_and_not_the_last():
    interleaving = explain_preempted(lose_updates_in_five_rounds, hit=0)
    assert {int(each.time) for each in list_interruptions(interleaving)} == {1}
