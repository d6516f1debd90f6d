"""A short comparison of every model and specialized checker with brute force, for each run of CI."""

import random

import pytest
import test_search_against_oracle as registers
import test_specialized_models as collections
from histories import brute_force, random_history
from test_online import assert_stops_where_it_must
from test_specialized_agree import agrees, made
from unambiguous import KINDS

from killpoint.properties.linearizability.checker import analyse

pytestmark = pytest.mark.medium

MODELS = registers.SPECIFICATIONS | collections.SPECIFICATIONS


@pytest.mark.parametrize("which", KINDS)
def test_every_specialized_checker_agrees_with_brute_force(which):
    kind = KINDS[which]
    results = {agrees(kind, made(kind, seed, crashes=seed % 2 == 1)) for seed in range(400)}
    assert {is_valid for is_valid, is_decided in results if is_decided} == {False, True}


@pytest.mark.parametrize("which", MODELS)
def test_the_search_and_the_monitor_agree_with_brute_force_for_every_model(which):
    specification, invent, answer = MODELS[which][:3]
    source = random.Random(which)
    verdicts = set()
    for number in range(150):
        options = {"width": source.choice([2, 3, 5]), "pending": source.choice([0.0, 0.2, 0.5]), "wrong": source.choice([0.1, 0.3])}
        history = random_history(source, specification, invent, answer, source.randrange(3, 8), **options)
        expected = "valid" if brute_force(specification, history) else "invalid"
        assert analyse(specification, history).status == expected, number
        verdicts.add(expected)
        if which in registers.SPECIFICATIONS:
            assert_stops_where_it_must(specification, history, source)
    assert verdicts == {"valid", "invalid"}
