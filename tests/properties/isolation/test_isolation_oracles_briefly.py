"""A short comparison of every isolation level with brute force, for each run of CI."""

import random

import pytest
import visibility_oracle
import weak_oracle
from isolation_oracle import DATABASES, levels, random_lists, random_reads, transaction
from test_isolation_against_oracle import one_history, told
from test_isolation_anomalies import parts

from killpoint.properties.isolation import analyse

WORKLOADS = ["list-append", "rw-register"]


def make_history(seed, workload, kind):
    if kind in DATABASES:
        return one_history(seed, workload, kind)
    return (random_lists if workload == "list-append" else random_reads)(random.Random(seed))


@pytest.mark.medium
@pytest.mark.parametrize("workload", WORKLOADS)
def test_the_levels_of_every_database_agree_with_every_order(workload):
    kinds = [*DATABASES, "reads at random"]
    seen = set()
    for seed in range(600):
        history = make_history(seed, workload, kinds[seed % len(kinds)])
        possible = dict(levels(history))
        if len(history) <= 4:
            judged = visibility_oracle.LEVELS[: 2 if workload == "list-append" else None]
            possible |= {level: visibility_oracle.holds(level, history) for level in judged}
        ruled_out = analyse(history, workload).ruled_out
        assert {level: level not in ruled_out for level in possible} == possible, told(history)
        seen.update(possible.items())
        if workload == "rw-register" and possible["strict-serializable"]:
            assert not analyse(history, workload, linearizable_keys=True, sequential_keys=True).anomalies, told(history)
    assert len(seen) == 2 * len(dict(seen))


@pytest.mark.medium
@pytest.mark.parametrize("workload", WORKLOADS)
def test_the_weak_levels_agree_with_every_commit_order_despite_unknown_outcomes(workload):
    seen = set()
    for seed in range(250):
        history = weak_oracle.scrambled(random.Random(seed), workload, pending=0.3)
        ruled_out = analyse(history, workload).ruled_out
        for level in weak_oracle.LEVELS:
            is_possible = weak_oracle.holds(level, history)
            assert is_possible is (level not in ruled_out), f"{level}\n{told(history)}"
            seen.add((level, is_possible))
    assert len(seen) == 2 * len(weak_oracle.LEVELS)


def list_anomalies(workload, *texts, **options):
    """Return the kinds of anomaly of concurrent transactions."""
    history = [transaction(number, parts(workload, text), (number, 100 + number)) for number, text in enumerate(texts)]
    return {anomaly.kind for anomaly in analyse(history, workload, **options).anomalies}


@pytest.mark.parametrize(("other", "is_cycle"), [("ax2 ay3", True), ("ax2 az3", False)])
def test_an_append_that_nobody_has_read_follows_the_last_known_append(other, is_cycle):
    reader = "rx1 ry34" if is_cycle else "rx1 ry4"
    assert ("G0" in list_anomalies("list-append", "ax1 ay4", other, reader)) == is_cycle
