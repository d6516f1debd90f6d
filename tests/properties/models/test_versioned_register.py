"""A versioned register whose changes return no version is decided by a search that uses the history's reads."""

import random

import pytest

from killpoint.properties import Linearizable, Operation, Outcome, Status, VersionedRegister
from killpoint.properties.linearizability.search import LinearizationSearch


class Unaided(VersionedRegister):
    """The same model without hindsight."""


def make_call(number, function, argument, result, invoked, completed):
    outcome = Outcome.INFO if completed is None else Outcome.OK
    return Operation(number, f"c{number}", function, argument, outcome, result, None, invoked, completed, invoked, completed)


def make_lost_replies(version):
    """Return 30 pairs of an answered and a lost write, a last write, and a read of its value at `version`."""
    calls = [make_call(value, "write", value, None, 10 * value, 10 * value + 1 if value % 2 else None) for value in range(1, 62)]
    return [*calls, make_call(62, "read", None, (version, 61), 700, 701)]


@pytest.mark.parametrize(("version", "status"), [(30, Status.INVALID), (31, Status.VALID), (61, Status.VALID), (62, Status.INVALID)])
def test_many_lost_replies_are_decided(version, status):
    assert Linearizable(VersionedRegister(), budget=100_000).judge(make_lost_replies(version)).status is status


def draw_history(source):
    """Return overlapping calls that a real register has answered, except for a few changed reads."""
    calls, state = [], (0, None)
    for number in range(source.randrange(3, 9)):
        invoked, completed = 100 * number - source.randrange(250), 100 * number + source.randrange(1, 250)
        invoked, completed = 20 * invoked + number, 20 * completed + 10 + number  # distinct event indices
        value = source.choice([None, 1, 2, 10 + number, 10 + number])
        function = source.choice(["write", "write", "write", "cas", "read", "read"])
        if function == "read":
            seen = state if source.random() < 0.7 else (source.randrange(1, 6), source.choice([state[1], None, 1, 10, 11]))
            calls.append(make_call(number, "read", None, seen, invoked, completed))
            continue
        is_lost = source.random() < 0.5
        argument = (state[1], value) if function == "cas" else value
        calls.append(make_call(number, function, argument, None, invoked, None if is_lost else completed))
        if not is_lost or source.random() < 0.7:
            state = state[0] + 1, value
    return calls


@pytest.mark.medium
def test_hindsight_changes_no_verdict():
    source, verdicts = random.Random(1), []
    for _ in range(3000):
        calls = draw_history(source)
        verdicts.append(LinearizationSearch(Unaided(), calls).run(10**6))
        assert LinearizationSearch(VersionedRegister(), calls).run(10**6) is verdicts[-1], calls
    assert min(verdicts.count(True), verdicts.count(False)) > 300
