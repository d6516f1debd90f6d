"""A short comparison of every weak model with brute force, for each run of CI."""

import random
from collections import Counter

import consistency_oracle as oracle
import pytest
from test_consistency_against_oracle import ALONE, KEYED, compare
from weak_oracle import scrambled

from killpoint.properties.consistency import GUARANTEES, SessionGuarantee

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("model", [*ALONE, *KEYED])
def test_every_model_agrees_with_every_order(model):
    judge, expected = (ALONE | KEYED)[model]
    source, verdicts = random.Random(model), Counter()
    for number in range(200):
        history = oracle.random_registers(source, pending=0.25 if number % 2 else 0.0, keys="xy" if model in KEYED else "")
        compare(judge, expected, history, verdicts)
    assert verdicts.keys() == {False, True}


@pytest.mark.parametrize("guarantee", GUARANTEES)
def test_every_guarantee_of_lists_agrees_with_every_order(guarantee):
    judge = SessionGuarantee(guarantee, workload="list-append").judge
    source, verdicts = random.Random(guarantee), Counter()
    for number in range(70):
        history = scrambled(source, "list-append", pending=0.25 if number % 2 else 0.0)
        compare(judge, lambda some: oracle.guaranteed(guarantee, *oracle.apart(some)), history, verdicts)
    assert verdicts.keys() == {False, True}
