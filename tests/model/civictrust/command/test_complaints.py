"""The client's error message when no node gives a final answer.  The clock and the nodes are fakes."""

from argparse import Namespace
from contextlib import nullcontext

import pytest

from killpoint.model.civictrust.command import cluster
from killpoint.model.civictrust.command.cluster import Client
from killpoint.model.civictrust.command.errors import UnknownOutcomeError
from killpoint.model.civictrust.command.installation import CLUSTER, Cluster, write
from killpoint.real.service.client import NoAnswerError


class Clock:
    """A fake clock that advances only during waits."""

    time = 0.0

    def monotonic(self):
        return self.time

    def sleep(self, seconds):
        self.time += seconds


class Node:
    """A fake node that returns scripted replies after scripted delays."""

    def __init__(self, clock, *answers):
        self.clock = clock
        self.answers = list(answers)

    def ask(self, body, *, timeout):
        takes, answer = self.answers.pop(0)
        self.clock.sleep(min(takes, timeout))
        if takes > timeout:
            raise NoAnswerError(f"n1 did not answer within {timeout:g} s")
        return answer


@pytest.fixture
def complaint(monkeypatch, tmp_path):
    """Provide the error message of a client with a five-second timeout."""

    def ask(*answers):
        clock = Clock()
        node = Node(clock, *answers)
        monkeypatch.setattr(cluster, "monotonic", clock.monotonic)
        monkeypatch.setattr(cluster, "sleep", clock.sleep)
        monkeypatch.setattr(Client, "_create_connection", lambda *_: nullcontext(node))
        write(tmp_path / CLUSTER, Cluster("town", {"n1": "127.0.0.1:1"}, "127.0.0.1:2", "", "", {}))
        with pytest.raises(UnknownOutcomeError) as caught:
            Client(Namespace(cluster=tmp_path, key=None, timeout=5.0)).ask(("issue",))
        return str(caught.value)

    return ask


def test_a_refusal_is_reported_even_if_the_last_attempt_times_out(complaint):
    assert "(n1: no memory)" in complaint((2.9, ("refused", "no memory")), (2.5, ("refused", "no memory")))


def test_a_node_that_stops_answering_is_reported_as_silent(complaint):
    assert "(n1: n1 did not answer within 3 s)" in complaint((0.1, ("refused", "no memory")), (9.0, ()), (9.0, ()), (9.0, ()))


def test_a_node_that_never_answered_is_reported_as_silent(complaint):
    assert "(n1: n1 did not answer within 3 s)" in complaint((9.0, ()), (9.0, ()), (9.0, ()))
