"""Bisection finds the shortest invalid prefix, and the reported prefix is still invalid."""

import random
from functools import partial

import msgspec
import pytest
from effort import effort
from test_specialized_agree import made, shown
from unambiguous import KINDS

from killpoint.checking.first_violation import narrow_to_first_violation
from killpoint.checking.limits import Limits
from killpoint.properties import Linearizable, Status
from killpoint.properties.history import Operation, Outcome
from killpoint.properties.linearizability.first_invalid_prefix import find_first_invalid_event, history_prefix
from killpoint.properties.linearizability.specialized import conflict

HISTORIES = effort(400, 10_000)
"""The number of histories per model."""


def failing(history: list[Operation], source: random.Random) -> list[Operation]:
    """Change some completed operations to `fail`."""
    fails = {"outcome": Outcome.FAIL, "result": None}
    return [one if one.completed is None or source.random() < 0.8 else msgspec.structs.replace(one, **fails) for one in history]


@pytest.mark.parametrize("which", KINDS)
def test_all_shorter_prefixes_are_valid(which: str) -> None:
    specification = KINDS[which].specification
    judge = partial(conflict, specification)
    compared = 0
    for seed in range(HISTORIES):
        history = made(KINDS[which], seed, crashes=seed % 2 == 0)
        found = judge(history)
        if found is None or not found.operations or (end := find_first_invalid_event(history, judge)) is None:
            continue
        compared += 1
        for event in sorted(one.completed for one in history if one.completed is not None):
            beginning = judge(history_prefix(history, event, inclusive=True))
            if beginning is not None:
                assert bool(beginning.operations) is (event >= end), f"{event}, first {end}:\n{shown(history)}"
    assert compared > HISTORIES // 20


@pytest.mark.smoke("register")
@pytest.mark.slow
@pytest.mark.parametrize("which", KINDS)
def test_the_reported_prefix_of_an_invalid_history_is_invalid(which: str) -> None:
    """This includes violations that a failed operation causes."""
    prop = Linearizable(KINDS[which].specification)
    wrong = 0
    for seed in range(HISTORIES):
        history = failing(made(KINDS[which], seed, crashes=seed % 2 == 0), random.Random(seed))
        verdict = prop.judge(history)
        if verdict.status is Status.INVALID:
            wrong += 1
            assert narrow_to_first_violation(verdict, prop, history, Limits(None)).status is Status.INVALID, shown(history)
    assert wrong > HISTORIES // 20
