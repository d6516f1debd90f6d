"""A short comparison of every workload checker with its definition, for each run of CI."""

import random

import pytest
from kafka_cycles_oracle import cycle_kinds, transaction_history
from test_workloads_against_oracles import CHECKS, kinds_of

from killpoint.properties import KafkaLog
from killpoint.properties.workloads.kafka import CYCLES

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
def test_every_checker_agrees_with_its_definition(check):
    violations = {check(random.Random(seed), 0.3 if seed % 2 else 0.0) for seed in range(600)}
    assert violations == {False, True}


@pytest.mark.parametrize("isolated_sends", [False, True])
def test_kafka_cycles_agree_with_brute_force(isolated_sends):
    violations = set()
    for seed in range(200):
        history = transaction_history(random.Random(seed), seed % 2 == 0)
        expected = cycle_kinds(history, isolated_sends)
        assert kinds_of(KafkaLog(final_polls=False, isolated_sends=isolated_sends).judge(history)) & {*CYCLES} == expected, seed
        violations.add(bool(expected))
    assert violations == {False, True}
