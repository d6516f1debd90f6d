"""The first moment at which a history was wrong is found by halving, and what is told of it is still wrong then."""

import random
from functools import partial

import msgspec
import pytest
from effort import effort
from test_specialized_agree import made, shown
from unambiguous import KINDS

from killpoint.checking.first_violation import at_first
from killpoint.checking.limits import Limits
from killpoint.properties import Linearizable, Status
from killpoint.properties.history import Operation, Outcome
from killpoint.properties.linearizability.first_invalid_prefix import first_wrong, until
from killpoint.properties.linearizability.specialized import conflict

HISTORIES = effort(400, 10_000)
"""How many of each kind."""


def failing(history: list[Operation], source: random.Random) -> list[Operation]:
    """Some of those that returned failed instead."""
    fails = {"outcome": Outcome.FAIL, "result": None}
    return [one if one.completed is None or source.random() < 0.8 else msgspec.structs.replace(one, **fails) for one in history]


@pytest.mark.parametrize("which", KINDS)
def test_no_beginning_before_the_first_wrong_one_is_wrong(which: str) -> None:
    specification = KINDS[which].specification
    judge = partial(conflict, specification)
    compared = 0
    for seed in range(HISTORIES):
        history = made(KINDS[which], seed, crashes=seed % 2 == 0)
        found = judge(history)
        if found is None or not found.operations or (end := first_wrong(history, judge)) is None:
            continue
        compared += 1
        for event in sorted(one.completed for one in history if one.completed is not None):
            beginning = judge(until(history, event, inclusive=True))
            if beginning is not None:
                assert bool(beginning.operations) is (event >= end), f"{event}, first {end}:\n{shown(history)}"
    assert compared > HISTORIES // 20


@pytest.mark.parametrize("which", KINDS)
def test_a_history_that_is_wrong_is_still_wrong_as_it_is_told(which: str) -> None:
    """Also where an operation that failed is what made it so."""
    prop = Linearizable(KINDS[which].specification)
    wrong = 0
    for seed in range(HISTORIES):
        history = failing(made(KINDS[which], seed, crashes=seed % 2 == 0), random.Random(seed))
        verdict = prop.judge(history)
        if verdict.status is Status.INVALID:
            wrong += 1
            assert at_first(verdict, prop, history, Limits(None)).status is Status.INVALID, shown(history)
    assert wrong > HISTORIES // 20
