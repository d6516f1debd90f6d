"""A checker that reaches a limit on its work gives the right verdict or `unknown`."""

from importlib import import_module
from itertools import combinations
from random import Random

import pytest
from effort import effort
from isolation_oracle import levels, random_lists, random_reads
from tales import INFO, Tale

from killpoint.properties import CounterFinal, Linearizable, Register
from killpoint.properties.consistency import BoundedStaleness, KAtomic, Regular, SequentiallyConsistent
from killpoint.properties.isolation import Isolation

pytestmark = pytest.mark.medium


def lower(monkeypatch, package, limits, value=1):
    for limit in limits.split():
        module, name = limit.split(".")
        monkeypatch.setattr(import_module(f"killpoint.properties.{package}.{module}"), name, value)


@pytest.mark.parametrize(("workload", "draw"), [("list-append", random_lists), ("rw-register", random_reads)])
def test_isolation_never_contradicts_the_oracle(monkeypatch, workload, draw):
    lower(monkeypatch, "isolation", "arbitration.EFFORT cycles.EFFORT cycles.MEMORY inferred_order.EFFORT explain_proof.EFFORT")
    lower(monkeypatch, "isolation", "commit_order.MIN_BUDGET commit_order.EVENTS_PER_TRANSACTION strong.SHRINK_BUDGET")
    lower(monkeypatch, "isolation", "serial.MAX_DEPTH serial.UNDOS_PER_TRANSACTION visibility.WORK visibility.AT_ONCE")
    for seed in range(effort(40, 600)):
        history = draw(Random(seed))
        for level, holds in levels(history):
            assert Isolation(level, workload).judge(history).status != ("invalid" if holds else "valid"), (seed, level)


def test_a_refuted_level_stays_refuted_if_the_search_of_its_shrunk_proof_gives_up(monkeypatch):
    lower(monkeypatch, "isolation", "arbitration.EFFORT cycles.EFFORT cycles.MEMORY inferred_order.EFFORT")
    lower(monkeypatch, "isolation", "commit_order.MIN_BUDGET commit_order.EVENTS_PER_TRANSACTION")
    verdict = Isolation("serializable", "rw-register").judge(random_reads(Random(349)))
    assert verdict.status == "invalid"
    assert verdict.reason.startswith("G2-item")


def draw_accesses(random):
    tale = Tale()
    for _ in range(3):
        for process in "ab":
            tale.begin(process, *random.choice([("write", random.randrange(3)), ("read", None)]))
        for process in random.sample("ab", 2):
            tale.end(process, random.choice([None, 0, 1]))
    return tale.operations


def test_searches_of_registers_never_contradict_their_unlimited_verdicts(monkeypatch):
    def judge_all(budget):
        checkers = [kind(Register(), budget=budget) for kind in (Linearizable, SequentiallyConsistent, KAtomic, BoundedStaleness)]
        checkers.append(Regular(strong=True))
        return [checker.judge(draw_accesses(Random(seed))).status for seed in range(effort(60, 600)) for checker in checkers]

    unlimited = judge_all(None)
    lower(monkeypatch, "consistency", "interleavings.MAX_CACHED regular.SEARCH_BUDGET saturation.EFFORT sequential.LINEARIZABILITY_BUDGET")
    changed = {status for status, right in zip(judge_all(1), unlimited, strict=True) if status is not right}
    assert changed == {"unknown"}


@pytest.mark.parametrize("most_sums", [2, 100])
def test_a_counter_with_huge_changes_agrees_with_all_subsets(monkeypatch, most_sums):
    lower(monkeypatch, "workloads", "counter_final._MOST_SUMS", most_sums)
    amounts = [10**9, -3 * 10**8, 7, 7, 10**12]
    sums = {sum(subset) for size in range(6) for subset in combinations(amounts, size)}
    statuses = set()
    for value in sorted(sums | {each + 1 for each in sums}):
        tale = Tale()
        for amount in amounts:
            tale.did("a", "add", amount, outcome=INFO)
        status = CounterFinal().judge(tale.did("b", "read", None, value).operations).status
        assert status != ("invalid" if value in sums else "valid")
        statuses.add(status)
    assert ("unknown" in statuses) == (most_sums == 2)
